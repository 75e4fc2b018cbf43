//! The cards of the course: a lesson with the visitor's progress, or another link.

use coracle_lessons::lesson::Entry;
use yew::prelude::*;

use crate::components::progress::{self, Progress};
use crate::icon::icon;
use crate::library::load;
use crate::library::record::Solved;
use crate::words::course::{self as words, Link};

/// A lesson, and how far the visitor has come in it.
pub(super) struct Standing<'a> {
    pub(super) entry: &'a Entry,
    /// For each step that counts, whether it is solved.
    solved: Vec<bool>,
    /// Whether it has no tasks, and the visitor has reached its end.
    is_read: bool,
}

impl<'a> Standing<'a> {
    pub(super) fn new(entry: &'a Entry, done: &[Solved], read: &[String]) -> Standing<'a> {
        let is_solved = |(step, _): &(String, String)| {
            done.iter().any(|solved| solved.lesson_and_step() == (&entry.id, step))
        };
        let is_read = entry.steps.is_empty() && read.contains(&entry.id);
        Standing { entry, solved: entry.steps.iter().map(is_solved).collect(), is_read }
    }

    /// Whether some of its steps are solved, but not all.
    pub(super) fn is_begun(&self) -> bool {
        self.solved.contains(&true) && self.solved.contains(&false)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_read || self.solved.contains(&true) && !self.solved.contains(&false)
    }

    /// A lesson that is begun continues with its first step that is not solved.
    pub(super) fn link(&self) -> String {
        let next = self.solved.iter().position(|is_solved| !is_solved).filter(|_| self.is_begun());
        load::link(&self.entry.id, next.map_or("", |step| &self.entry.steps[step].0))
    }

    pub(super) fn card(&self, is_current: bool) -> Html {
        let entry = self.entry;
        let count = self.solved.iter().filter(|is_solved| **is_solved).count();
        let part = |is_solved: &bool| html! { <span class={is_solved.then_some("is-reached")} /> };
        html! {
            <li class={classes!("card", is_current.then_some("is-current"))}>
                <a href={self.link()} data-testid="lesson-link">{ &entry.title }</a>
                <p>{ with_code(&entry.about) }</p>
                <p class="course-facts">
                    <span>{ words::minutes(entry.minutes) }{ " " }</span>
                    if self.is_finished() {
                        <b>{ words::DONE }</b>{ progress::mark(Progress::Reached) }
                    } else if !self.solved.is_empty() {
                        { words::steps(count, self.solved.len()) }
                        <span class="progress-bar">{ for self.solved.iter().map(part) }</span>
                    }
                </p>
            </li>
        }
    }
}

pub(super) fn link(link: &Link) -> Html {
    html! {
        <li class="card">
            <a href={link.address}>{ for link.icon.map(icon) }{ link.title }</a>
            <p>{ link.about }</p>
            if !link.note.is_empty() { <p class="course-facts"><span>{ link.note }</span></p> }
        </li>
    }
}

/// A text in which backticks enclose code.
pub(crate) fn with_code(text: &str) -> Html {
    let piece = |(number, piece): (usize, &str)| match number % 2 {
        0 => html! { { piece } },
        _ => html! { <code>{ piece }</code> },
    };
    text.split('`').enumerate().map(piece).collect()
}
