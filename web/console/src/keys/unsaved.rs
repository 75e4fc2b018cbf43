//! Stores the unsaved edit, and asks for confirmation before discarding it.
//!
//! The edit is stored outside the components, because they are all remounted when a token expires.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_api::console::KeyValue;

use super::editor::Draft;
use crate::browser;
use crate::strings::keys as text;

#[derive(Clone)]
pub(super) struct UnsavedEdit {
    /// The key-value pair being edited, or `None` for a new key.
    pub(super) base: Option<Rc<KeyValue>>,
    pub(super) draft: Rc<RefCell<Draft>>,
}

thread_local! {
    static UNSAVED_EDIT: RefCell<Option<UnsavedEdit>> = const { RefCell::new(None) };
    static CURRENT_USER: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(super) fn get() -> Option<UnsavedEdit> {
    UNSAVED_EDIT.with_borrow(Clone::clone)
}

pub(super) fn set(unsaved: Option<UnsavedEdit>) {
    UNSAVED_EDIT.set(unsaved);
}

pub(crate) fn exists() -> bool {
    get().is_some()
}

/// Discards the unsaved edit if the user confirms. Returns `true` if no unsaved edit remains.
pub(crate) fn confirm_discard() -> bool {
    if exists() && browser::confirm(text::CONFIRM_DISCARD) {
        set(None);
    }
    !exists()
}

/// Records the current user. Discards another user's edit, which may contain a value that this user
/// must not read.
pub(crate) fn set_current_user(user: &str) {
    if CURRENT_USER.replace(Some(user.to_owned())).is_some_and(|earlier| earlier != user) {
        set(None);
    }
}
