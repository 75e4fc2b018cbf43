//! The course: one lesson to start with, four tracks of cards, and the ways for teachers.
//!
//! | module | holds |
//! |---|---|
//! | [`cards`] | the card of a lesson with its progress, and that of a link |
//! | [`drawings`] | the small pictures of the tracks and of the story |
//! | [`teach`] | the view for teachers |

pub(super) mod cards;
mod drawings;
pub(super) mod teach;

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use self::cards::Standing;
use super::actions::{HEADING, use_classroom};
use super::reading;
use super::report::{self, OpenedReport};
use crate::components::progress::{self, Progress};
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::link;
use crate::words::classroom;
use crate::words::course::{self as words, Track};

/// The name of the lesson to start with.
const START: &str = "raft";

#[component]
pub(super) fn Course() -> Html {
    let (course, done) =
        use_slice((), |state, ()| (state.classroom.course.clone(), state.classroom.done.clone()));
    let read = reading::finished();
    let all: Vec<Standing> =
        course.iter().map(|entry| Standing::new(entry, &done, &read)).collect();
    let current = all.iter().find(|lesson| lesson.is_begun());
    let finished = all.iter().filter(|lesson| lesson.is_finished()).count();
    let track = |name: &str| {
        let is_in = |it: &&Standing| it.entry.part == name && it.entry.id != START;
        track(name, &all.iter().filter(is_in).collect::<Vec<_>>(), current)
    };
    html! {
        <div class="course-page">
            <div class="hero">
                <div>
                    <h2 id={HEADING} tabindex="-1">{ words::TITLE }</h2>
                    <p class="lead">{ words::ABOUT }</p>
                    <p class="hero-progress">
                        if finished > 0 || !done.is_empty() {
                            { words::finished(finished, all.len()) }
                        }
                        if let Some(lesson) = current {
                            <a href={lesson.link()} data-testid="continue">
                                { words::continue_with(&lesson.entry.title) }{ icon(Icon::Forward) }
                            </a>
                        }
                    </p>
                </div>
                { for all.iter().find(|lesson| lesson.entry.id == START).map(start) }
            </div>
            { for parts(&course).into_iter().map(track) }
            { teach::invitation() }
            <Files />
        </div>
    }
}

fn start(lesson: &Standing) -> Html {
    let entry = lesson.entry;
    html! {
        <div class="card start">
            <div>
                <p class="label">{ words::START }</p>
                <h3>{ &entry.title }</h3>
                <p>{ &entry.about }</p>
                <p class="actions">
                    <a class="button primary" href={link(&entry.id, "")} data-testid="lesson-link">
                        { icon(Icon::Play) }{ words::PLAY }
                    </a>
                    <span class="faint">{ words::minutes(entry.minutes) }</span>
                    if lesson.is_finished() {
                        <span class="course-facts">
                            <b>{ words::DONE }</b>{ progress::mark(Progress::Reached) }
                        </span>
                    }
                </p>
            </div>
            { drawings::story() }
        </div>
    }
}

/// The lessons of one part. A part that is none of the tracks has only its name.
fn track(name: &str, lessons: &[&Standing], current: Option<&Standing>) -> Html {
    if lessons.is_empty() {
        return html! {};
    }
    let known = Track::ALL.into_iter().find(|track| track.name() == name);
    let minutes = lessons.iter().map(|lesson| lesson.entry.minutes).sum();
    let finished = lessons.iter().filter(|lesson| lesson.is_finished()).count();
    let card = |lesson: &&Standing| {
        lesson.card(current.is_some_and(|current| current.entry.id == lesson.entry.id))
    };
    html! {
        <section class="course-track">
            <div>
                { for known.map(drawings::track) }
                <h3>{ if name.is_empty() { words::OTHERS } else { name } }</h3>
                if let Some(track) = known { <p>{ track.about() }</p> }
                <p class="faint">{ words::totals(lessons.len(), minutes, finished) }</p>
            </div>
            <ol class="course">
                { for lessons.iter().map(card) }
                if known == Some(Track::Further) { { for words::PRACTICE.iter().map(cards::link) } }
            </ol>
        </section>
    }
}

/// The names of the parts in their order. Other names than those of the tracks follow these.
fn parts(course: &[Entry]) -> Vec<&str> {
    let mut names = Track::ALL.map(Track::name).to_vec();
    for entry in course {
        if !names.contains(&entry.part.as_str()) {
            names.push(&entry.part);
        }
    }
    names
}

/// The lessons in the order in which the course lists them.
pub fn in_order(course: &[Entry]) -> Vec<&Entry> {
    let parts = parts(course);
    let mut lessons: Vec<&Entry> = course.iter().collect();
    lessons.sort_by_key(|it| (it.id != START, parts.iter().position(|part| *part == it.part)));
    lessons
}

/// Opens a lesson from a file, and exports and imports progress.
#[component]
fn Files() -> Html {
    let control = use_classroom();
    let has_progress = use_slice((), |state, ()| !state.classroom.done.is_empty());
    let progress = report::buttons(&control, has_progress);
    let open = Callback::from(move |event: Event| {
        let control = control.clone();
        spawn_local(async move {
            match dom::chosen_file(event).await {
                Some(text) => control.open_file(text),
                None => control.store.notice(classroom::UNREADABLE),
            }
        });
    });
    html! {
        <section class="course-files" aria-label={words::FILES}>
            <p>{ words::ABOUT_FILES }</p>
            <p class="actions">
                <label class="button">
                    { classroom::OPEN_FILE }
                    <input class="hidden" type="file" accept=".md,text/markdown" onchange={open}
                        data-testid="lesson-file" />
                </label>
                { progress }
            </p>
            <OpenedReport />
        </section>
    }
}
