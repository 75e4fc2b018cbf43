//! Loads the tasks of the grading table, and checks its answers one at a time.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use coracle_lessons::homework::file::StudentAnswer;
use coracle_lessons::homework::replay::{ReplayOutcome, ReplayVerdict};
use coracle_lessons::homework::table::{AnswerCheck, Column, Outcomes, Table};
use coracle_lessons::homework::{sanitize_name, split_step_key};
use coracle_lessons::lesson::Task;
use coracle_web::class;
use yew::prelude::*;

use crate::jobs;

/// The tasks that make up the table's columns, each as `LESSON/STEP`.
#[derive(Clone, PartialEq)]
pub(crate) enum TaskList {
    FromLink(Vec<String>),
    /// Tasks named in submitted files. These names are untrusted, so only this site's lessons are
    /// loaded for them.
    FromFiles(BTreeSet<String>),
}

/// The maximum number of columns for unknown tasks. Submitted files could name any number of them.
const UNKNOWN_TASKS_MAX: usize = 50;

async fn load_columns(step_keys: &TaskList) -> Vec<Column> {
    let mut unknown = BTreeSet::new();
    let known = match step_keys {
        TaskList::FromLink(step_keys) => step_keys.clone(),
        TaskList::FromFiles(step_keys) => {
            unknown.clone_from(step_keys);
            let course = class::course().await.unwrap_or_default();
            let all = course.iter().flat_map(|entry| {
                entry.steps.iter().map(|(step, _)| format!("{}/{step}", entry.id))
            });
            all.filter(|step_key| unknown.remove(step_key)).collect()
        }
    };
    let without_task =
        |step_key: String| Column { title: sanitize_name(&step_key), step_key, task: None };
    let mut lessons = BTreeMap::new();
    let mut columns = Vec::new();
    for step_key in known {
        let (name, id) = split_step_key(&step_key);
        if !lessons.contains_key(name) {
            lessons.insert(name.to_owned(), class::lesson(name).await.unwrap_or_default());
        }
        let step = lessons[name].steps.iter().find(|step| step.id == id && step.task.is_solvable());
        columns.push(match step.cloned() {
            Some(step) => Column { step_key, title: step.title, task: Some(step.task) },
            None => without_task(step_key),
        });
    }
    columns.extend(unknown.into_iter().take(UNKNOWN_TASKS_MAX).map(without_task));
    columns
}

/// Loads the table's columns. Returns `None` while the lessons are loading.
#[hook]
pub(crate) fn use_columns(step_keys: TaskList) -> Option<Rc<Vec<Column>>> {
    let loaded = use_state(|| None);
    let setter = loaded.setter();
    use_effect_with(step_keys.clone(), |step_keys| {
        let step_keys = step_keys.clone();
        jobs::spawn(async move {
            setter.set(Some((Rc::new(load_columns(&step_keys).await), step_keys)))
        })
    });
    loaded.as_ref().filter(|(_, of)| *of == step_keys).map(|(columns, _)| columns.clone())
}

/// Which answers may be checked now.
#[derive(Clone, PartialEq)]
pub(crate) enum CheckScope {
    Nothing,
    Replays,
    /// Replays, and the code answers that were in the table when the teacher clicked the button to
    /// run code.
    Code(Rc<BTreeSet<AnswerCheck>>),
}

pub(crate) struct CheckProgress {
    pub(crate) outcomes: Rc<RefCell<Outcomes>>,
    pub(crate) is_running: bool,
}

async fn check_answer(task: &Task, check: &AnswerCheck) -> Result<ReplayOutcome, String> {
    let (Some(exercise), StudentAnswer::Code(code)) = (&task.exercise, &check.answer) else {
        return jobs::replay(task, check).await;
    };
    let failure = class::judge(exercise, code, |_| ()).await?.failure;
    Ok(failure
        .map_or(ReplayVerdict::Solved, |failure| ReplayVerdict::WrongCode(failure.sentence))
        .into())
}

/// Checks the next permitted answer, adds it to `outcomes`, and re-renders the component.
#[hook]
pub(crate) fn use_checks(
    table: &Table,
    permit: &CheckScope,
    outcomes: Rc<RefCell<Outcomes>>,
) -> CheckProgress {
    let update = use_force_update();
    let is_permitted = |(_, check): &(&Task, &AnswerCheck)| match permit {
        CheckScope::Nothing => false,
        CheckScope::Replays => !check.is_code(),
        CheckScope::Code(code) => !check.is_code() || code.contains(check),
    };
    // Replays are faster than code tests, so run them first.
    let next = table
        .pending_checks(&outcomes.borrow())
        .filter(is_permitted)
        .min_by_key(|it| it.1.is_code());
    let checks = CheckProgress { outcomes: outcomes.clone(), is_running: next.is_some() };
    use_effect_with(next.map(|(task, check)| (task.clone(), check.clone())), |next| {
        let next = next.clone();
        jobs::spawn(async move {
            let Some((task, check)) = next else { return };
            let found = check_answer(&task, &check).await;
            let found = found.unwrap_or_else(|reason| ReplayVerdict::Trouble(reason).into());
            outcomes.borrow_mut().insert(check, found);
            update.force_update();
        })
    });
    checks
}
