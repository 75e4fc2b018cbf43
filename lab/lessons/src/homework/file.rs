//! The file that a student submits. It is untrusted: a student can edit any part of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::link::TASKS_MAX;
use super::sanitize_name;

/// The JSON field that identifies a homework file and holds its format version.
const FORMAT_FIELD: &str = "coracle_homework";
pub const FILE_BYTES_MAX: usize = 8 * 1024 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    pub name: String,
    /// The URL fragment of the homework link that the student used. `None` in a file from "Export
    /// progress".
    pub homework: Option<String>,
    /// The work on each task, keyed by `LESSON/STEP`.
    pub tasks: BTreeMap<String, TaskWork>,
}

/// A student's work on one task. The browser stores it in the same form. The default holds the
/// values of fields that a file omits; new work starts from [`TaskWork::unstarted`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskWork {
    pub solved: bool,
    /// The hash of the site build on which the work was done.
    pub release: String,
    /// The index of the choice that the student predicted, as of when the step first ended and
    /// revealed the correct answer.
    pub prediction: Option<usize>,
    /// Whether the prediction can still change, because the step has not yet ended and revealed the
    /// answer. Releases up to 0.6.0 stored work only after the step had ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_prediction_open: bool,
    /// Whether the student has viewed the solution or continued a linked run, and has not solved
    /// the task unaided since. See [`TaskWork::is_aided`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_used_aid: bool,
    /// The solution, or else the latest attempt.
    pub answer: Option<StudentAnswer>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StudentAnswer {
    /// The commands and actions of a step, as [`crate::play::run_link`] encodes them.
    Run(String),
    Moves(Vec<String>),
    Code(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BadFile {
    /// The file is valid JSON, but not a homework file.
    NotHomework,
    Corrupt,
    NewerFormat,
    TooLarge,
}

/// Why a file in a ZIP archive is omitted from the grading table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipReason {
    NotHomework,
    /// The file is itself a ZIP archive.
    NestedArchive,
    /// The file is encrypted, or uses an unsupported compression method.
    Unreadable,
}

/// Why a whole ZIP archive is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadArchive {
    Corrupt,
    TooLarge,
    TooManyFiles,
    UnpacksTooLarge,
}

impl Submission {
    pub fn to_json(&self) -> String {
        let mut file = serde_json::json!(self);
        file[FORMAT_FIELD] = 1.into();
        format!("{file:#}\n")
    }

    /// # Errors
    /// Fails unless the text is a complete homework file in this format version.
    pub fn from_json(text: &str) -> Result<Submission, BadFile> {
        // Some editors add a byte order mark.
        let text = text.trim_start_matches('\u{feff}');
        let file: Value = serde_json::from_str(text).map_err(|_| BadFile::Corrupt)?;
        let read: Submission = match file[FORMAT_FIELD].as_u64() {
            Some(1) => serde_json::from_value(file).map_err(|_| BadFile::Corrupt)?,
            Some(2..) => return Err(BadFile::NewerFormat),
            _ => return Err(BadFile::NotHomework),
        };
        let name = sanitize_name(&read.name);
        if name.is_empty() || read.homework.is_none() || read.tasks.len() > TASKS_MAX {
            return Err(BadFile::Corrupt);
        }
        Ok(Submission { name, ..read })
    }
}

impl TaskWork {
    pub fn unstarted() -> TaskWork {
        TaskWork { is_prediction_open: true, ..TaskWork::default() }
    }

    /// Records a solution. An earlier solution from the same release is kept if it has fewer moves.
    pub fn record_solution(&mut self, answer: StudentAnswer, release: String) {
        if let (Some(StudentAnswer::Moves(old)), StudentAnswer::Moves(new)) =
            (&self.answer, &answer)
            && self.solved
            && old.len() < new.len()
            && self.release == release
        {
            return;
        }
        (self.solved, self.release, self.answer) = (true, release, Some(answer));
        self.has_used_aid = false;
    }

    /// Records that the student has viewed the solution or continued a linked run.
    pub fn record_aid(&mut self) {
        self.has_used_aid = !self.solved;
    }

    /// Records an attempt that has not solved the task. It never replaces a solution.
    pub fn record_attempt(&mut self, answer: StudentAnswer, release: String) {
        if !self.solved {
            (self.release, self.answer) = (release, Some(answer));
        }
    }

    /// Records the student's prediction, unless the step has already revealed the right choice.
    pub fn record_prediction(&mut self, choice: Option<usize>, has_ended: bool) {
        if self.is_prediction_open {
            self.prediction = choice.or(self.prediction);
            self.is_prediction_open = !has_ended;
        }
    }

    /// Whether the task is unsolved although the student had the solution or a linked run. Older
    /// files lack `has_used_aid`; in them, such a step has ended without an answer.
    pub fn is_aided(&self) -> bool {
        !self.solved && (self.has_used_aid || !self.is_prediction_open && self.answer.is_none())
    }

    /// Whether the student has done more than predict.
    pub fn is_attempted(&self) -> bool {
        self.solved || self.answer.is_some() || self.is_aided()
    }

    /// Whether the work is a run or a list of moves that the student's browser did not accept as a
    /// solution. This excludes code, because an untested draft can be correct.
    pub fn is_failed_attempt(&self) -> bool {
        !self.solved && matches!(self.answer, Some(StudentAnswer::Run(_) | StudentAnswer::Moves(_)))
    }

    pub fn code(&self) -> Option<&str> {
        match &self.answer {
            Some(StudentAnswer::Code(code)) => Some(code),
            _ => None,
        }
    }
}
