//! Carries out a plan, and shows how far that has come.

use std::rc::Rc;

use coracle_api::console::Data;
use yew::prelude::*;

use super::plan::{Effect, Plan, batches};
use crate::api::Error;
use crate::load::use_task;
use crate::words::bulk as text;
use crate::{browser, parts};

#[derive(Clone, Properties, PartialEq)]
pub(super) struct Props {
    pub(super) plan: Rc<Plan>,
    pub(super) wanted: Vec<Effect>,
}

#[derive(Default)]
struct Outcome {
    skipped: Vec<Data>,
    error: Option<Error>,
}

#[component]
pub(super) fn Writing(props: &Props) -> Html {
    let sentence = use_state(|| text::WRITING.to_owned());
    let outcome = use_state(|| None::<Outcome>);
    // The button that had the focus is gone.
    let status = use_node_ref();
    use_effect_with(status.clone(), browser::focus);
    let Props { plan, wanted } = props.clone();
    let report = sentence.setter();
    let finish = outcome.setter();
    use_task((), async move |api| {
        let steps: Vec<_> = plan.steps.iter().filter(|it| wanted.contains(&it.effect)).collect();
        let mut outcome = Outcome::default();
        let mut done = 0;
        for batch in batches(&steps, |it| it.key.len() + it.value.len()) {
            match plan.source.write(&api, batch).await {
                Ok(skipped) => outcome.skipped.extend(skipped),
                Err(error) => {
                    outcome.error = Some(error);
                    break;
                }
            }
            done += batch.len();
            report.set(text::writing(done, steps.len()));
        }
        report.set(match outcome.error {
            Some(_) => text::stopped(done),
            None => text::done(done.saturating_sub(outcome.skipped.len())),
        });
        finish.set(Some(outcome));
    });
    html! {
        <>
            <p role="status" data-testid="status" tabindex="-1" ref={status}>{ &*sentence }</p>
            if let Some(Outcome { skipped, error }) = &*outcome {
                if let Some(error) = error { { parts::error(error) } }
                if !skipped.is_empty() {
                    { parts::faint(&text::skipped(skipped.len())) }
                    { parts::first_keys(skipped.iter().map(|key| parts::key(key))) }
                }
            } else {
                { parts::faint(text::STAY) }
            }
        </>
    }
}
