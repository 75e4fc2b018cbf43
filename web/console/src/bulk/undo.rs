//! Previews what `coracle ctl undo` would do for a key or a prefix.

use std::rc::Rc;

use coracle_api::console::{Data, PlanUndo, UndoAction, UndoStep};
use yew::prelude::*;

use super::plan::{Effect, Plan, Source, Step};
use super::preview::Preview;
use crate::api::{Api, Error};
use crate::load::use_progress;
use crate::strings::bulk as text;
use crate::widgets;

/// The maximum number of keys in a preview, and of bytes in their names. Previews are held in
/// memory.
const KEYS_MAX: usize = 200_000;
const KEY_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) target: PlanUndo,
    pub(crate) can_write: bool,
}

#[component]
pub(crate) fn UndoPreview(props: &Props) -> Html {
    let Props { target, can_write } = props.clone();
    use_progress(async move |api, report| {
        let source = Source::Revision(target.revision);
        Ok(preview(source, fetch_undo_steps(&api, target, &report).await?, can_write))
    })
}

async fn fetch_undo_steps(
    api: &Api,
    mut request: PlanUndo,
    report: &Callback<String>,
) -> Result<Vec<UndoStep>, Error> {
    report.emit(text::COMPARING.into());
    let mut undo_steps = Vec::new();
    let mut bytes = 0;
    loop {
        let page = api.call(&request).await?;
        bytes += page.steps.iter().map(|step| step.key.len()).sum::<usize>();
        undo_steps.extend(page.steps);
        if undo_steps.len() > KEYS_MAX || bytes > KEY_BYTES_MAX {
            return Err(Error::ClientSide(text::TOO_MANY_KEYS.into()));
        }
        report.emit(text::compare_progress(undo_steps.len()));
        request.from = page.next;
        if request.from.is_none() {
            return Ok(undo_steps);
        }
    }
}

fn preview(source: Source, undo_steps: Vec<UndoStep>, can_write: bool) -> Html {
    let mut steps = Vec::new();
    let mut skipped = Vec::new();
    for step in undo_steps {
        let effect = match step.action {
            UndoAction::Create => Effect::Create,
            UndoAction::Change => Effect::Change,
            UndoAction::Delete => Effect::Delete,
            UndoAction::Skip => {
                skipped.push(step);
                continue;
            }
        };
        steps.push(Step { key: step.key, value: Data::default(), mod_revision: step.seen, effect });
    }
    let skip_reason = |step: &UndoStep| {
        let reason = step.reason.as_deref().unwrap_or_default();
        html! { <span>{ widgets::key(&step.key) }{ ": " }{ reason }</span> }
    };
    html! {
        <Preview plan={Rc::new(Plan { source, steps })} {can_write}>
            if !skipped.is_empty() {
                { widgets::muted_text(&text::effect_summary(text::SKIP, skipped.len())) }
                { widgets::truncated_key_list(skipped.iter().map(skip_reason)) }
            }
        </Preview>
    }
}
