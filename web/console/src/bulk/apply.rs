//! Applies a plan, and shows its progress.

use std::collections::BTreeSet;
use std::rc::Rc;

use coracle_api::console::Data;
use yew::prelude::*;

use super::plan::{Group, Plan, batches};
use crate::error::Error;
use crate::load::use_task;
use crate::strings::bulk as text;
use crate::{browser, key_label, widgets};

#[derive(Clone, Properties, PartialEq)]
pub(super) struct Props {
    pub(super) plan: Rc<Plan>,
    pub(super) selected: BTreeSet<Group>,
}

#[derive(Default)]
struct Outcome {
    skipped: Vec<Data>,
    error: Option<Error>,
}

#[component]
pub(super) fn ApplyPlan(props: &Props) -> Html {
    let message = use_state(|| text::WRITING.to_owned());
    let outcome = use_state(|| None::<Outcome>);
    // The focused button has been removed, so move the focus to the status.
    let status = use_node_ref();
    use_effect_with(status.clone(), browser::focus);
    let Props { plan, selected } = props.clone();
    let report = message.setter();
    let finish = outcome.setter();
    use_task((), async move |api| {
        let steps: Vec<_> = plan.steps.iter().filter(|it| selected.contains(&it.group)).collect();
        let mut outcome = Outcome::default();
        let mut done = 0;
        for batch in batches(&steps, |it| it.key.len() + it.value.len()) {
            match plan.source.write_batch(&api, batch).await {
                Ok(skipped) => outcome.skipped.extend(skipped),
                Err(error) => {
                    outcome.error = Some(error);
                    break;
                }
            }
            done += batch.len();
            report.set(text::write_progress(done, steps.len()));
        }
        report.set(match outcome.error {
            Some(_) => text::stopped_message(done),
            None => text::done_message(done.saturating_sub(outcome.skipped.len())),
        });
        finish.set(Some(outcome));
    });
    html! {
        <>
            <p role="status" data-testid="status" tabindex="-1" ref={status}>{ &*message }</p>
            if let Some(Outcome { skipped, error }) = &*outcome {
                if let Some(error) = error { { widgets::error(error) } }
                if !skipped.is_empty() {
                    { widgets::muted_text(&text::skipped_message(skipped.len())) }
                    { widgets::truncated_key_list(skipped.iter().map(|it| key_label::markup(it))) }
                }
            } else {
                { widgets::muted_text(text::NAVIGATION_WARNING) }
            }
        </>
    }
}
