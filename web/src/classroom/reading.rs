//! Tracks which lessons without tasks the visitor has read to the end. They are stored separately
//! from the solved steps, which a teacher may collect.

use yew::prelude::*;

use crate::dom;
use crate::library::load::is_external;
use crate::state::classroom::OpenLesson;

/// The storage key for the names of the lessons that have been read, one per line.
const READ_LESSONS_KEY: &str = "coracle-read";

pub(super) fn read_lessons() -> Vec<String> {
    dom::stored(READ_LESSONS_KEY).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Marks a built-in lesson without tasks as read once its last step is open.
#[hook]
pub(super) fn use_mark_as_read(open: &OpenLesson) {
    let steps = &open.lesson.steps;
    let is_read = open.step + 1 == steps.len() && !steps.iter().any(|step| step.task.is_solvable());
    use_effect_with((open.name.clone(), is_read), |(name, is_read)| {
        let mut names = read_lessons();
        if *is_read && !is_external(name) && !names.contains(name) {
            names.push(name.clone());
            dom::store(READ_LESSONS_KEY, &names.join("\n"));
        }
    });
}
