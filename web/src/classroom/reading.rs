//! Tracks how far the visitor has read the lessons without tasks. This is stored separately from
//! the solved steps, which a teacher may collect.

use yew::prelude::*;

use crate::dom;
use crate::library::load::is_external;
use crate::state::classroom::OpenLesson;

/// The storage key for the names of the lessons that have been read, one per line.
const READ_LESSONS_KEY: &str = "coracle-read";

/// How far the visitor has read a lesson without tasks.
#[derive(PartialEq)]
pub(super) enum Reading {
    NotStarted,
    /// The ID of the step that was open last.
    At(String),
    Finished,
}

impl Reading {
    pub(super) fn stored(lesson: &str) -> Reading {
        match read_lessons().iter().any(|name| name == lesson) {
            true => Reading::Finished,
            false => dom::stored(&position_key(lesson)).map_or(Reading::NotStarted, Reading::At),
        }
    }
}

fn read_lessons() -> Vec<String> {
    dom::stored(READ_LESSONS_KEY).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn position_key(lesson: &str) -> String {
    format!("coracle-position {lesson}")
}

/// In a lesson without tasks, records each step that is opened. The last one finishes the lesson.
#[hook]
pub(super) fn use_reading_progress(open: &OpenLesson) {
    let open = open.clone();
    use_effect_with((open.name.clone(), open.step), move |_| record(&open));
}

fn record(open: &OpenLesson) {
    let OpenLesson { name, lesson, step, .. } = open;
    if lesson.steps.iter().any(|step| step.task.is_solvable()) {
        return;
    }
    dom::notify_parent(name, &open.step().id);
    if is_external(name) || Reading::stored(name) == Reading::Finished {
        return;
    }
    if step + 1 == lesson.steps.len() {
        dom::store(READ_LESSONS_KEY, &[read_lessons(), vec![name.clone()]].concat().join("\n"));
    } else if *step > 0 {
        // Links to a lesson open its first step, which must not reset the position.
        dom::store(&position_key(name), &open.step().id);
    }
}
