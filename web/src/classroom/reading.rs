//! The lessons without tasks that the visitor has read to their end. They are separate from the
//! record of solved steps, which a teacher can ask for.

use yew::prelude::*;

use crate::dom;
use crate::library::load::is_foreign;
use crate::state::classroom::Open;

/// The names of the lessons, one in each line.
const READ: &str = "coracle-read";

pub(super) fn finished() -> Vec<String> {
    dom::stored(READ).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Notes a lesson of the course that has no tasks when its last step is open.
#[hook]
pub(super) fn use_note_of_end(open: &Open) {
    let steps = &open.lesson.steps;
    let is_read = open.step + 1 == steps.len() && !steps.iter().any(|step| step.task.counts());
    use_effect_with((open.name.clone(), is_read), |(name, is_read)| {
        let mut names = finished();
        if *is_read && !is_foreign(name) && !names.contains(name) {
            names.push(name.clone());
            dom::store(READ, &names.join("\n"));
        }
    });
}
