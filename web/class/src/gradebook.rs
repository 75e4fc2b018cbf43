//! The files that the teacher has added, and the results of their checks.
//!
//! They outlive the teacher's view, and survive a reload in session storage. Closing the tab
//! discards them, so that students' data does not stay on a shared computer.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::replay::{ReplayOutcome, ReplayVerdict};
use coracle_lessons::homework::table::{AnswerCheck, Outcomes, SubmittedFile};
use coracle_web::dom::{self, Listener};
use coracle_web::strings::grading as strings;
use serde::{Deserialize, Serialize};
use yew::prelude::*;

use crate::archive::ENTRIES_MAX;
use crate::checks::{CheckScope, TaskList};
use crate::inputs::{ChosenFiles, FILES_MAX, SkippedFile};
use crate::marks::SelectedCell;

/// The session storage key for [`StoredFiles`]. It ends with the format version.
const FILES_KEY: &str = "coracle-grading-files 1";
/// The session storage key for [`StoredOutcomes`], which the same release writes and reads.
const OUTCOMES_KEY: &str = "coracle-grading-outcomes";

#[derive(Clone, PartialEq)]
pub(crate) struct Gradebook {
    pub(crate) files: Rc<Vec<AddedFile>>,
    pub(crate) skipped_files: Rc<Vec<SkippedFile>>,
    pub(crate) outcomes: Rc<RefCell<Outcomes>>,
    pub(crate) scope: CheckScope,
    pub(crate) selected: Option<SelectedCell>,
    pub(crate) errors: Vec<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct AddedFile {
    file: SubmittedFile,
    /// The seed of the homework that was being graded when the file was added.
    seed: Option<u64>,
}

#[derive(Clone)]
pub(crate) enum GradingAction {
    AddFiles { files: ChosenFiles, seed: Option<u64> },
    Clear,
    SetScope(CheckScope),
    Select(Option<SelectedCell>),
    SetError(Option<&'static str>),
}

#[derive(Default, Serialize, Deserialize)]
struct StoredFiles {
    files: Vec<AddedFile>,
    skipped: Vec<SkippedFile>,
}

#[derive(Serialize, Deserialize)]
struct StoredOutcomes {
    /// Another release may have other tasks and tests, so it checks the answers again.
    release: String,
    outcomes: Vec<(AnswerCheck, ReplayOutcome)>,
}

impl Gradebook {
    fn new(StoredFiles { files, skipped }: StoredFiles, outcomes: Outcomes) -> Gradebook {
        Gradebook {
            files: files.into(),
            skipped_files: skipped.into(),
            outcomes: RefCell::new(outcomes).into(),
            scope: CheckScope::Replays,
            selected: None,
            errors: Vec::new(),
        }
    }

    fn load() -> Gradebook {
        let text = |key| dom::stored_in_session(key).unwrap_or_default();
        let stored = serde_json::from_str::<StoredOutcomes>(&text(OUTCOMES_KEY)).ok();
        let outcomes = stored.filter(|it| it.release == dom::release_hash());
        Gradebook::new(
            serde_json::from_str(&text(FILES_KEY)).unwrap_or_default(),
            outcomes.into_iter().flat_map(|it| it.outcomes).collect(),
        )
    }

    /// Returns whether the files were stored. The outcomes get the remaining space, because they
    /// can be computed again.
    fn save(&self) -> bool {
        let store = |key, json: serde_json::Result<String>| {
            json.is_ok_and(|json| dom::store_in_session(key, Some(&json)))
        };
        dom::store_in_session(OUTCOMES_KEY, None);
        if self.files.is_empty() {
            dom::store_in_session(FILES_KEY, None);
            return true;
        }
        let files =
            StoredFiles { files: self.files.to_vec(), skipped: self.skipped_files.to_vec() };
        let mut outcomes = Vec::from_iter(self.outcomes.borrow().clone());
        // A reload retries the checks that could not run.
        outcomes.retain(|(_, outcome)| !matches!(outcome.finding, ReplayVerdict::Trouble(_)));
        let outcomes = StoredOutcomes { release: dom::release_hash(), outcomes };
        let is_stored = store(FILES_KEY, serde_json::to_string(&files));
        if is_stored {
            store(OUTCOMES_KEY, serde_json::to_string(&outcomes));
        }
        is_stored
    }

    fn add_files(&mut self, more: ChosenFiles, seed: Option<u64>) {
        let files = Rc::make_mut(&mut self.files);
        for file in more.files {
            match files.iter_mut().find(|added| added.file == file) {
                Some(added) => added.seed = seed,
                None => files.push(AddedFile { file, seed }),
            }
        }
        self.errors = more.errors;
        self.errors.extend((files.len() > FILES_MAX).then(|| strings::too_many_files(FILES_MAX)));
        files.truncate(FILES_MAX);
        let skipped = Rc::make_mut(&mut self.skipped_files);
        skipped.extend(more.skipped);
        skipped.sort_by(|one, other| one.path.cmp(&other.path));
        skipped.dedup();
        skipped.truncate(ENTRIES_MAX);
        self.selected = None;
    }

    /// The tasks (lesson steps) that the submitted progress files name.
    pub(crate) fn task_list(&self) -> TaskList {
        let read = self.files.iter().flat_map(|added| &added.file.content);
        let tasks = read.filter(|it| it.homework.is_none()).flat_map(|it| it.tasks.keys());
        TaskList::FromFiles(tasks.cloned().collect())
    }
}

/// The files for the table of `homework`: all but those that belong to another homework's table.
pub(crate) fn files_for(files: &[AddedFile], homework: Option<&Homework>) -> Vec<SubmittedFile> {
    let belongs = |AddedFile { file, seed }: &&AddedFile| {
        let (Some(homework), Some(seed)) = (homework, seed) else { return true };
        let link = file.content.as_ref().ok().and_then(|it| it.homework.as_ref());
        *seed == homework.seed || link == Some(&homework.to_fragment())
    };
    files.iter().filter(belongs).map(|added| added.file.clone()).collect()
}

impl Reducible for Gradebook {
    type Action = GradingAction;

    fn reduce(self: Rc<Self>, change: GradingAction) -> Rc<Self> {
        let mut class = Rc::unwrap_or_clone(self);
        match change {
            GradingAction::AddFiles { files, seed } => class.add_files(files, seed),
            GradingAction::Clear => class = Gradebook::new(StoredFiles::default(), Outcomes::new()),
            GradingAction::SetScope(scope) => class.scope = scope,
            GradingAction::Select(selected) => class.selected = selected,
            GradingAction::SetError(problem) => {
                class.errors = Vec::from_iter(problem.map(String::from))
            }
        }
        class.into()
    }
}

/// The tab's gradebook. If it cannot be stored, the browser asks before it leaves the page.
#[hook]
pub(crate) fn use_gradebook() -> UseReducerHandle<Gradebook> {
    let gradebook = use_reducer(Gradebook::load);
    use_effect_with((*gradebook).clone(), |gradebook| {
        let gradebook = gradebook.clone();
        let listener = Listener::new(dom::window().into(), "beforeunload", move |event| {
            if !gradebook.save() {
                event.prevent_default();
            }
        });
        move || drop(listener)
    });
    gradebook
}

/// Saves the gradebook when its files change and when the checks start or stop, because mobile
/// browsers discard tabs without `beforeunload`. Returns whether it is saved.
#[hook]
pub(crate) fn use_saving(gradebook: &Gradebook, is_checking: bool) -> bool {
    *use_memo((gradebook.files.clone(), is_checking), |_| gradebook.save())
}
