//! Previews a plan, and lets the user select which kinds of changes to apply.

use std::collections::BTreeSet;
use std::rc::Rc;

use yew::prelude::*;

use super::apply::ApplyPlan;
use super::plan::{Caveat, Effect, Group, Plan, SkippedKey, Source, Step};
use crate::access::use_access;
use crate::controls::{Details, checkbox};
use crate::strings::bulk as text;
use crate::values::{Diff, DiffSide};
use crate::{escapes, key_label, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) plan: Rc<Plan>,
    #[prop_or_default]
    pub(super) oncancel: Callback<()>,
    /// Notes shown below the plan.
    #[prop_or_default]
    pub(super) children: Html,
}

enum Stage {
    Selecting,
    Applying,
    Cancelled,
}

#[component]
pub(super) fn Preview(Props { plan, oncancel, children }: &Props) -> Html {
    let access = use_access();
    let stage = use_state(|| Stage::Selecting);
    let groups = BTreeSet::from_iter(plan.steps.iter().map(|step| step.group));
    let selected =
        use_state(|| BTreeSet::from_iter(groups.iter().copied().filter(|it| it.caveat.is_none())));
    let notes = html! { <>{ skipped_list(&plan.skipped) }{ children.clone() }</> };
    match *stage {
        Stage::Cancelled => return Html::default(),
        Stage::Applying => {
            return html! { <ApplyPlan {plan} selected={BTreeSet::clone(&selected)} /> };
        }
        Stage::Selecting if plan.steps.is_empty() => {
            return html! { <>{ widgets::status(text::NO_CHANGE) }{ notes }</> };
        }
        Stage::Selecting => {}
    }
    let mut selected_labels = Vec::new();
    let mut lists = Vec::new();
    for group in groups {
        let steps: Vec<_> = plan.steps.iter().filter(|step| step.group == group).collect();
        let label = group_label(group, steps.len());
        let is_selected = selected.contains(&group);
        let selected = selected.clone();
        let choose = move |is_selected: bool| {
            let others = selected.iter().copied().filter(|other| *other != group);
            selected.set(others.chain(is_selected.then_some(group)).collect());
        };
        lists.push(html! {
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
    let oncancel = oncancel.clone();
    let cancel = move || {
        stage.set(Stage::Cancelled);
        oncancel.emit(());
    };
    html! {
        <div class="stack plan" data-testid="plan">
            { widgets::status(&text::plan_summary(&selected_labels)) }
            if access.can_edit_any() {
                <div class="actions">
                    <button type="button" class="primary" data-testid="apply" {onclick}
                        disabled={selected.is_empty()}>
                        { label }
                    </button>
                    { widgets::button("cancel-plan", text::CANCEL, cancel) }
                </div>
            } else {
                { access.read_only_note() }
            }
            { for lists }
            { notes }
        </div>
    }
}

fn group_label(Group { caveat, effect }: Group, keys: usize) -> String {
    let verb = match effect {
        Effect::Create => text::CREATE,
        Effect::Change => text::CHANGE,
        Effect::ClearValue => text::CLEAR_VALUE,
        Effect::Delete => text::DELETE,
    };
    let qualifier = match caveat {
        None => "",
        Some(Caveat::OtherChange) => text::FROM_OTHER_CHANGES,
        Some(Caveat::NoLease) => text::WITHOUT_LEASE,
        Some(Caveat::NoValue) => text::WITHOUT_VALUE,
    };
    text::effect_summary(verb, keys) + qualifier
}

fn skipped_list(skipped: &[SkippedKey]) -> Html {
    let item = |SkippedKey { key, reason }: &SkippedKey| {
        html! { <span>{ key_label::markup(key) }{ ": " }{ reason }</span> }
    };
    html! {
        if !skipped.is_empty() {
            <div class="stack" data-testid="skipped">
                { widgets::muted_text(&text::effect_summary(text::SKIP, skipped.len())) }
                { widgets::truncated_key_list(skipped.iter().map(item)) }
            </div>
        }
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
