//! Incident steps, in which the learner diagnoses a hidden fault. This module picks the attempt's
//! seed, shows the applications instead of the cluster, and shows the initial cluster after the
//! repair.

use std::rc::Rc;

use coracle_lab::protocol::{ClientStatus, ClientView, Condition, Lab};
use coracle_lessons::play::VARIANT_COUNT;
use yew::prelude::*;

use super::actions::use_classroom;
use crate::control::use_slice;
use crate::dom;
use crate::library::load::link;
use crate::state::classroom::OpenLesson;
use crate::state::{Msg, PlaybackMsg};
use crate::strings::{classroom, incident as strings, pictures};

/// How many of an application's latest lines are shown, and their maximum length.
const LINES_SHOWN: usize = 3;
const LINE_LENGTH_MAX: usize = 120;

/// The seed for an attempt. In order of preference: the linked run's, the student's homework
/// variant, the one in the URL, or a random one.
pub(super) fn seed(open: &OpenLesson, run: Option<&str>) -> u64 {
    if let Some(run) = run {
        let run: serde_json::Value = serde_json::from_str(run).unwrap_or_default();
        // A link omits the default seed.
        return run["settings"]["seed"].as_str().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    }
    let fragment = dom::url::fragment();
    let given = fragment.split('&').find_map(|part| part.strip_prefix("seed=")?.parse().ok());
    let given = super::homework::student().map(|it| it.variant(&open.step_key())).or(given);
    given.unwrap_or_else(|| 1 + (js_sys::Math::random() * VARIANT_COUNT as f64) as u64)
}

/// The operator's initial view of an incident: each application's status and latest output.
#[component]
pub(crate) fn Applications() -> Html {
    let clients = use_slice((), |state, ()| {
        let is_shown =
            |it: &&ClientView| it.does.is_application() && !state.classroom.is_preparing();
        state.view.lab.clients.iter().filter(is_shown).cloned().collect::<Vec<_>>()
    });
    let card = |client: &ClientView| {
        let is_good = client.status == ClientStatus::Served && client.condition == Condition::Up;
        let lines = client.lines.iter().skip(client.lines.len().saturating_sub(LINES_SHOWN));
        let lines = lines.map(|line| pictures::ellipsize(line, LINE_LENGTH_MAX));
        html! {
            <div class={classes!("card", "application", (!is_good).then_some("is-bad"))}
                data-testid="application">
                <p aria-live="polite">
                    <b>{ pictures::abbreviate(client.name.as_bytes()) }</b>
                    { " " }{ classroom::client_status(client) }
                </p>
                { for lines.map(|line| html! { <code>{ line }</code> }) }
            </div>
        }
    };
    html! {
        <div class="applications">
            { for clients.iter().map(card) }
            <p class="faint">{ strings::CLUSTER_HIDDEN }</p>
        </div>
    }
}

/// A link to the open incident with its seed.
#[component]
pub(super) fn VariantLink() -> Html {
    let place = use_slice((), |state, ()| {
        let (open, found) =
            state.classroom.lesson().zip(state.classroom.incident_start.as_ref())?;
        Some((link(&open.name, &open.step().id), found.seed))
    });
    let Some((address, seed)) = place else { return html! {} };
    html! {
        <a href={format!("{address}&seed={seed}")} title={strings::VARIANT_HINT}
            data-testid="variant">{ strings::variant(seed) }</a>
    }
}

/// Adjusts an incident's initial state for display: a stopped node with an empty log is shown as
/// having lost its disk.
pub(super) fn initial_view(mut lab: Lab) -> Rc<Lab> {
    for node in lab.nodes.iter_mut().filter(|node| node.condition != Condition::Up) {
        node.disk_lost |= node.log.next_index() == 0;
    }
    Rc::new(lab)
}

/// After the repair, toggles between the cluster as the learner found it and its current state.
#[component]
pub(crate) fn CauseToggle() -> Html {
    let control = use_classroom();
    let is_past = use_slice((), |state, ()| state.playback.is_rewound());
    let onclick = Callback::from(move |_| {
        control.store.dispatch(if is_past {
            PlaybackMsg::Rewind(None).into()
        } else {
            Msg::RevealIncident
        });
    });
    let (sentence, label) = if is_past { strings::INITIAL_STATE } else { strings::REPAIRED };
    html! {
        <p class="reveal" data-testid="reveal">
            { sentence }<button {onclick}>{ label }</button>
        </p>
    }
}
