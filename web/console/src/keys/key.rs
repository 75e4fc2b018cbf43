//! One key: its value, its history, and the buttons that change it.

use std::rc::Rc;

use coracle_api::console::{Data, Edit, EditResult, GetHistory, GetKey, KeyValue};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::POLL_INTERVAL_MS;
use super::editor::Editor;
use super::history::KeyHistoryView;
use super::unsaved;
use crate::access::use_access;
use crate::poll::{until_success, use_api, use_poll};
use crate::strings::keys as text;
use crate::values::Value;
use crate::{escapes, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: Data,
}

#[component]
pub(super) fn KeyView(Props { name }: &Props) -> Html {
    let access = use_access();
    // The key-value pair as it was when the user started editing it.
    let edited = use_state(|| unsaved::get()?.base.filter(|base| base.key == *name));
    let edits = use_state(|| 0);
    let request = GetHistory { key: name.clone(), before: None };
    let history = use_poll(request, *edits, |_, _| Some(POLL_INTERVAL_MS));
    // A value can be large, so it is fetched again only after it changes.
    let newest = history.value.as_ref().and_then(|it| it.versions.first().map(|it| it.revision));
    let current =
        use_poll(GetKey { key: name.clone(), revision: 0 }, newest.unwrap_or(0), until_success);
    let onclose = {
        let edited = edited.setter();
        Callback::from(move |_| {
            edited.set(None);
            edits.set(*edits + 1);
        })
    };
    let content = match (&*edited, current.value.as_deref()) {
        (Some(base), _) => html! { <Editor name={name.clone()} {base} {onclose} /> },
        (None, None) => widgets::loading(current.error.as_ref()),
        (None, Some(None)) => html! { <p data-testid="no-key">{ text::NO_KEY }</p> },
        (None, Some(Some(kv))) => {
            let (kv, edited) = (Rc::new(kv.clone()), edited.setter());
            let base = kv.clone();
            let edit = move || edited.set(Some(base.clone()));
            html! {
                <>
                    <p class="faint" data-testid="about-key">{ text::key_metadata(&kv) }</p>
                    { widgets::poll_error(history.error.as_ref().or(current.error.as_ref())) }
                    <Value kv={kv.clone()} />
                    if access.can_edit(name) {
                        <div class="actions">
                            { widgets::button("edit", text::EDIT, edit) }
                            <DeleteButton {kv} {onclose} />
                        </div>
                    } else {
                        { access.read_only_note() }
                    }
                </>
            }
        }
    };
    html! {
        <>
            <h2 class="bytes" data-testid="key-name">{ escapes::single_line(name) }</h2>
            { content }
            if let Some(latest) = history.value.filter(|it| !it.versions.is_empty()) {
                <KeyHistoryView name={name.clone()} {latest} />
            }
        </>
    }
}

#[derive(Properties, PartialEq)]
struct DeleteButtonProps {
    kv: Rc<KeyValue>,
    onclose: Callback<Option<Data>>,
}

/// Deletes a key after a confirmation, unless it has changed since the first click.
#[component]
fn DeleteButton(DeleteButtonProps { kv, onclose }: &DeleteButtonProps) -> Html {
    let api = use_api();
    let pending_revision = use_state(|| None::<i64>);
    let problem = use_state(|| None::<String>);
    let set_pending = |revision: Option<i64>| {
        let (pending_revision, problem) = (pending_revision.setter(), problem.setter());
        move || {
            pending_revision.set(revision);
            problem.set(None);
        }
    };
    let delete = |mod_revision: i64| {
        let edit = Edit { key: kv.key.clone(), value: None, mod_revision, lease: 0 };
        let (api, problem, onclose, close) =
            (api.clone(), problem.setter(), onclose.clone(), set_pending(None));
        move || {
            close();
            let (api, edit, problem, onclose) =
                (api.clone(), edit.clone(), problem.clone(), onclose.clone());
            spawn_local(async move {
                match api.call(&edit).await {
                    Ok(EditResult::Done { .. }) => onclose.emit(None),
                    Ok(EditResult::Conflict(_)) => problem.set(Some(text::NOT_DELETED.into())),
                    Err(error) => {
                        problem.set(Some(text::failed_edit(&error.message(), error.is_uncertain())))
                    }
                }
            });
        }
    };
    html! {
        <>
            if let Some(revision) = *pending_revision {
                <span role="alert">{ text::confirm_deletion(revision) }</span>
                { widgets::button("confirm-delete", text::DELETE, delete(revision)) }
                { widgets::button("cancel-delete", text::CANCEL, set_pending(None)) }
            } else {
                { widgets::button("delete", text::DELETE, set_pending(Some(kv.mod_revision))) }
            }
            { widgets::error_message(problem.as_deref()) }
        </>
    }
}
