//! Answers of the engine to queries, updated while a component shows them.

use std::cell::Cell;
use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::{Controller, use_controller};

/// The real milliseconds between two rounds of looks.
const PAUSE_MS: u32 = 200;

/// Queries with their answers, which are all from the same moment.
pub(crate) type Answers = Rc<Vec<(Look, Result<Seen, String>)>>;

/// Sends queries to the engine; with `is_live`, again after each change of the cluster. The result
/// is empty until the first answers arrive.
#[hook]
pub(crate) fn use_looks(looks: Vec<Look>, is_live: bool) -> Answers {
    let control = use_controller();
    let answers = use_state_eq(Answers::default);
    let setter = answers.setter();
    use_effect_with((looks, is_live), move |(looks, is_live)| {
        let is_wanted = Rc::new(Cell::new(true));
        let asking = Asking { control, looks: looks.clone(), is_wanted: is_wanted.clone(), setter };
        spawn_local(asking.run(*is_live));
        move || is_wanted.set(false)
    });
    (*answers).clone()
}

struct Asking {
    control: Controller,
    looks: Vec<Look>,
    is_wanted: Rc<Cell<bool>>,
    setter: UseStateSetter<Answers>,
}

impl Asking {
    async fn run(self, is_live: bool) {
        let mut asked = None;
        while self.is_wanted.get() {
            let present = self.control.store.read().view.lab.clone();
            if asked.as_ref() != Some(&present) {
                asked = Some(present);
                let seen = self.control.engine.looks(&self.looks).await;
                if !self.is_wanted.get() {
                    return;
                }
                self.setter.set(Rc::new(self.looks.iter().cloned().zip(seen).collect()));
            }
            if !is_live {
                return;
            }
            self.control.store.rest(PAUSE_MS).await;
        }
    }
}
