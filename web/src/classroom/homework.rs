//! Stores a student's answers for the homework page (`web/class`), which opens each task with
//! `?homework=LINK` in its URL. A banner on the task's page says whether the answers are being
//! stored.
//!
//! The student is identified by the name entered in this browser, so students can share URLs.

use std::cell::Cell;

use coracle_lessons::homework::file::{StudentAnswer, TaskWork};
use coracle_lessons::homework::link::{Homework, StudentId};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::ClassroomControl;
use crate::control::use_slice;
use crate::dom;
use crate::library::record::SolvedStep;
use crate::state::State;
use crate::state::classroom::{ClassroomMsg, OpenLesson};
use crate::strings::homework as strings;

/// The HTML page that hosts homework and the classroom game "You are the node".
pub(super) const CLASS_PAGE: &str = "class.html";
const URL_PARAMETER: &str = "homework";
const KEY_PREFIX: &str = "coracle-homework ";
/// The maximum length of a homework link in a URL. Web servers reject long URLs.
const LINK_BYTES_MAX: usize = 4_000;

/// The homework from which this page was opened, if any.
#[derive(Clone)]
enum HomeworkOrigin {
    None,
    /// The URL is malformed, or contains the number of a student from another browser.
    Unknown,
    NoStudent(Homework),
    WithStudent {
        homework: Homework,
        name: String,
    },
}

thread_local! {
    /// Read only once, so that work is stored under the name that this tab shows, even if another
    /// tab changes the name.
    static ORIGIN: HomeworkOrigin = HomeworkOrigin::read();
    /// The attempt's progress when it was last stored.
    static STORED_PROGRESS: Cell<Option<AttemptProgress>> = const { Cell::new(None) };
}

impl HomeworkOrigin {
    fn read() -> HomeworkOrigin {
        let Some(value) = dom::url::parameter(URL_PARAMETER) else { return HomeworkOrigin::None };
        let link = match value.parse() {
            Ok(number) => dom::stored(&storage_key(StudentId(number), "")).unwrap_or_default(),
            Err(_) => value,
        };
        let Ok(homework) = Homework::from_link(&link) else { return HomeworkOrigin::Unknown };
        match stored_name(&homework) {
            Some(name) => HomeworkOrigin::WithStudent { homework, name },
            None => HomeworkOrigin::NoStudent(homework),
        }
    }

    fn get() -> HomeworkOrigin {
        ORIGIN.with(HomeworkOrigin::clone)
    }
}

/// The storage key for a student's work on a step. With an empty `step_key`, the key under which
/// the homework's link is stored.
fn storage_key(student: StudentId, step_key: &str) -> String {
    format!("{KEY_PREFIX}{} {step_key}", student.0)
}

/// The key under which the browser stores the name that was entered for this homework.
pub fn name_key(homework: &Homework) -> String {
    format!("coracle-student {}", homework.seed)
}

fn stored_name(homework: &Homework) -> Option<String> {
    dom::stored(&name_key(homework)).filter(|name| !name.is_empty())
}

/// Records that a student has started the homework. Returns whether the browser stored it.
pub fn enrol(student: StudentId, homework: &Homework) -> bool {
    dom::store(&storage_key(student, ""), &homework.to_fragment())
}

/// Finds a homework that was started in this browser and in which this task is still unsolved.
fn started_homework(step_key: &str) -> Option<Homework> {
    let names = dom::stored_keys().into_iter();
    let links = names.filter(|name| name.starts_with(KEY_PREFIX) && name.ends_with(' '));
    let mut started = links.filter_map(|name| Homework::from_link(&dom::stored(&name)?).ok());
    started.find(|homework| {
        let is_open = |name: String| !has_solved(homework.student_id(&name), step_key);
        homework.tasks.iter().any(|it| it == step_key) && stored_name(homework).is_some_and(is_open)
    })
}

