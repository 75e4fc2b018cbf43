//! The cards of the course: a lesson with the visitor's progress, or another link.

use coracle_lessons::lesson::Entry;
use yew::prelude::*;

use crate::classroom::reading::Reading;
use crate::components::progress::{self, StepProgress};
use crate::icon::icon;
use crate::library::load;
use crate::library::record::SolvedStep;
use crate::strings::course::{self as strings, LinkCard};

/// A lesson, and the visitor's progress in it.
pub(super) struct LessonProgress<'a> {
    pub(super) entry: &'a Entry,
    /// For each step that counts towards progress, whether it is solved.
    solved: Vec<bool>,
    reading: Reading,
}

impl<'a> LessonProgress<'a> {
    pub(super) fn new(entry: &'a Entry, done: &[SolvedStep]) -> LessonProgress<'a> {
        let is_solved = |(step, _): &(String, String)| {
            done.iter().any(|solved| solved.lesson_and_step() == (&entry.id, step))
        };
        let reading =
            if entry.steps.is_empty() { Reading::stored(&entry.id) } else { Reading::NotStarted };
        LessonProgress { entry, solved: entry.steps.iter().map(is_solved).collect(), reading }
    }

    /// Whether some of the lesson's steps are solved or read, but not all.
    pub(super) fn is_started(&self) -> bool {
        matches!(self.reading, Reading::At(_))
            || self.solved.contains(&true) && self.solved.contains(&false)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.reading == Reading::Finished
            || self.solved.contains(&true) && !self.solved.contains(&false)
    }

    /// The link to the lesson, or to the step at which the visitor continues it.
    pub(super) fn link(&self) -> String {
        if let Reading::At(step) = &self.reading {
            return load::link(&self.entry.id, step);
        }
        let next =
            self.solved.iter().position(|is_solved| !is_solved).filter(|_| self.is_started());
        load::link(&self.entry.id, next.map_or("", |step| &self.entry.steps[step].0))
    }

    pub(super) fn card(&self, is_current: bool) -> Html {
        let entry = self.entry;
        let count = self.solved.iter().filter(|is_solved| **is_solved).count();
        let part = |is_solved: &bool| html! { <span class={is_solved.then_some("is-reached")} /> };
        html! {
            <li class={classes!("card", is_current.then_some("is-current"))}>
                <a href={self.link()} data-testid="lesson-link">{ &entry.title }</a>
                <p>{ render_inline_code(&entry.about) }</p>
                <p class="course-facts">
                    <span>{ strings::minutes(entry.minutes) }{ " " }</span>
                    if self.is_finished() {
                        <b>{ strings::DONE }</b>{ progress::step_marker(StepProgress::Reached) }
                    } else if !self.solved.is_empty() {
                        { strings::steps(count, self.solved.len()) }
                        <span class="progress-bar">{ for self.solved.iter().map(part) }</span>
                    }
                </p>
            </li>
        }
    }
}

pub(super) fn link_card(link: &LinkCard) -> Html {
    html! {
        <li class="card">
            <a href={link.address}>{ for link.icon.map(icon) }{ link.title }</a>
            <p>{ link.description }</p>
            if !link.note.is_empty() { <p class="course-facts"><span>{ link.note }</span></p> }
        </li>
    }
}

/// Renders text in which backticks enclose code.
pub(crate) fn render_inline_code(text: &str) -> Html {
    let piece = |(number, piece): (usize, &str)| match number % 2 {
        0 => html! { { piece } },
        _ => html! { <code>{ piece }</code> },
    };
    text.split('`').enumerate().map(piece).collect()
}
