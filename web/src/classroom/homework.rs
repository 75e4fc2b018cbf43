//! Stores a student's answers for the homework page (`web/class`), which opens each task with
//! `?homework=LINK` in its address, and says on a task's page whether they are stored.
//!
//! The student is the one who has entered a name in this browser, so students can share addresses.

use std::cell::Cell;

use coracle_lessons::homework::file::{Evidence, Work};
use coracle_lessons::homework::link::{Homework, Student};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::ClassroomControl;
use crate::control::use_slice;
use crate::dom;
use crate::state::State;
use crate::state::classroom::Open;
use crate::words::homework as words;

/// The page for homework and for "You are the node".
pub(super) const PAGE: &str = "class.html";
const PARAMETER: &str = "homework";
const KEY_PREFIX: &str = "coracle-homework ";
/// Web servers refuse long addresses.
const LINK_BYTES_MAX: usize = 4_000;

/// The homework that has opened this page.
#[derive(Clone)]
enum Origin {
    None,
    /// The address is damaged, or has the number of a student of another browser.
    Unknown,
    Unnamed(Homework),
    Named {
        homework: Homework,
        name: String,
    },
}

thread_local! {
    /// It is read once, so that the work goes to the name that the page shows, also if another tab
    /// changes the name.
    static ORIGIN: Origin = Origin::read();
    /// The stage that was stored last.
    static STAGE: Cell<Option<Stage>> = const { Cell::new(None) };
}

impl Origin {
    fn read() -> Origin {
        let Some(value) = dom::address::parameter(PARAMETER) else { return Origin::None };
        let link = match value.parse() {
            Ok(number) => dom::stored(&key(Student(number), "")).unwrap_or_default(),
            Err(_) => value,
        };
        let Ok(homework) = Homework::read(&link) else { return Origin::Unknown };
        match stored_name(&homework) {
            Some(name) => Origin::Named { homework, name },
            None => Origin::Unnamed(homework),
        }
    }

    fn get() -> Origin {
        ORIGIN.with(Origin::clone)
    }
}

/// Without a `place`, the key has the link of the homework.
fn key(student: Student, place: &str) -> String {
    format!("{KEY_PREFIX}{} {place}", student.0)
}

/// The key under which the browser stores the name that was entered for this homework.
pub fn name_key(homework: &Homework) -> String {
    format!("coracle-student {}", homework.seed)
}

fn stored_name(homework: &Homework) -> Option<String> {
    dom::stored(&name_key(homework)).filter(|name| !name.is_empty())
}

/// Notes that a student has begun the homework. Returns whether the browser permits that.
pub fn enrol(student: Student, homework: &Homework) -> bool {
    dom::store(&key(student, ""), &homework.write())
}

/// A homework with this task that was begun in this browser, and still lacks its solution.
fn begun_with(place: &str) -> Option<Homework> {
    let names = dom::stored_names().into_iter();
    let links = names.filter(|name| name.starts_with(KEY_PREFIX) && name.ends_with(' '));
    let mut begun = links.filter_map(|name| Homework::read(&dom::stored(&name)?).ok());
    begun.find(|homework| {
        let is_open = |name: String| !has_solved(homework.student(&name), place);
        homework.tasks.iter().any(|it| it == place) && stored_name(homework).is_some_and(is_open)
    })
}

/// The address of the laboratory for this homework, up to its `#`. In place of a long link, it has
/// the student's number, as all addresses of 0.4.0 do. Only this browser knows that number.
pub fn laboratory(homework: &Homework, student: Student) -> String {
    let link = String::from(js_sys::encode_uri_component(&homework.write()));
    let value = if link.len() <= LINK_BYTES_MAX { link } else { student.0.to_string() };
    format!("./?{PARAMETER}={value}")
}

/// The place under which the editor stores this student's code.
pub fn code_place(student: Student, place: &str) -> String {
    format!("{} {place}", student.0)
}

pub fn stored_work(student: Student, place: &str) -> Option<Work> {
    serde_json::from_str(&dom::stored(&key(student, place))?).ok()
}

/// Returns whether it was stored.
pub fn store_work(student: Student, place: &str, work: &Work) -> bool {
    serde_json::to_string(work).is_ok_and(|text| dom::store(&key(student, place), &text))
}

/// Code that has passed in another release must be tested again.
pub(super) fn has_solved(student: Student, place: &str) -> bool {
    let is_current = |work: &Work| work.code().is_none() || work.release == dom::release();
    stored_work(student, place).is_some_and(|work| work.solved && is_current(&work))
}

/// The student for whom this page records.
pub(super) fn student() -> Option<Student> {
    match Origin::get() {
        Origin::Named { homework, name } => Some(homework.student(&name)),
        Origin::None | Origin::Unknown | Origin::Unnamed(_) => None,
    }
}

fn list_of(homework: &Homework) -> String {
    format!("{PAGE}#{}", homework.write())
}

