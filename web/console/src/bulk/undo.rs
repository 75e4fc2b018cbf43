//! Previews what `coracle ctl undo` would do for a key or a prefix.

use std::rc::Rc;

use coracle_api::console::{Data, PlanUndo, UndoAction, UndoStep};
use yew::prelude::*;

use super::plan::{Effect, Plan, Source, Step};
use super::preview::Preview;
use crate::api::{Api, Error};
use crate::load::use_progress;
use crate::parts;
use crate::words::bulk as text;

/// The keys and the bytes of their names in a preview, which the page holds in memory.
const KEYS_MAX: usize = 200_000;
const NAME_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) target: PlanUndo,
    pub(crate) can_write: bool,
}

#[component]
pub(crate) fn Undoer(props: &Props) -> Html {
    let Props { target, can_write } = props.clone();
    use_progress(async move |api, report| {
        let source = Source::Revision(target.revision);
        Ok(preview(source, compare(&api, target, &report).await?, can_write))
    })
}

async fn compare(
    api: &Api,
    mut request: PlanUndo,
    report: &Callback<String>,
) -> Result<Vec<UndoStep>, Error> {
    report.emit(text::COMPARING.into());
    let mut all = Vec::new();
    let mut bytes = 0;
    loop {
        let page = api.call(&request).await?;
        bytes += page.steps.iter().map(|step| step.key.len()).sum::<usize>();
        all.extend(page.steps);
        if all.len() > KEYS_MAX || bytes > NAME_BYTES_MAX {
            return Err(Error::ClientSide(text::TOO_MANY.into()));
        }
        report.emit(text::differences(all.len()));
        request.from = page.next;
        if request.from.is_none() {
            return Ok(all);
        }
    }
}

fn preview(source: Source, all: Vec<UndoStep>, can_write: bool) -> Html {
    let mut steps = Vec::new();
    let mut skipped = Vec::new();
    for step in all {
        let effect = match step.action {
            UndoAction::Create => Effect::Create,
            UndoAction::Change => Effect::Change,
            UndoAction::Delete => Effect::Delete,
            UndoAction::Skip => {
                skipped.push(step);
                continue;
            }
        };
        steps.push(Step { key: step.key, value: Data::default(), seen: step.seen, effect });
    }
    let why = |step: &UndoStep| {
        let reason = step.reason.as_deref().unwrap_or_default();
        html! { <span>{ parts::key(&step.key) }{ ": " }{ reason }</span> }
    };
    html! {
        <Preview plan={Rc::new(Plan { source, steps })} {can_write}>
            if !skipped.is_empty() {
                { parts::faint(&text::effect(text::SKIP, skipped.len())) }
                { parts::first_keys(skipped.iter().map(why)) }
            }
        </Preview>
    }
}
