//! Previews a plan, and lets the user select which kinds of changes to apply.

use std::rc::Rc;

use yew::prelude::*;

use super::apply::ApplyPlan;
use super::plan::{Effect, Plan, Source, Step};
use crate::controls::{Details, checkbox};
use crate::strings::bulk as text;
use crate::values::{Diff, DiffSide};
use crate::{escapes, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) plan: Rc<Plan>,
    pub(super) can_write: bool,
    /// Notes shown below the plan.
    pub(super) children: Html,
}

enum Stage {
    Selecting,
    Applying,
    Cancelled,
}

#[component]
pub(super) fn Preview(Props { plan, can_write, children }: &Props) -> Html {
    let stage = use_state(|| Stage::Selecting);
    let selected = use_state(|| Effect::ALL.to_vec());
    match *stage {
        Stage::Cancelled => return Html::default(),
        Stage::Applying => return html! { <ApplyPlan {plan} selected={selected.to_vec()} /> },
        Stage::Selecting if plan.steps.is_empty() => {
            return html! { <>{ widgets::status(text::NO_CHANGE) }{ children.clone() }</> };
        }
        Stage::Selecting => {}
    }
    let mut selected_labels = Vec::new();
    let mut groups = Vec::new();
    for effect in Effect::ALL {
        let steps: Vec<_> = plan.steps.iter().filter(|step| step.effect == effect).collect();
        if steps.is_empty() {
            continue;
        }
        let label = text::effect_summary(effect_label(effect), steps.len());
        let is_selected = selected.contains(&effect);
        let selected = selected.clone();
        let choose = move |is_selected: bool| {
            let others = selected.iter().copied().filter(|other| *other != effect);
            selected.set(others.chain(is_selected.then_some(effect)).collect());
        };
        groups.push(html! {
            <div class="stack">
                { checkbox(&label, is_selected, choose) }
                { widgets::truncated_key_list(
                    steps.iter().map(|step| step_item(plan.source, step))) }
            </div>
        });
        selected_labels.extend(is_selected.then_some(label));
    }
    let label = if plan.source == Source::File { text::IMPORT } else { text::UNDO };
    let setter = stage.setter();
    let onclick = move |_| setter.set(Stage::Applying);
    let cancel = move || stage.set(Stage::Cancelled);
    html! {
        <div class="stack plan" data-testid="plan">
            { widgets::status(&text::plan_summary(&selected_labels)) }
            if *can_write {
                <div class="actions">
                    <button type="button" class="primary" data-testid="apply" {onclick}>
                        { label }
                    </button>
                    { widgets::button("cancel-plan", text::CANCEL, cancel) }
                </div>
            } else {
                { widgets::muted_text(text::READ_ONLY) }
            }
            { for groups }
            { children.clone() }
        </div>
    }
}

fn effect_label(effect: Effect) -> &'static str {
    match effect {
        Effect::Create => text::CREATE,
        Effect::Change => text::CHANGE,
        Effect::ClearValue => text::CLEAR_VALUE,
        Effect::Delete => text::DELETE,
    }
}

fn step_item(source: Source, step: &Step) -> Html {
    let to = match source {
        Source::File => DiffSide::Value(step.value.clone()),
        Source::Revision(revision) => DiffSide::AtRevision(revision),
    };
    html! {
        // Show the full key, however long, so that the user sees exactly which one is written.
        <Details summary={html! { <span class="bytes">{ escapes::single_line(&step.key) }</span> }}>
            <Diff name={step.key.clone()} from={DiffSide::Current} {to} />
        </Details>
    }
}
