//! The form that creates or changes a key. It never overwrites a value that the user has not seen.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_api::console::{Data, Edit, EditResult, KeyValue};
use coracle_web::dom;
use serde::de::IgnoredAny;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::unsaved::{self, UnsavedEdit};
use crate::access::{Access, use_access};
use crate::poll::use_api;
use crate::strings::{keys as text, permissions};
use crate::values::Value;
use crate::{browser, escapes, widgets};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    /// The key, or the initial text of a new key's name.
    pub(super) name: Data,
    /// The key-value pair being edited, or `None` for a new key.
    #[prop_or_default]
    pub(super) base: Option<Rc<KeyValue>>,
    /// Called when the editor closes, with the key if it was saved.
    pub(super) onclose: Callback<Option<Data>>,
}

pub(super) struct Draft {
    key: String,
    value: String,
    /// The key and the value before any edits.
    original: [String; 2],
    /// Whether `value` is escaped. A text field would alter binary data and line endings.
    is_escaped: bool,
    mod_revision: i64,
    /// After a save has conflicted with a concurrent change: the key, and its new value.
    conflict: Option<(Data, Option<Rc<KeyValue>>)>,
    error: Option<String>,
    is_saving: bool,
}

impl Draft {
    fn new(key: &[u8], base: Option<&KeyValue>) -> Draft {
        let bytes = base.map_or(&[][..], |kv| &kv.value);
        let plain = escapes::as_plain_text(bytes);
        let key = escapes::single_line(key);
        let value = plain.map_or_else(|| escapes::multiline(bytes), str::to_owned);
        Draft {
            original: [key.clone(), value.clone()],
            key,
            value,
            is_escaped: plain.is_none(),
            mod_revision: base.map_or(0, |kv| kv.mod_revision),
            conflict: None,
            error: None,
            is_saving: false,
        }
    }

    /// The concurrently written value to show, if the last save conflicted. The conflict no longer
    /// applies once the user has typed a different key.
    fn conflicting_value(&self) -> Option<&Option<Rc<KeyValue>>> {
        let (key, conflicting) = self.conflict.as_ref()?;
        (escapes::parse(&self.key)? == key.0).then_some(conflicting)
    }

    fn save_label(&self) -> &'static str {
        match self.conflicting_value() {
            None => text::SAVE,
            Some(None) => text::CREATE_AGAIN,
            Some(Some(_)) => text::OVERWRITE,
        }
    }

    /// Whether the user is known to lack permission for the key that the draft names.
    fn is_denied(&self, access: &Access) -> bool {
        let key = escapes::parse(&self.key).filter(|key| !key.is_empty());
        matches!(access, Access::Known(_)) && key.is_some_and(|key| !access.can_edit(&key))
    }

    fn is_dirty(&self) -> bool {
        self.original.each_ref() != [&self.key, &self.value]
    }

    /// Returns whether to save. Asks for confirmation if the edit replaces a JSON object or array
    /// with invalid JSON.
    fn confirm_save(&self, base: Option<&KeyValue>) -> bool {
        let replaced = self.conflicting_value().map_or(base, Option::as_deref);
        let (Some(old), Ok(Edit { value: Some(new), .. })) = (replaced, self.to_edit()) else {
            return true;
        };
        let check = |bytes: &[u8]| serde_json::from_slice::<IgnoredAny>(bytes);
        match (old.value.trim_ascii_start().first(), check(&old.value), check(&new)) {
            (Some(b'{' | b'['), Ok(_), Err(error)) => {
                browser::confirm(&text::confirm_invalid_json(&error.to_string()))
            }
            _ => true,
        }
    }

    fn to_edit(&self) -> Result<Edit, &'static str> {
        let key = escapes::parse(&self.key).ok_or(text::BAD_ESCAPE)?;
        if key.is_empty() {
            return Err(text::EMPTY_KEY);
        }
        let value = match self.is_escaped {
            true => escapes::parse(&self.value).ok_or(text::BAD_ESCAPE)?,
            false => self.value.clone().into_bytes(),
        };
        let mod_revision = match self.conflicting_value() {
            Some(conflicting) => conflicting.as_ref().map_or(0, |kv| kv.mod_revision),
            None => self.mod_revision,
        };
        Ok(Edit { key: Data(key), value: Some(Data(value)), mod_revision, lease: 0 })
    }
}

/// Returns a new draft, or the one that the user was editing before logging in again.
#[hook]
fn use_draft(name: &Data, base: &Option<Rc<KeyValue>>) -> Rc<RefCell<Draft>> {
    let draft = use_memo((), |()| match unsaved::get().filter(|it| it.base == *base) {
        Some(unsaved) => unsaved.draft,
        None => Rc::new(RefCell::new(Draft::new(name, base.as_deref()))),
    });
    let draft = Rc::clone(&*draft);
    let is_dirty = draft.borrow().is_dirty();
    // The form renders once more after its draft is discarded. `use_memo` keeps that render from
    // storing the draft as unsaved again.
    use_memo(is_dirty, |_| {
        unsaved::set(is_dirty.then(|| UnsavedEdit { base: base.clone(), draft: draft.clone() }));
    });
    draft
}

