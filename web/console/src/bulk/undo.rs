//! Previews what `coracle ctl undo` would do for a key or a prefix.

use std::rc::Rc;

use coracle_api::console::{Data, PlanUndo, UndoAction, UndoStep};
use yew::prelude::*;

use super::plan::{Caveat, Effect, Group, Plan, SkippedKey, Source, Step};
use super::preview::Preview;
use crate::api::Api;
use crate::error::Error;
use crate::load::use_progress;
use crate::location::UndoScope;
use crate::strings::bulk as text;

/// The maximum number of keys in a preview, and of bytes in their names. Previews are held in
/// memory.
const KEYS_MAX: usize = 200_000;
const KEY_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) target: PlanUndo,
    pub(crate) scope: UndoScope,
    pub(crate) oncancel: Callback<()>,
}

#[component]
pub(crate) fn UndoPreview(props: &Props) -> Html {
    let Props { target, scope, oncancel } = props.clone();
    use_progress(async move |api, report| {
        let plan = plan(target.revision, scope, fetch_undo_steps(&api, target, &report).await?);
        Ok(html! { <Preview plan={Rc::new(plan)} {oncancel} /> })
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

fn plan(revision: i64, scope: UndoScope, undo_steps: Vec<UndoStep>) -> Plan {
    let mut steps = Vec::new();
    let mut skipped = Vec::new();
    for UndoStep { key, action, reason, seen, changed_at } in undo_steps {
        let effect = match action {
            UndoAction::Create => Effect::Create,
            UndoAction::Change => Effect::Change,
            UndoAction::Delete => Effect::Delete,
            UndoAction::Skip => {
                skipped.push(SkippedKey { key, reason: reason.unwrap_or_default() });
                continue;
            }
        };
        let is_meant = match scope {
            UndoScope::Everything => true,
            UndoScope::NextChange => changed_at == revision + 1,
            UndoScope::Deletion { last_revision } => {
                effect == Effect::Create && changed_at <= last_revision
            }
        };
        let group = Group { caveat: (!is_meant).then_some(Caveat::OtherChange), effect };
        steps.push(Step { key, value: Data::default(), mod_revision: seen, lease: 0, group });
    }
    Plan { source: Source::Revision(revision), steps, skipped }
}
