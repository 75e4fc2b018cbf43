//! The course overview: a lesson to start with, four tracks of lesson cards, and the links for
//! teachers.
//!
//! | module | holds |
//! |---|---|
//! | [`cards`] | cards for lessons, with their progress, and for links |
//! | [`drawings`] | the small pictures of the tracks and of the story |
//! | [`teach`] | the view for teachers |

pub(super) mod cards;
mod drawings;
pub(super) mod teach;

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use self::cards::LessonProgress;
use super::actions::{HEADING_ID, use_classroom};
use super::report::{self, ProgressFilePanel};
use super::{lesson_file, load_errors};
use crate::components::progress::{self, StepProgress};
use crate::control::use_slice;
use crate::icon::{Icon, icon};
use crate::strings::classroom;
use crate::strings::course::{self as strings, Track};

/// The name of the lesson to start with.
const FIRST_LESSON: &str = "raft";

#[component]
pub(super) fn Course() -> Html {
    let (course, done) = use_slice((), |state, ()| {
        (state.classroom.course.clone(), state.classroom.solved_steps.clone())
    });
    let all: Vec<LessonProgress> =
        course.iter().map(|entry| LessonProgress::new(entry, &done)).collect();
    let current = all.iter().find(|lesson| lesson.is_started());
    let finished = all.iter().filter(|lesson| lesson.is_finished()).count();
    let track = |name: &str| {
        let is_in = |it: &&LessonProgress| it.entry.part == name && it.entry.id != FIRST_LESSON;
        track_section(name, &all.iter().filter(is_in).collect::<Vec<_>>(), current)
    };
    html! {
        <div class="course-page">
            <div class="hero">
                <div>
                    <h2 id={HEADING_ID} tabindex="-1">{ strings::TITLE }</h2>
                    <p class="lead">{ strings::ABOUT }</p>
                    <p class="hero-progress">
                        if finished > 0 || current.is_some() {
                            { strings::lessons_completed(finished, all.len()) }
                        }
                        if let Some(lesson) = current {
                            <a href={lesson.link()} data-testid="continue">
                                { strings::continue_with(&lesson.entry.title) }
                                { icon(Icon::Forward) }
                            </a>
                        }
                    </p>
                </div>
                { for all.iter().find(|lesson| lesson.entry.id == FIRST_LESSON)
                    .map(first_lesson_card) }
            </div>
            { for part_names(&course).into_iter().map(track) }
            { teach::teachers_section() }
            <FileControls />
        </div>
    }
}

fn first_lesson_card(lesson: &LessonProgress) -> Html {
    let entry = lesson.entry;
    html! {
        <div class="card start">
            <div>
                <p class="label">{ strings::START }</p>
                <h3>{ &entry.title }</h3>
                <p>{ &entry.about }</p>
                <p class="actions">
                    <a class="button primary" href={lesson.link()} data-testid="lesson-link">
                        { icon(Icon::Play) }
                        { if lesson.is_started() { strings::CONTINUE } else { strings::PLAY } }
                    </a>
                    <span class="faint">{ strings::minutes(entry.minutes) }</span>
                    if lesson.is_finished() {
                        <span class="course-facts">
                            <b>{ strings::DONE }</b>{ progress::step_marker(StepProgress::Reached) }
                        </span>
                    }
                </p>
            </div>
            { drawings::story_drawing() }
        </div>
    }
}

/// Renders the lessons of one part of the course. A part that is not a built-in track has only a
/// heading.
fn track_section(
    name: &str,
    lessons: &[&LessonProgress],
    current: Option<&LessonProgress>,
) -> Html {
    if lessons.is_empty() {
        return html! {};
    }
    let known = Track::ALL.into_iter().find(|track| track.name() == name);
    let minutes = lessons.iter().map(|lesson| lesson.entry.minutes).sum();
    let finished = lessons.iter().filter(|lesson| lesson.is_finished()).count();
    let card = |lesson: &&LessonProgress| {
        lesson.card(current.is_some_and(|current| current.entry.id == lesson.entry.id))
    };
    html! {
        <section class="course-track">
            <div>
                { for known.map(drawings::track_drawing) }
                <h3>{ if name.is_empty() { strings::OTHER_LESSONS } else { name } }</h3>
                if let Some(track) = known { <p>{ track.description() }</p> }
                <p class="faint">{ strings::track_summary(lessons.len(), minutes, finished) }</p>
            </div>
            <ol class="course">
                { for lessons.iter().map(card) }
                if known == Some(Track::GoFurther) {
                    { for strings::PRACTICE_CARDS.iter().map(cards::link_card) }
                }
            </ol>
        </section>
    }
}

/// The names of the course's parts: the built-in tracks first, then any others.
fn part_names(course: &[Entry]) -> Vec<&str> {
    let mut names = Track::ALL.map(Track::name).to_vec();
    for entry in course {
        if !names.contains(&entry.part.as_str()) {
            names.push(&entry.part);
        }
    }
    names
}

/// The lessons in the order in which the course lists them.
pub fn lessons_in_course_order(course: &[Entry]) -> Vec<&Entry> {
    let parts = part_names(course);
    let mut lessons: Vec<&Entry> = course.iter().collect();
    lessons
        .sort_by_key(|it| (it.id != FIRST_LESSON, parts.iter().position(|part| *part == it.part)));
    lessons
}

/// The buttons that open a lesson from a file, and that export and import progress.
#[component]
fn FileControls() -> Html {
    let control = use_classroom();
    let has_progress = use_slice((), |state, ()| !state.classroom.solved_steps.is_empty());
    let progress = report::buttons(&control, has_progress);
    let problems = use_state(Vec::new);
    let setter = problems.setter();
    let open = Callback::from(move |event: Event| {
        let (control, setter) = (control.clone(), setter.clone());
        spawn_local(async move {
            setter.set(lesson_file::open(&control, event).await.err().unwrap_or_default());
        });
    });
    let report = use_node_ref();
    use_effect_with((report.clone(), (*problems).clone()), |(report, _)| {
        report.cast::<web_sys::Element>().inspect(|report| report.scroll_into_view());
    });
    html! {
        <section class="course-files" aria-label={strings::FILES}>
            <p>{ strings::ABOUT_FILES }</p>
            <p class="actions">
                <label class="button">
                    { classroom::OPEN_FILE }
                    <input class="hidden" type="file" accept=".md,text/markdown" onchange={open}
                        data-testid="lesson-file" />
                </label>
                { progress }
            </p>
            if !problems.is_empty() {
                <div class="report" ref={report}>{ load_errors("h3", &problems) }</div>
            }
            <ProgressFilePanel />
        </section>
    }
}
