//! The console's first screen: warnings, members, the picture, prefixes and slow requests.

mod members;
mod panels;
mod usage;

use std::cmp::Reverse;
use std::rc::Rc;

use coracle_api::console::{Member, SelfHealing, Session, SlowRequest};
use coracle_ctl::findings::observation::Observation;
use coracle_ctl::findings::words::{caller, phases};
use coracle_lab::protocol::Action;
use coracle_web::components::icon::{Icon, icon};
use coracle_web::components::log_table::LogTable;
use coracle_web::components::popover::{Placer, Popover};
use coracle_web::components::ring::RingArea;
use coracle_web::components::stage::Caption;
use coracle_web::dom;
use coracle_web::hooks::{Visitor, use_slice, use_visitor};
use coracle_web::state::Popover as Extent;
use coracle_web::words::labels;
use yew::platform::spawn_local;
use yew::prelude::*;

use self::usage::Prefixes;
use super::past::DeletedKeys;
use super::place::{Place, Show, View};
use super::{escapes, parts};
use crate::words::warnings::{Details, Severity, Warning, warnings};
use crate::words::{self, overview as text};

/// The number of slow requests that are listed.
const SLOW_MAX: usize = 8;
const HEALING_MAX: usize = 12;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) seen: Rc<Observation>,
    /// Whether the server has stopped answering.
    pub(super) is_old: bool,
    pub(super) session: Rc<Session>,
}

#[component]
pub(super) fn Overview(props: &Props) -> Html {
    let Props { seen, is_old, session } = props;
    let content = {
        let (seen, can_write) = (seen.clone(), session.can_write);
        Callback::from(move |selection| panels::panel(&seen, &selection, can_write))
    };
    let (visitor, warnings) = (use_visitor(), warnings(seen));
    html! {
        <div class="overview">
            <div class="column">
                <section class="warnings" aria-label={text::WARNINGS} data-testid="warnings">
                    if warnings.iter().all(|it| it.severity == Severity::Note) && !is_old {
                        <p class="all-well" data-testid="no-warnings">{ text::NO_WARNINGS }</p>
                    }
                    <>{ for warnings.iter().map(|it| warning(&visitor, it)) }</>
                </section>
                { members::members(seen) }
                <DeletedKeys />
                { slow_requests(seen) }
                { self_healing(seen) }
            </div>
            <div class="column">
                <Picture is_demo={seen.is_demo()} nodes={seen.cluster.members.len()} />
                <div id="panel-inspect" tabindex="-1"><Popover {content} /></div>
                <Prefixes />
            </div>
        </div>
    }
}

fn warning(visitor: &Visitor, warning: &Warning) -> Html {
    let (class, sort) = match warning.severity {
        Severity::Critical => ("warning is-critical", "warning"),
        Severity::Warning => ("warning", "warning"),
        Severity::Note => ("finding-note", "note"),
    };
    // Notes are about the last hour.
    let seconds = (warning.severity == Severity::Note).then_some(3_600);
    let recent = |view| Place { seconds, ..Place::new(view, b"") };
    let details = warning.details.as_ref().map(|details| match details {
        Details::Charts => (recent(View::Charts), text::SEE_CHARTS),
        Details::Clients => (recent(View::Clients), text::SEE_CLIENTS),
        Details::Undo(prefix, revision) => {
            (Place::at_revision(prefix, *revision, Show::Undo), text::SEE_UNDO)
        }
    });
    html! {
        <div {class} data-testid={format!("{sort}-{}", warning.kind)}>
            <h2>{ &warning.title }</h2>
            <p>
                { &warning.advice }
                if let Some((place, label)) = details {
                    { " " }{ parts::link(&place, label) }
                }
            </p>
            <>{ for warning.commands.iter().map(|line| command(visitor, line)) }</>
        </div>
    }
}

/// A command with a button that copies it. One with a revision can change too often to be selected.
fn command(visitor: &Visitor, line: &str) -> Html {
    let (visitor, copied) = (visitor.clone(), line.to_owned());
    let copy = move || {
        let (visitor, copied) = (visitor.clone(), copied.clone());
        spawn_local(async move {
            let is_copied = dom::address::copy(&copied).await;
            visitor.notice(if is_copied { text::COPIED } else { text::NOT_COPIED });
        });
    };
    html! {
        <div class="remedy"><pre>{ line }</pre>{ parts::button("copy", text::COPY, copy) }</div>
    }
}

