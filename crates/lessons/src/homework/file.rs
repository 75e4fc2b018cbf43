//! The file that a student hands in. A student can edit all of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::link::TASKS_MAX;
use super::tidy;

/// The field that says what the file is, and in which version.
const FORMAT: &str = "coracle_homework";
pub const FILE_BYTES_MAX: usize = 8 * 1024 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandIn {
    pub name: String,
    /// The link that the student has used, after its `#`. A progress file has none.
    pub homework: Option<String>,
    /// By `LESSON/STEP`.
    pub tasks: BTreeMap<String, Work>,
}

/// A student's work on one task. The browser stores it in the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Work {
    pub solved: bool,
    /// The hash of the site with which it was done.
    pub release: String,
    /// The index of the latest choice before the step first ended, which shows the right one.
    pub prediction: Option<usize>,
    /// Whether the step has never ended. Releases up to 0.6.0 stored work only when it had.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_prediction_open: bool,
    /// The solution, or else the latest attempt.
    pub answer: Option<Evidence>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// The commands and actions of a step, as [`crate::play::moment`] encodes them.
    Run(String),
    Moves(Vec<String>),
    Code(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadFile {
    /// It is JSON of another kind.
    Other,
    Damaged,
    Newer,
    TooLarge,
}

/// Why a file in a ZIP gets no row in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    NoHomework,
    /// It is a ZIP itself.
    Nested,
    /// It is encrypted, or compressed by a rare method.
    Locked,
}

/// Why a whole ZIP is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadArchive {
    Damaged,
    TooLarge,
    TooManyFiles,
    UnpacksTooLarge,
}

impl HandIn {
    pub fn write(&self) -> String {
        let mut file = serde_json::json!(self);
        file[FORMAT] = 1.into();
        format!("{file:#}\n")
    }

    /// # Errors
    /// If it is no complete file of this version.
    pub fn read(text: &str) -> Result<HandIn, BadFile> {
        // Some editors add a byte order mark.
        let text = text.trim_start_matches('\u{feff}');
        let file: Value = serde_json::from_str(text).map_err(|_| BadFile::Damaged)?;
        let read: HandIn = match file[FORMAT].as_u64() {
            Some(1) => serde_json::from_value(file).map_err(|_| BadFile::Damaged)?,
            Some(2..) => return Err(BadFile::Newer),
            _ => return Err(BadFile::Other),
        };
        let name = tidy(&read.name);
        if name.is_empty() || read.homework.is_none() || read.tasks.len() > TASKS_MAX {
            return Err(BadFile::Damaged);
        }
        Ok(HandIn { name, ..read })
    }
}

impl Work {
    /// Records a solution. An earlier one stays if it has fewer moves in the same release.
    pub fn solve(&mut self, answer: Evidence, release: String) {
        if let (Some(Evidence::Moves(old)), Evidence::Moves(new)) = (&self.answer, &answer)
            && self.solved
            && old.len() < new.len()
            && self.release == release
        {
            return;
        }
        (self.solved, self.release, self.answer) = (true, release, Some(answer));
    }

    /// Records an attempt that has not solved the task. It never replaces a solution.
    pub fn attempt(&mut self, answer: Evidence, release: String) {
        if !self.solved {
            (self.release, self.answer) = (release, Some(answer));
        }
    }

    /// Records the student's choice, unless the step has already shown the right one.
    pub fn predict(&mut self, choice: Option<usize>, has_ended: bool) {
        if self.is_prediction_open {
            self.prediction = choice.or(self.prediction);
            self.is_prediction_open = !has_ended;
        }
    }

    /// Whether it has a run or moves that the student's browser did not credit. Code is different:
    /// a draft can be right although the student never tested it.
    pub fn is_failed_attempt(&self) -> bool {
        !self.solved && matches!(self.answer, Some(Evidence::Run(_) | Evidence::Moves(_)))
    }

    pub fn code(&self) -> Option<&str> {
        match &self.answer {
            Some(Evidence::Code(code)) => Some(code),
            _ => None,
        }
    }
}