/// The laboratory's URL for this homework, without a fragment. If the homework's link is too long,
/// the URL contains the student's number instead, as all URLs of release 0.4.0 do. Only this
/// browser can resolve that number.
pub fn laboratory_url(homework: &Homework, student: StudentId) -> String {
    let link = String::from(js_sys::encode_uri_component(&homework.to_fragment()));
    let value = if link.len() <= LINK_BYTES_MAX { link } else { student.0.to_string() };
    format!("./?{URL_PARAMETER}={value}")
}

/// The key under which the editor stores this student's code for a step.
pub fn code_key(student: StudentId, step_key: &str) -> String {
    format!("{} {step_key}", student.0)
}

pub fn stored_work(student: StudentId, step_key: &str) -> Option<TaskWork> {
    serde_json::from_str(&dom::stored(&storage_key(student, step_key))?).ok()
}

/// Stores a student's work on a step. Returns whether it was stored.
pub fn store_work(student: StudentId, step_key: &str, work: &TaskWork) -> bool {
    serde_json::to_string(work).is_ok_and(|text| dom::store(&storage_key(student, step_key), &text))
}

/// Whether the student has solved this step. Code that passed in another release must be tested
/// again.
fn has_solved(student: StudentId, step_key: &str) -> bool {
    let is_current = |work: &TaskWork| work.code().is_none() || work.release == dom::release_hash();
    stored_work(student, step_key).is_some_and(|work| work.solved && is_current(&work))
}

/// The steps that the student whose work is being recorded has solved.
pub(super) fn solved_steps() -> Option<Vec<SolvedStep>> {
    let student = student()?;
    let (prefix, keys) = (storage_key(student, ""), dom::stored_keys());
    let step_keys = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
    let solved = step_keys.filter(|step_key| has_solved(student, step_key));
    Some(solved.map(|step_key| SolvedStep::new(step_key, "")).collect())
}

/// The student whose work is being recorded, if any.
pub(super) fn student() -> Option<StudentId> {
    match HomeworkOrigin::get() {
        HomeworkOrigin::WithStudent { homework, name } => Some(homework.student_id(&name)),
        HomeworkOrigin::None | HomeworkOrigin::Unknown | HomeworkOrigin::NoStudent(_) => None,
    }
}

fn task_list_url(homework: &Homework) -> String {
    format!("{CLASS_PAGE}#{}", homework.to_fragment())
}

/// The URL of the homework from which this page was opened.
pub(crate) fn homework_url() -> Option<String> {
    match HomeworkOrigin::get() {
        HomeworkOrigin::WithStudent { homework, .. } | HomeworkOrigin::NoStudent(homework) => {
            Some(task_list_url(&homework))
        }
        HomeworkOrigin::None | HomeworkOrigin::Unknown => None,
    }
}

/// A banner that says for whom the work on the open task is recorded, or how to have it recorded.
#[component]
pub(crate) fn RecordingBanner() -> Html {
    let step_key = use_slice((), |state, ()| {
        state.classroom.lesson().filter(|open| open.task().is_solvable()).map(OpenLesson::step_key)
    });
    let Some(step_key) = step_key else { return html! {} };
    let warning = |sentence: String, homework: &Homework, advice: &str| {
        html! { <>{ sentence }{ " " }<a href={task_list_url(homework)}>{ advice }</a></> }
    };
    let mut is_recorded = false;
    let text = match (HomeworkOrigin::get(), started_homework(&step_key)) {
        (HomeworkOrigin::WithStudent { homework, name }, _)
            if homework.tasks.contains(&step_key) =>
        {
            is_recorded = true;
            strings::recorded_notice(&homework, &name).into()
        }
        (HomeworkOrigin::NoStudent(homework), _) => {
            warning(strings::not_recorded_notice(&homework), &homework, strings::ENTER_NAME)
        }
        (_, Some(started)) => {
            warning(strings::not_recorded_notice(&started), &started, strings::OPEN_FROM_LIST)
        }
        (HomeworkOrigin::WithStudent { homework, .. }, None) => {
            strings::not_in_homework(&homework).into()
        }
        (HomeworkOrigin::Unknown, None) => strings::UNKNOWN_ADDRESS.into(),
        (HomeworkOrigin::None, None) => return html! {},
    };
    let tone = if is_recorded { "is-good" } else { "is-warning" };
    html! {
        <div class={classes!("banner", tone)} role="status" data-testid="recording">
            <p>{ text }</p>
        </div>
    }
}

