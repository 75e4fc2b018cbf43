//! What the user may change. The views offer nothing else.

use std::rc::Rc;

use coracle_api::console::{GetRights, KeyInterval, Rights, Session};
use coracle_web::dom;
use yew::prelude::*;

use crate::location::Location;
use crate::poll::use_poller;
use crate::strings::{keys, permissions};
use crate::widgets;

const POLL_INTERVAL_MS: u32 = 2_000;

#[derive(Clone, PartialEq)]
pub(crate) enum Access {
    /// The member runs without `--console-write`.
    ReadOnlyConsole,
    /// The user's rights have not arrived yet, perhaps because there is no leader.
    Unknown,
    Known(Rc<Rights>),
}

impl Access {
    fn editable(&self) -> &[KeyInterval] {
        match self {
            Access::Known(rights) => &rights.editable,
            Access::ReadOnlyConsole | Access::Unknown => &[],
        }
    }

    pub(crate) fn can_edit(&self, key: &[u8]) -> bool {
        self.editable().iter().any(|interval| interval.contains(key))
    }

    /// Whether the user may edit at least one key that starts with `prefix`.
    pub(crate) fn can_edit_under(&self, prefix: &[u8]) -> bool {
        self.editable().iter().any(|interval| interval.overlaps_prefix(prefix))
    }

    pub(crate) fn can_edit_any(&self) -> bool {
        !self.editable().is_empty()
    }

    /// Whether the user may edit the key, or a part of the prefix, that `location` selects.
    pub(crate) fn can_undo(&self, location: &Location) -> bool {
        match location.key.is_empty() {
            true => self.can_edit_under(&location.prefix),
            false => self.can_edit(&location.key),
        }
    }

    /// The note that takes the place of the buttons that the user may not use.
    pub(crate) fn read_only_note(&self) -> Html {
        let reason = match self {
            Access::ReadOnlyConsole => keys::READ_ONLY,
            Access::Unknown => return Html::default(),
            Access::Known(_) => permissions::CANNOT_WRITE,
        };
        html! { <p class="faint" data-testid="read-only">{ reason }</p> }
    }
}

/// Polls the user's rights, so that the views follow changes of its roles.
#[hook]
pub(crate) fn use_polled_access(session: &Session) -> Access {
    let polled = use_state_eq(|| Access::Unknown);
    let (setter, needs_rights) = (polled.setter(), session.can_write && session.auth_enabled);
    use_poller(needs_rights, async move |poller| {
        while needs_rights && let Some(result) = poller.call(&GetRights {}).await {
            if let Ok(rights) = result {
                setter.set(Access::Known(Rc::new(rights)));
            }
            dom::sleep(POLL_INTERVAL_MS).await;
        }
    });
    match session.can_write {
        false => Access::ReadOnlyConsole,
        true if needs_rights => Access::clone(&polled),
        true => Access::Known(Rc::new(Rights { editable: vec![KeyInterval::default()] })),
    }
}

#[hook]
pub(crate) fn use_access() -> Access {
    use_context::<Access>().expect("`Views` provides the access context")
}

#[derive(Properties, PartialEq)]
pub(crate) struct UndoLinkProps {
    pub(crate) target: Location,
    pub(crate) label: AttrValue,
}

/// A link to the preview of an undo, if the user could apply any of it.
#[component]
pub(crate) fn UndoLink(UndoLinkProps { target, label }: &UndoLinkProps) -> Html {
    let access = use_access();
    html! { if access.can_undo(target) { { widgets::link(target, label.clone()) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_editable_if_it_contains_an_editable_key() {
        let app = KeyInterval { start: b"/app/"[..].into(), end: Some(b"/app0"[..].into()) };
        let access = Access::Known(Rc::new(Rights { editable: vec![app] }));
        for (name, is_key_editable, is_prefix_editable) in [
            ("", false, true),
            ("/app", false, true),
            ("/app/", true, true),
            ("/app/a", true, true),
            ("/app0", false, false),
            ("/aa", false, false),
        ] {
            let found = [access.can_edit(name.as_bytes()), access.can_edit_under(name.as_bytes())];
            assert_eq!(found, [is_key_editable, is_prefix_editable], "{name}");
        }
    }
}