#[derive(Properties, PartialEq)]
struct PictureProps {
    is_demo: bool,
    nodes: usize,
}

#[component]
fn Picture(props: &PictureProps) -> Html {
    let visitor = use_visitor();
    let has_popover = use_slice((), |state, ()| state.popover != Extent::Closed);
    use_effect_with(visitor.clone(), |visitor| {
        let (keyed, visitor) = (visitor.clone(), visitor.clone());
        let keys = dom::on_key(move |key| keyed.key(key));
        move || {
            drop(keys);
            visitor.select(None);
        }
    });
    use_effect_with((has_popover, visitor.clone()), |(has_popover, visitor)| {
        let (visitor, mut placer) = (visitor.clone(), Placer::default());
        // Nothing else in the console moves, so it needs no animation frames without a popover.
        let frames =
            has_popover.then(|| dom::Frames::new(move || placer.place(&visitor.store.read())));
        move || drop(frames)
    });
    let heal = Callback::from(move |_| visitor.act(Action::Heal(true)));
    html! {
        <section class={classes!("stage", (props.nodes > 3).then_some("is-large"))}
            aria-label={labels::stage::TITLE}>
            <Caption />
            <RingArea />
            <LogTable />
            if props.is_demo {
                <footer>
                    <span class="faint">{ text::DEMO_HINT }</span>
                    <button data-testid="heal" onclick={heal} title={text::HEAL_HINT}>
                        { icon(Icon::Heal) }{ labels::faults::HEAL }
                    </button>
                </footer>
            }
        </section>
    }
}

fn slow_requests(seen: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in seen.reports() {
        all.extend(report.slow_requests.iter().map(|request| (member, request)));
    }
    all.sort_by_key(|(_, request)| Reverse(request.at_ms));
    let row = |(member, request): &(&Member, &SlowRequest)| {
        let client = request.who.clone().map(|mut who| {
            who.address = request.client.clone().unwrap_or(who.address);
            caller(&who)
        });
        let client = client.or_else(|| request.client.clone());
        let outcome = match request.has_failed {
            true => text::FAILED.to_owned(),
            false => words::size(request.response_bytes),
        };
        html! {
            <tr>
                <td>{ text::ago(seen.cluster.now_ms.saturating_sub(request.at_ms)) }</td>
                <td>
                    { &request.method }{ " " }
                    if let Some(key) = &request.key {
                        <span class="bytes">{ escapes::line(key) }</span>
                    }
                    if let Some(client) = client { <small>{ client }</small> }
                    <small data-testid="phases">{ phases(&request.phases) }</small>
                </td>
                <td>{ words::millis(request.took_ms as f64) }<small>{ outcome }</small></td>
                <td>{ words::name(member) }</td>
            </tr>
        }
    };
    html! {
        <section class="box slow" aria-label={text::SLOW_REQUESTS}>
            <h2>{ text::SLOW_REQUESTS }</h2>
            if all.is_empty() {
                <p class="faint">{ text::NO_SLOW_REQUESTS }</p>
            } else {
                { parts::table("slow", &text::SLOW_COLUMNS, all.iter().take(SLOW_MAX).map(row)) }
            }
        </section>
    }
}

/// What the members have done by themselves. Repairs come first, so that they stay in the list.
fn self_healing(seen: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in seen.reports() {
        all.extend(report.self_healing.iter().map(|done| (member, done)));
    }
    all.sort_by_key(|(_, done)| Reverse((done.follows_damage, done.at_ms)));
    let row = |(member, done): &(&Member, &SelfHealing)| {
        html! {
            <tr>
                <td>{ text::ago(seen.cluster.now_ms.saturating_sub(done.at_ms)) }</td>
                <td>{ words::name(member) }{ " " }{ &done.text }</td>
            </tr>
        }
    };
    let rows = all.iter().take(HEALING_MAX).map(row);
    html! {
        if !all.is_empty() {
            <section class="box healing" aria-label={text::SELF_HEALING}>
                <h2>{ text::SELF_HEALING }</h2>
                { parts::table("healing", &text::HEALING_COLUMNS, rows) }
            </section>
        }
    }
}