/// The answer to submit for a step: the learner's moves in a challenge, or otherwise the recorded
/// run in `link`.
pub(super) fn submission(open: &OpenLesson, link: &str) -> Option<StudentAnswer> {
    if open.task().challenge.is_some() {
        let moves = open.script_state.moves.iter().take(open.script_state.played_moves);
        return Some(StudentAnswer::Moves(moves.cloned().collect()));
    }
    Some(StudentAnswer::Run(link[link.find('#')?..].split('&').next()?.to_owned()))
}

/// The progress of an attempt. The attempt is stored again whenever this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct AttemptProgress {
    attempt: u32,
    actions: usize,
    has_moves: bool,
    moves: usize,
    open_goals: usize,
    choice: Option<usize>,
    earns_credit: bool,
}

impl AttemptProgress {
    /// `None` unless the student is working on a step with goals.
    fn from_state(state: &State) -> Option<AttemptProgress> {
        let open = state.classroom.lesson().filter(|it| it.has_goals() && !it.is_done())?;
        let moves = open.script_state.played_moves;
        state.is_step_prepared().then(|| AttemptProgress {
            attempt: state.classroom.attempt,
            actions: state.action_count,
            has_moves: if open.task().challenge.is_some() { moves > 0 } else { state.has_acted() },
            moves,
            open_goals: open.progress.open_goals(open.task()).len(),
            choice: open.choice,
            earns_credit: open.earns_credit(),
        })
    }
}

impl ClassroomControl {
    /// Records the end of a step, with the answer if the attempt counts. The prediction is final
    /// from then on, because the correct one is now shown.
    pub(super) fn record_homework(&self, open: &OpenLesson, submission: Option<StudentAnswer>) {
        self.update_work(open, |work| {
            work.record_prediction(open.choice, true);
            match submission {
                Some(submission) => work.record_solution(submission, dom::release_hash()),
                None if !open.earns_credit() => work.record_aid(),
                None => {}
            }
        });
    }

    /// Stores an unfinished attempt after each action, because the run cannot be requested from the
    /// engine while the page unloads. Called before each repaint.
    pub(super) fn record_attempt(&self) {
        let is_recorded =
            ORIGIN.with(|origin| matches!(origin, HomeworkOrigin::WithStudent { .. }));
        let progress =
            is_recorded.then(|| AttemptProgress::from_state(&self.store.read())).flatten();
        let Some(progress) = progress.filter(|it| Some(*it) != STORED_PROGRESS.get()) else {
            return;
        };
        STORED_PROGRESS.set(Some(progress));
        let Some(open) = self.store.read().classroom.lesson().cloned() else { return };
        if open.choice.is_some() {
            self.update_work(&open, |work| work.record_prediction(open.choice, false));
        }
        if !progress.earns_credit {
            return self.update_work(&open, TaskWork::record_aid);
        }
        if !progress.has_moves {
            return;
        }
        let control = self.clone();
        spawn_local(async move {
            let Ok(link) = control.engine.link(None).await else { return };
            // Moves made after viewing the solution or opening a linked run are not the student's
            // own work.
            let is_own = control.store.get(|state| {
                state.classroom.attempt == progress.attempt
                    && state.classroom.lesson().is_some_and(OpenLesson::earns_credit)
            });
            let Some(answer) = submission(&open, &link).filter(|_| is_own) else { return };
            control.update_work(&open, |work| work.record_attempt(answer, dom::release_hash()));
        });
    }

    pub(super) fn update_work(&self, open: &OpenLesson, change: impl FnOnce(&mut TaskWork)) {
        let Some(student) = student() else { return };
        let step_key = open.step_key();
        let mut work = stored_work(student, &step_key).unwrap_or_else(TaskWork::unstarted);
        change(&mut work);
        if !store_work(student, &step_key, &work) {
            self.store.show_notice(strings::NOT_STORED);
        }
        self.store.dispatch(ClassroomMsg::HomeworkSteps(solved_steps()));
    }
}