/// The address of the homework that has opened this page.
pub(crate) fn address() -> Option<String> {
    match Origin::get() {
        Origin::Named { homework, .. } | Origin::Unnamed(homework) => Some(list_of(&homework)),
        Origin::None | Origin::Unknown => None,
    }
}

/// Says for whom the work on the open task is recorded, or how to have it recorded.
#[component]
pub(crate) fn Recording() -> Html {
    let place = use_slice((), |state, ()| {
        state.classroom.lesson().filter(|open| open.task().counts()).map(Open::place)
    });
    let Some(place) = place else { return html! {} };
    let warning = |sentence: String, homework: &Homework, advice: &str| {
        html! { <>{ sentence }{ " " }<a href={list_of(homework)}>{ advice }</a></> }
    };
    let mut is_recorded = false;
    let text = match (Origin::get(), begun_with(&place)) {
        (Origin::Named { homework, name }, _) if homework.tasks.contains(&place) => {
            is_recorded = true;
            words::recorded(&homework, &name).into()
        }
        (Origin::Unnamed(homework), _) => {
            warning(words::not_recorded(&homework), &homework, words::ENTER_NAME)
        }
        (_, Some(begun)) => warning(words::not_recorded(&begun), &begun, words::FROM_LIST),
        (Origin::Named { homework, .. }, None) => words::no_task_of(&homework).into(),
        (Origin::Unknown, None) => words::UNKNOWN_ADDRESS.into(),
        (Origin::None, None) => return html! {},
    };
    let tone = if is_recorded { "is-good" } else { "is-warning" };
    html! {
        <div class={classes!("banner", tone)} role="status" data-testid="recording">
            <p>{ text }</p>
        </div>
    }
}

/// What is handed in for a step, whose run is in `link`.
pub(super) fn answer(open: &Open, link: &str) -> Option<Evidence> {
    if open.task().challenge.is_some() {
        let moves = open.direction.moves.iter().take(open.direction.played);
        return Some(Evidence::Moves(moves.cloned().collect()));
    }
    Some(Evidence::Run(link[link.find('#')?..].split('&').next()?.to_owned()))
}

/// How far an attempt has come. It is stored again whenever this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stage {
    attempt: u32,
    actions: usize,
    has_moves: bool,
    moves: usize,
    open_goals: usize,
    choice: Option<usize>,
}

impl Stage {
    /// `None` unless the student is working on a step with goals.
    fn of(state: &State) -> Option<Stage> {
        let open = state.classroom.lesson().filter(|it| it.has_goals() && !it.is_done())?;
        let moves = open.direction.played;
        state.is_step_prepared().then(|| Stage {
            attempt: state.classroom.attempt,
            actions: state.actions,
            has_moves: if open.task().challenge.is_some() { moves > 0 } else { state.has_acted() },
            moves,
            open_goals: open.progress.open(open.task()).len(),
            choice: open.choice,
        })
    }
}

impl ClassroomControl {
    /// Is called when a step ends, with the answer if the attempt counts. The prediction is final
    /// from then on, because the page shows the right one.
    pub(super) fn note_homework(&self, open: &Open, answer: Option<Evidence>) {
        self.change_work(open, |work| {
            work.predict(open.choice, true);
            if let Some(answer) = answer {
                work.solve(answer, dom::release());
            }
        });
    }

    /// Stores an unfinished attempt after each action, because the engine cannot be asked for the
    /// run when the student leaves the page. It is called before each repaint.
    pub(super) fn note_attempt(&self) {
        let is_recorded = ORIGIN.with(|origin| matches!(origin, Origin::Named { .. }));
        let stage = is_recorded.then(|| Stage::of(&self.store.read())).flatten();
        let Some(stage) = stage.filter(|it| Some(*it) != STAGE.get()) else { return };
        STAGE.set(Some(stage));
        let Some(open) = self.store.read().classroom.lesson().cloned() else { return };
        if open.choice.is_some() {
            self.change_work(&open, |work| work.predict(open.choice, false));
        }
        if !stage.has_moves {
            return;
        }
        let control = self.clone();
        spawn_local(async move {
            let Ok(link) = control.engine.link(None).await else { return };
            // Moves that follow a shown solution or a link are not the student's own.
            let is_own = control.store.get(|state| {
                state.classroom.attempt == stage.attempt
                    && state.classroom.lesson().is_some_and(Open::earns_credit)
            });
            let Some(answer) = answer(&open, &link).filter(|_| is_own) else { return };
            control.change_work(&open, |work| work.attempt(answer, dom::release()));
        });
    }

    fn change_work(&self, open: &Open, change: impl FnOnce(&mut Work)) {
        let Some(student) = student() else { return };
        let place = open.place();
        let first = Work { is_prediction_open: true, ..Work::default() };
        let mut work = stored_work(student, &place).unwrap_or(first);
        change(&mut work);
        if !store_work(student, &place, &work) {
            self.store.notice(words::NOT_STORED);
        }
    }
}
