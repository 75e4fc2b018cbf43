//! The form that creates or changes a key. It never overwrites a value that the user has not seen.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_api::console::{Data, Edit, EditResult, KeyValue};
use coracle_web::dom;
use serde::de::IgnoredAny;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::unsaved::{self, Unsaved};
use crate::poll::use_api;
use crate::values::Value;
use crate::words::keys as text;
use crate::{browser, escapes, parts};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    /// The key, or the beginning of a new one.
    pub(super) name: Data,
    /// The value that is edited. A new key has none.
    #[prop_or_default]
    pub(super) base: Option<Rc<KeyValue>>,
    /// Gets the key if it was saved.
    pub(super) onend: Callback<Option<Data>>,
}

pub(super) struct Draft {
    key: String,
    value: String,
    /// The key and the value before the user has typed.
    original: [String; 2],
    /// Whether `value` has escapes. A text field would change binary data and line endings.
    is_escaped: bool,
    mod_revision: i64,
    /// The key of an edit that has met another change, and its value after that change.
    conflict: Option<(Data, Option<Rc<KeyValue>>)>,
    problem: Option<String>,
    is_saving: bool,
}

impl Draft {
    fn new(key: &[u8], base: Option<&KeyValue>) -> Draft {
        let bytes = base.map_or(&[][..], |kv| &kv.value);
        let plain = escapes::plain(bytes);
        let key = escapes::line(key);
        let value = plain.map_or_else(|| escapes::lines(bytes), str::to_owned);
        Draft {
            original: [key.clone(), value.clone()],
            key,
            value,
            is_escaped: plain.is_none(),
            mod_revision: base.map_or(0, |kv| kv.mod_revision),
            conflict: None,
            problem: None,
            is_saving: false,
        }
    }

    /// The newer value that the form shows. It does not count after the user has typed another key.
    fn newer(&self) -> Option<&Option<Rc<KeyValue>>> {
        let (key, newer) = self.conflict.as_ref()?;
        (escapes::parse(&self.key)? == key.0).then_some(newer)
    }

    fn save_label(&self) -> &'static str {
        match self.newer() {
            None => text::SAVE,
            Some(None) => text::CREATE_AGAIN,
            Some(Some(_)) => text::OVERWRITE,
        }
    }

    fn is_changed(&self) -> bool {
        self.original.each_ref() != [&self.key, &self.value]
    }

    /// Asks the user if the edit replaces an object or an array in JSON with what is not JSON.
    fn may_save(&self, base: Option<&KeyValue>) -> bool {
        let replaced = self.newer().map_or(base, Option::as_deref);
        let (Some(old), Ok(Edit { value: Some(new), .. })) = (replaced, self.edit()) else {
            return true;
        };
        let check = |bytes: &[u8]| serde_json::from_slice::<IgnoredAny>(bytes);
        match (old.value.trim_ascii_start().first(), check(&old.value), check(&new)) {
            (Some(b'{' | b'['), Ok(_), Err(error)) => {
                browser::confirm(&text::broken_json(&error.to_string()))
            }
            _ => true,
        }
    }

    fn edit(&self) -> Result<Edit, &'static str> {
        let key = escapes::parse(&self.key).ok_or(text::BAD_ESCAPE)?;
        if key.is_empty() {
            return Err(text::NEEDS_KEY);
        }
        let value = match self.is_escaped {
            true => escapes::parse(&self.value).ok_or(text::BAD_ESCAPE)?,
            false => self.value.clone().into_bytes(),
        };
        let mod_revision = match self.newer() {
            Some(newer) => newer.as_ref().map_or(0, |kv| kv.mod_revision),
            None => self.mod_revision,
        };
        Ok(Edit { key: Data(key), value: Some(Data(value)), mod_revision })
    }
}

