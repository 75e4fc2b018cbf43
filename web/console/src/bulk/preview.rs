//! Shows a plan, and lets the user choose which of its effects are carried out.

use std::rc::Rc;

use yew::prelude::*;

use super::plan::{Effect, Plan, Source, Step};
use super::writing::Writing;
use crate::controls::{Details, tick};
use crate::values::{Difference, Side};
use crate::words::bulk as text;
use crate::{escapes, parts};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) plan: Rc<Plan>,
    pub(super) can_write: bool,
    /// Notes below the plan.
    pub(super) children: Html,
}

enum Stage {
    Choosing,
    Writing,
    Cancelled,
}

#[component]
pub(super) fn Preview(Props { plan, can_write, children }: &Props) -> Html {
    let stage = use_state(|| Stage::Choosing);
    let wanted = use_state(|| Effect::ALL.to_vec());
    match *stage {
        Stage::Cancelled => return Html::default(),
        Stage::Writing => return html! { <Writing {plan} wanted={wanted.to_vec()} /> },
        Stage::Choosing if plan.steps.is_empty() => {
            return html! { <>{ parts::status(text::NO_CHANGE) }{ children.clone() }</> };
        }
        Stage::Choosing => {}
    }
    let mut chosen = Vec::new();
    let mut groups = Vec::new();
    for effect in Effect::ALL {
        let steps: Vec<_> = plan.steps.iter().filter(|step| step.effect == effect).collect();
        if steps.is_empty() {
            continue;
        }
        let label = text::effect(verb(effect), steps.len());
        let is_wanted = wanted.contains(&effect);
        let wanted = wanted.clone();
        let choose = move |is_wanted: bool| {
            let others = wanted.iter().copied().filter(|other| *other != effect);
            wanted.set(others.chain(is_wanted.then_some(effect)).collect());
        };
        groups.push(html! {
            <div class="stack">
                { tick(&label, is_wanted, choose) }
                { parts::first_keys(steps.iter().map(|step| item(plan.source, step))) }
            </div>
        });
        chosen.extend(is_wanted.then_some(label));
    }
    let label = if plan.source == Source::File { text::IMPORT } else { text::BRING_BACK };
    let setter = stage.setter();
    let onclick = move |_| setter.set(Stage::Writing);
    let cancel = move || stage.set(Stage::Cancelled);
    html! {
        <div class="stack plan" data-testid="plan">
            { parts::status(&text::would(&chosen)) }
            if *can_write {
                <div class="actions">
                    <button type="button" class="primary" data-testid="apply" {onclick}>
                        { label }
                    </button>
                    { parts::button("cancel-plan", text::CANCEL, cancel) }
                </div>
            } else {
                { parts::faint(text::READ_ONLY) }
            }
            { for groups }
            { children.clone() }
        </div>
    }
}

fn verb(effect: Effect) -> &'static str {
    match effect {
        Effect::Create => text::CREATE,
        Effect::Change => text::CHANGE,
        Effect::Empty => text::EMPTY,
        Effect::Delete => text::DELETE,
    }
}

fn item(source: Source, step: &Step) -> Html {
    let to = match source {
        Source::File => Side::Given(step.value.clone()),
        Source::Revision(revision) => Side::AtRevision(revision),
    };
    html! {
        // The user must see exactly which key is written, however long its name is.
        <Details summary={html! { <span class="bytes">{ escapes::line(&step.key) }</span> }}>
            <Difference name={step.key.clone()} from={Side::Current} {to} />
        </Details>
    }
}