#[component]
pub(super) fn Editor(Props { name, base, onclose }: &Props) -> Html {
    let (api, access, update) = (use_api(), use_access(), use_force_update());
    let draft = use_draft(name, base);
    let form = use_node_ref();
    let onclose = while_mounted(form.clone(), onclose.clone());
    let input = |field: fn(&mut Draft) -> &mut String| {
        let (draft, update) = (draft.clone(), update.clone());
        Callback::from(move |event: InputEvent| {
            *field(&mut draft.borrow_mut()) = dom::input_value(&event);
            update.force_update();
        })
    };
    let onsubmit = {
        let (draft, update, onclose) = (draft.clone(), update.clone(), onclose.clone());
        let base = base.clone();
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            if !draft.borrow().confirm_save(base.as_deref()) {
                return;
            }
            let edit = draft.borrow().to_edit();
            draft.borrow_mut().error = edit.as_ref().err().map(ToString::to_string);
            draft.borrow_mut().is_saving = edit.is_ok();
            update.force_update();
            let Ok(edit) = edit else { return };
            let (api, draft, update, onclose) =
                (api.clone(), draft.clone(), update.clone(), onclose.clone());
            spawn_local(async move {
                match api.call(&edit).await {
                    Ok(EditResult::Done { .. }) => return onclose.emit(Some(edit.key)),
                    Ok(EditResult::Conflict(conflicting)) => {
                        draft.borrow_mut().conflict = Some((edit.key, conflicting.map(Rc::new)));
                    }
                    Err(error) => {
                        draft.borrow_mut().error =
                            Some(text::failed_edit(&error.message(), error.is_uncertain()));
                    }
                }
                draft.borrow_mut().is_saving = false;
                update.force_update();
            });
        })
    };
    let draft = draft.borrow();
    html! {
        <form class="editor" data-testid="editor" ref={form} {onsubmit}>
            if base.is_none() {
                <label class="entry-field">{ text::KEY }
                    <input class="bytes" data-testid="edit-key" value={draft.key.clone()}
                        autocapitalize="off" spellcheck="false" oninput={input(|it| &mut it.key)} />
                </label>
            }
            <label class="entry-field">{ text::VALUE }
                <textarea class="bytes" data-testid="edit-value" rows="8"
                    value={draft.value.clone()} autocapitalize="off" spellcheck="false"
                    oninput={input(|it| &mut it.value)} />
            </label>
            if draft.is_escaped { <p class="faint">{ text::ESCAPING_HINT }</p> }
            if let Some(conflicting) = draft.conflicting_value() {
                { conflict_notice(conflicting.as_ref(), base.as_deref()) }
            }
            { widgets::error_message(draft.error.as_deref()) }
            { buttons(&draft, &access, onclose) }
        </form>
    }
}

fn buttons(draft: &Draft, access: &Access, onclose: Callback<Option<Data>>) -> Html {
    let is_denied = draft.is_denied(access);
    let cancel = move || _ = unsaved::confirm_discard().then(|| onclose.emit(None));
    html! {
        <>
            if is_denied { { widgets::permission_notice(permissions::CANNOT_WRITE_NAME) } }
            <div class="actions">
                <button class="primary" data-testid="save" disabled={draft.is_saving || is_denied}>
                    { draft.save_label() }
                </button>
                { widgets::button("cancel", text::CANCEL, cancel) }
            </div>
        </>
    }
}

fn conflict_notice(conflicting: Option<&Rc<KeyValue>>, base: Option<&KeyValue>) -> Html {
    html! {
        <div class="warning" data-testid="conflict">
            if let Some(kv) = conflicting {
                <p role="alert">
                    if base.is_some() {
                        { text::conflict_message(kv.mod_revision) }
                    } else {
                        { text::ALREADY_EXISTS }
                    }
                </p>
                <Value {kv} />
            } else {
                <p role="alert">{ text::CONCURRENTLY_DELETED }</p>
            }
        </div>
    }
}

/// Wraps `onclose` so that it runs only while the form is mounted. A save can complete after the
/// user has started another edit.
fn while_mounted(form: NodeRef, onclose: Callback<Option<Data>>) -> Callback<Option<Data>> {
    Callback::from(move |saved| {
        if form.get().is_some() {
            unsaved::set(None);
            onclose.emit(saved);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwrite_after_a_conflict_applies_only_to_the_conflicting_key() {
        let conflicting = KeyValue { mod_revision: 7, ..KeyValue::default() };
        let mut draft = Draft::new(b"a", None);
        draft.conflict = Some((Data(b"a".into()), Some(Rc::new(conflicting))));
        assert_eq!(draft.to_edit().unwrap().mod_revision, 7);
        draft.key.push('b');
        assert_eq!(draft.to_edit().unwrap().mod_revision, 0);
    }
}