/// A new draft, or the one that the user had before logging in again.
#[hook]
fn use_draft(name: &Data, base: &Option<Rc<KeyValue>>) -> Rc<RefCell<Draft>> {
    let draft = use_memo((), |()| match unsaved::get().filter(|it| it.base == *base) {
        Some(unsaved) => unsaved.draft,
        None => Rc::new(RefCell::new(Draft::new(name, base.as_deref()))),
    });
    let draft = Rc::clone(&*draft);
    let is_changed = draft.borrow().is_changed();
    // The form is drawn once more after its draft is discarded, which must not restore it.
    use_memo(is_changed, |_| {
        unsaved::set(is_changed.then(|| Unsaved { base: base.clone(), draft: draft.clone() }));
    });
    draft
}

#[component]
pub(super) fn Editor(Props { name, base, onend }: &Props) -> Html {
    let (api, update) = (use_api(), use_force_update());
    let draft = use_draft(name, base);
    let form = use_node_ref();
    let onend = while_shown(form.clone(), onend.clone());
    let input = |field: fn(&mut Draft) -> &mut String| {
        let (draft, update) = (draft.clone(), update.clone());
        Callback::from(move |event: InputEvent| {
            *field(&mut draft.borrow_mut()) = dom::input_value(&event);
            update.force_update();
        })
    };
    let onsubmit = {
        let (draft, update, onend) = (draft.clone(), update.clone(), onend.clone());
        let base = base.clone();
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            if !draft.borrow().may_save(base.as_deref()) {
                return;
            }
            let edit = draft.borrow().edit();
            draft.borrow_mut().problem = edit.as_ref().err().map(ToString::to_string);
            draft.borrow_mut().is_saving = edit.is_ok();
            update.force_update();
            let Ok(edit) = edit else { return };
            let (api, draft, update, onend) =
                (api.clone(), draft.clone(), update.clone(), onend.clone());
            spawn_local(async move {
                match api.call(&edit).await {
                    Ok(EditResult::Done { .. }) => return onend.emit(Some(edit.key)),
                    Ok(EditResult::Conflict(newer)) => {
                        draft.borrow_mut().conflict = Some((edit.key, newer.map(Rc::new)));
                    }
                    Err(error) => {
                        draft.borrow_mut().problem =
                            Some(text::failed_edit(&error.message(), error.is_uncertain()));
                    }
                }
                draft.borrow_mut().is_saving = false;
                update.force_update();
            });
        })
    };
    let draft = draft.borrow();
    let cancel = move || _ = unsaved::may_leave().then(|| onend.emit(None));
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
            if draft.is_escaped { <p class="faint">{ text::ESCAPED }</p> }
            if let Some(newer) = draft.newer() { { conflict(newer.as_ref()) } }
            { parts::problem(draft.problem.as_deref()) }
            <div class="actions">
                <button class="primary" data-testid="save" disabled={draft.is_saving}>
                    { draft.save_label() }
                </button>
                { parts::button("cancel", text::CANCEL, cancel) }
            </div>
        </form>
    }
}

fn conflict(newer: Option<&Rc<KeyValue>>) -> Html {
    html! {
        <div class="warning" data-testid="conflict">
            if let Some(kv) = newer {
                <p role="alert">{ text::conflict(kv.mod_revision) }</p>
                <Value {kv} />
            } else {
                <p role="alert">{ text::DELETED_MEANWHILE }</p>
            }
        </div>
    }
}

/// Ends the edit only while its form is shown. A save can end after the user has begun another one.
fn while_shown(form: NodeRef, onend: Callback<Option<Data>>) -> Callback<Option<Data>> {
    Callback::from(move |saved| {
        if form.get().is_some() {
            unsaved::set(None);
            onend.emit(saved);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_permits_overwriting_only_the_key_that_it_shows() {
        let newer = KeyValue { mod_revision: 7, ..KeyValue::default() };
        let mut draft = Draft::new(b"a", None);
        draft.conflict = Some((Data(b"a".into()), Some(Rc::new(newer))));
        assert_eq!(draft.edit().unwrap().mod_revision, 7);
        draft.key.push('b');
        assert_eq!(draft.edit().unwrap().mod_revision, 0);
    }
}
