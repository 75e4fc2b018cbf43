//! The switches with which the user chooses how a value or a difference is shown.

use std::cell::Cell;
use std::rc::Rc;

use yew::prelude::*;

use super::decoder::Decoded;
use crate::controls::tick;
use crate::parts;
use crate::words::values as text;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Choices {
    /// Whether secrets are shown.
    pub(super) reveals: bool,
    pub(super) has_managed: bool,
    pub(super) is_raw: bool,
}

#[derive(Clone)]
pub(super) struct Switches {
    choices: Rc<Cell<Choices>>,
    update: UseForceUpdateHandle,
}

/// Another `version` turns all switches off, so that the secrets of a new value are hidden.
#[hook]
pub(super) fn use_switches(version: u32) -> Switches {
    Switches { choices: use_memo(version, |_| Cell::default()), update: use_force_update() }
}

impl Switches {
    pub(super) fn choices(&self) -> Choices {
        self.choices.get()
    }

    /// Draws the switches that have an effect on one of the values.
    pub(super) fn draw(&self, values: &[&Decoded]) -> Html {
        let Choices { reveals, has_managed, is_raw } = self.choices();
        let label = if reveals { text::HIDE_SECRETS } else { text::SHOW_SECRETS };
        let reveal = self.setter(|it| &mut it.reveals);
        html! {
            <>
                if values.iter().any(|it| it.has_secrets()) {
                    { parts::button("reveal", label, move || reveal(!reveals)) }
                }
                if values.iter().any(|it| it.has_managed_fields()) {
                    { tick(text::MANAGED, has_managed, self.setter(|it| &mut it.has_managed)) }
                }
                if values.iter().any(|it| it.has_tree() || it.is_encrypted()) {
                    { tick(text::AS_STORED, is_raw, self.setter(|it| &mut it.is_raw)) }
                }
            </>
        }
    }

    fn setter(&self, field: fn(&mut Choices) -> &mut bool) -> impl Fn(bool) + use<> {
        let switches = self.clone();
        move |is_on| {
            let mut choices = switches.choices();
            *field(&mut choices) = is_on;
            switches.choices.set(choices);
            switches.update.force_update();
        }
    }
}
