//! Loads the tasks of a table, and checks its answers one after the other.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use coracle_lessons::homework::file::Evidence;
use coracle_lessons::homework::replay::{Finding, Outcome};
use coracle_lessons::homework::table::{Check, Column, Outcomes, Table};
use coracle_lessons::homework::{lesson_and_step, tidy};
use coracle_lessons::lesson::Task;
use coracle_web::class;
use yew::prelude::*;

use crate::jobs;

/// The tasks of a table, each as `LESSON/STEP`.
#[derive(Clone, PartialEq)]
pub(crate) enum Places {
    OfLink(Vec<String>),
    /// Only lessons of this site are loaded for them, because a student has named them.
    OfFiles(BTreeSet<String>),
}

/// Files can name any number of tasks that this site does not have.
const UNKNOWN_MAX: usize = 50;

async fn columns(places: &Places) -> Vec<Column> {
    let mut unknown = BTreeSet::new();
    let known = match places {
        Places::OfLink(places) => places.clone(),
        Places::OfFiles(places) => {
            unknown.clone_from(places);
            let course = class::course().await.unwrap_or_default();
            let all = course.iter().flat_map(|entry| {
                entry.steps.iter().map(|(step, _)| format!("{}/{step}", entry.id))
            });
            all.filter(|place| unknown.remove(place)).collect()
        }
    };
    let without_task = |place: String| Column { title: tidy(&place), place, task: None };
    let mut lessons = BTreeMap::new();
    let mut columns = Vec::new();
    for place in known {
        let (name, id) = lesson_and_step(&place);
        if !lessons.contains_key(name) {
            lessons.insert(name.to_owned(), class::lesson(name).await.unwrap_or_default());
        }
        let step = lessons[name].steps.iter().find(|step| step.id == id && step.task.counts());
        columns.push(match step.cloned() {
            Some(step) => Column { place, title: step.title, task: Some(step.task) },
            None => without_task(place),
        });
    }
    columns.extend(unknown.into_iter().take(UNKNOWN_MAX).map(without_task));
    columns
}

/// `None` while the lessons are being loaded.
#[hook]
pub(crate) fn use_columns(places: Places) -> Option<Rc<Vec<Column>>> {
    let loaded = use_state(|| None);
    let setter = loaded.setter();
    use_effect_with(places.clone(), |places| {
        let places = places.clone();
        jobs::spawn(async move { setter.set(Some((Rc::new(columns(&places).await), places))) })
    });
    loaded.as_ref().filter(|(_, of)| *of == places).map(|(columns, _)| columns.clone())
}

/// Which answers may be checked now.
#[derive(Clone, PartialEq)]
pub(crate) enum Permit {
    Nothing,
    Replays,
    /// Replays, and the code that the table had when the teacher clicked.
    Code(Rc<BTreeSet<Check>>),
}

pub(crate) struct Checks {
    pub(crate) outcomes: Rc<RefCell<Outcomes>>,
    pub(crate) is_running: bool,
}

async fn outcome(task: &Task, check: &Check) -> Result<Outcome, String> {
    let (Some(exercise), Evidence::Code(code)) = (&task.exercise, &check.answer) else {
        return jobs::replay(task, check).await;
    };
    let failure = class::judge(exercise, code, |_| ()).await?.failure;
    Ok(failure.map_or(Finding::Solved, |failure| Finding::WrongCode(failure.sentence)).into())
}

/// Checks the next permitted answer, and then renders the component again.
#[hook]
pub(crate) fn use_checks(table: &Table, permit: &Permit) -> Checks {
    let outcomes = use_mut_ref(Outcomes::new);
    let update = use_force_update();
    let is_permitted = |(_, check): &(&Task, &Check)| match permit {
        Permit::Nothing => false,
        Permit::Replays => !check.is_code(),
        Permit::Code(code) => !check.is_code() || code.contains(check),
    };
    // Replays are quicker than code, so they come first.
    let next = table.open(&outcomes.borrow()).filter(is_permitted).min_by_key(|it| it.1.is_code());
    let checks = Checks { outcomes: outcomes.clone(), is_running: next.is_some() };
    use_effect_with(next.map(|(task, check)| (task.clone(), check.clone())), |next| {
        let next = next.clone();
        jobs::spawn(async move {
            let Some((task, check)) = next else { return };
            let found = outcome(&task, &check).await;
            let found = found.unwrap_or_else(|reason| Finding::Trouble(reason).into());
            outcomes.borrow_mut().insert(check, found);
            update.force_update();
        })
    });
    checks
}
