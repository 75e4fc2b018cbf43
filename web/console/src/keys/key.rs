//! One key: its value, its history, and the buttons that change it.

use std::rc::Rc;

use coracle_api::console::{Data, Edit, EditResult, GetHistory, GetKey, KeyValue};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::REFRESH_MS;
use super::editor::Editor;
use super::history::HistoryView;
use super::unsaved;
use crate::poll::{once, use_api, use_poll};
use crate::values::Value;
use crate::words::keys as text;
use crate::{escapes, parts};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: Data,
    pub(super) can_write: bool,
}

#[component]
pub(super) fn KeyView(Props { name, can_write }: &Props) -> Html {
    // The key as it was when the user began to edit it.
    let edited = use_state(|| unsaved::get()?.base.filter(|base| base.key == *name));
    let edits = use_state(|| 0);
    let request = GetHistory { key: name.clone(), before: None };
    let history = use_poll(request, *edits, |_, _| Some(REFRESH_MS));
    // A value can be large, so it is read again only after a change.
    let newest = history.value.as_ref().and_then(|it| it.versions.first().map(|it| it.revision));
    let current = use_poll(GetKey { key: name.clone(), revision: 0 }, newest.unwrap_or(0), once);
    let onend = {
        let edited = edited.setter();
        Callback::from(move |_| {
            edited.set(None);
            edits.set(*edits + 1);
        })
    };
    let content = match (&*edited, current.value.as_deref()) {
        (Some(base), _) => html! { <Editor name={name.clone()} {base} {onend} /> },
        (None, None) => parts::loading(current.error.as_ref()),
        (None, Some(None)) => html! { <p data-testid="no-key">{ text::NO_KEY }</p> },
        (None, Some(Some(kv))) => {
            let (kv, edited) = (Rc::new(kv.clone()), edited.setter());
            let base = kv.clone();
            let edit = move || edited.set(Some(base.clone()));
            html! {
                <>
                    <p class="faint" data-testid="about-key">{ text::about_key(&kv) }</p>
                    { parts::failure(history.error.as_ref().or(current.error.as_ref())) }
                    <Value kv={kv.clone()} />
                    if *can_write {
                        <div class="actions">
                            { parts::button("edit", text::EDIT, edit) }
                            <Deletion {kv} {onend} />
                        </div>
                    } else {
                        <p class="faint" data-testid="read-only">{ text::READ_ONLY }</p>
                    }
                </>
            }
        }
    };
    html! {
        <>
            <h2 class="bytes" data-testid="key-name">{ escapes::line(name) }</h2>
            { content }
            if let Some(latest) = history.value.filter(|it| !it.versions.is_empty()) {
                <HistoryView name={name.clone()} {latest} />
            }
        </>
    }
}

#[derive(Properties, PartialEq)]
struct DeletionProps {
    kv: Rc<KeyValue>,
    onend: Callback<Option<Data>>,
}

/// Deletes a key after a confirmation, unless it has changed since the first click.
#[component]
fn Deletion(DeletionProps { kv, onend }: &DeletionProps) -> Html {
    let api = use_api();
    let asked = use_state(|| None::<i64>);
    let problem = use_state(|| None::<String>);
    let ask = |revision: Option<i64>| {
        let (asked, problem) = (asked.setter(), problem.setter());
        move || {
            asked.set(revision);
            problem.set(None);
        }
    };
    let delete = |mod_revision: i64| {
        let edit = Edit { key: kv.key.clone(), value: None, mod_revision };
        let (api, problem, onend, close) =
            (api.clone(), problem.setter(), onend.clone(), ask(None));
        move || {
            close();
            let (api, edit, problem, onend) =
                (api.clone(), edit.clone(), problem.clone(), onend.clone());
            spawn_local(async move {
                match api.call(&edit).await {
                    Ok(EditResult::Done { .. }) => onend.emit(None),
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
            if let Some(revision) = *asked {
                <span role="alert">{ text::confirm_deletion(revision) }</span>
                { parts::button("confirm-delete", text::DELETE, delete(revision)) }
                { parts::button("cancel-delete", text::CANCEL, ask(None)) }
            } else {
                { parts::button("delete", text::DELETE, ask(Some(kv.mod_revision))) }
            }
            { parts::problem(problem.as_deref()) }
        </>
    }
}
