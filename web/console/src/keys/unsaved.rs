//! Keeps the edit that is not saved, and asks before it is lost.
//!
//! It is outside of the components, because the page replaces them all when a token expires.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_api::console::KeyValue;

use super::editor::Draft;
use crate::browser;
use crate::words::keys as text;

#[derive(Clone)]
pub(super) struct Unsaved {
    /// The value that is edited. A new key has none.
    pub(super) base: Option<Rc<KeyValue>>,
    pub(super) draft: Rc<RefCell<Draft>>,
}

thread_local! {
    static UNSAVED: RefCell<Option<Unsaved>> = const { RefCell::new(None) };
    static USER: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(super) fn get() -> Option<Unsaved> {
    UNSAVED.with_borrow(Clone::clone)
}

pub(super) fn set(unsaved: Option<Unsaved>) {
    UNSAVED.set(unsaved);
}

pub(crate) fn exists() -> bool {
    get().is_some()
}

/// Discards the edit if the user agrees. Returns whether none remains.
pub(crate) fn may_leave() -> bool {
    if exists() && browser::confirm(text::DISCARD) {
        set(None);
    }
    !exists()
}

/// Discards the edit of another user, which may contain a value that this one must not read.
pub(crate) fn note_user(user: &str) {
    if USER.replace(Some(user.to_owned())).is_some_and(|earlier| earlier != user) {
        set(None);
    }
}
