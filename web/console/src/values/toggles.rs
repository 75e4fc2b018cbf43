//! The toggles that control how a value or a diff is displayed.

use std::cell::Cell;
use std::rc::Rc;

use yew::prelude::*;

use super::decoder::Decoded;
use crate::controls::checkbox;
use crate::strings::values as text;
use crate::widgets;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct DisplayOptions {
    /// Whether secrets are shown.
    pub(super) shows_secrets: bool,
    pub(super) shows_managed_fields: bool,
    pub(super) is_raw: bool,
}

#[derive(Clone)]
pub(super) struct Toggles {
    options: Rc<Cell<DisplayOptions>>,
    update: UseForceUpdateHandle,
}

/// Returns the state of the display toggles. Changing `version` resets them all, so that a new
/// value's secrets start out masked.
#[hook]
pub(super) fn use_toggles(version: u32) -> Toggles {
    Toggles { options: use_memo(version, |_| Cell::default()), update: use_force_update() }
}

impl Toggles {
    pub(super) fn options(&self) -> DisplayOptions {
        self.options.get()
    }

    /// Renders the toggles that apply to at least one of the values.
    pub(super) fn render(&self, values: &[&Decoded]) -> Html {
        let DisplayOptions { shows_secrets, shows_managed_fields, is_raw } = self.options();
        let label = if shows_secrets { text::HIDE_SECRETS } else { text::SHOW_SECRETS };
        let reveal = self.setter(|it| &mut it.shows_secrets);
        let show_managed = self.setter(|it| &mut it.shows_managed_fields);
        html! {
            <>
                if values.iter().any(|it| it.has_secrets()) {
                    { widgets::button("reveal", label, move || reveal(!shows_secrets)) }
                }
                if values.iter().any(|it| it.has_managed_fields()) {
                    { checkbox(text::MANAGED_FIELDS, shows_managed_fields, show_managed) }
                }
                if values.iter().any(|it| it.has_tree() || it.is_encrypted()) {
                    { checkbox(text::AS_STORED, is_raw, self.setter(|it| &mut it.is_raw)) }
                }
            </>
        }
    }

    fn setter(&self, field: fn(&mut DisplayOptions) -> &mut bool) -> impl Fn(bool) + use<> {
        let toggles = self.clone();
        move |is_on| {
            let mut options = toggles.options();
            *field(&mut options) = is_on;
            toggles.options.set(options);
            toggles.update.force_update();
        }
    }
}
