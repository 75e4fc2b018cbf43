//! The grading table of a class: a row for each submitted file, and a column for each task.

use std::collections::BTreeMap;

use crc32c::crc32c;
use serde::{Deserialize, Serialize};

use super::file::{BadFile, StudentAnswer, Submission, TaskWork};
use super::link::Homework;
use super::replay::{ReplayOutcome, ReplayVerdict};
use crate::lesson::Task;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The task, as `LESSON/STEP`.
    pub step_key: String,
    pub title: String,
    /// The task's definition, or `None` if the site has no such task.
    pub task: Option<Task>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmittedFile {
    /// The file name, or the full path within the archive for a file from a ZIP.
    pub name: String,
    pub content: Result<Submission, BadFile>,
}

/// An answer to check. Identical answers from several students are checked only once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnswerCheck {
    pub step_key: String,
    /// The checksum of the task, because an external lesson can change while outcomes are kept.
    pub task_checksum: u32,
    pub variant: Option<u64>,
    pub answer: StudentAnswer,
    /// Whether the file says that the answer solved the task in another build of the site.
    pub is_solved_elsewhere: bool,
}

pub type Outcomes = BTreeMap<AnswerCheck, ReplayOutcome>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grade {
    Checked,
    Failed,
    Claimed,
    NotCheckable,
    NotDone,
}

/// A note for the teacher about a whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    Unreadable(BadFile),
    ProgressFile,
    /// The file is a homework submission, but the teacher has not entered the homework link.
    NeedsLink,
    OtherHomework,
    SameName,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    pub work: TaskWork,
    pub check: Option<AnswerCheck>,
    /// Whether the file cannot be read, or the task is unknown.
    pub is_unknown: bool,
    pub is_other_release: bool,
    pub is_prediction_right: Option<bool>,
    /// The "Same code" group, numbered from 1. Cells in a column that share a group have the same
    /// code.
    pub code_group: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub name: String,
    pub file: String,
    pub remarks: Vec<Remark>,
    pub cells: Vec<Cell>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    pub columns: Vec<Column>,
    pub rows: Vec<Row>,
}

impl Cell {
    fn new(column: &Column, work: TaskWork, variant: Option<u64>, release: &str) -> Cell {
        let Some(task) = &column.task else {
            return Cell { is_unknown: work.is_attempted(), work, ..Cell::default() };
        };
        let variant = variant.filter(|_| task.incident.is_some());
        let (step_key, is_other_release) = (column.step_key.clone(), work.release != release);
        let is_solved_elsewhere = work.solved && is_other_release;
        let task_checksum = || crc32c(&serde_json::to_vec(task).unwrap_or_default());
        let check = |answer| AnswerCheck {
            step_key,
            task_checksum: task_checksum(),
            variant,
            answer,
            is_solved_elsewhere,
        };
        let predicted = task.predict.as_ref().zip(work.prediction);
        Cell {
            check: work.answer.clone().map(check),
            is_other_release,
            is_prediction_right: predicted.map(|(question, choice)| question.right == choice),
            work,
            ..Cell::default()
        }
    }

    pub fn outcome<'a>(&self, outcomes: &'a Outcomes) -> Option<&'a ReplayOutcome> {
        outcomes.get(self.check.as_ref()?)
    }

    pub fn grade(&self, outcomes: &Outcomes) -> Grade {
        match self.outcome(outcomes).map(|outcome| &outcome.finding) {
            None if self.is_unknown => Grade::NotCheckable,
            // A failed attempt stays failed, although its replay runs slightly longer and might
            // reach the goals.
            _ if self.work.is_failed_attempt() => Grade::Failed,
            None if self.work.solved => Grade::Claimed,
            None if self.work.is_attempted() => Grade::Failed,
            None => Grade::NotDone,
            Some(ReplayVerdict::Solved) => Grade::Checked,
            Some(ReplayVerdict::WithoutMoves) => Grade::Claimed,
            Some(ReplayVerdict::Damaged | ReplayVerdict::TooLong | ReplayVerdict::Trouble(_)) => {
                Grade::NotCheckable
            }
            // A correct answer may have depended on the timing of its own release.
            Some(_) if self.is_other_release => Grade::NotCheckable,
            Some(
                ReplayVerdict::Missed(_) | ReplayVerdict::WrongCode(_) | ReplayVerdict::OtherTask,
            ) => Grade::Failed,
        }
    }

    /// The number of moves in a challenge, or of commands and actions in a replayed step.
    pub fn move_count(&self, outcomes: &Outcomes) -> Option<usize> {
        match &self.work.answer {
            Some(StudentAnswer::Moves(moves)) => Some(moves.len()),
            _ => self.outcome(outcomes).filter(|it| it.run.is_some()).map(|it| it.actions.len()),
        }
    }
}

impl Row {
    fn new(
        file: &SubmittedFile,
        homework: Option<&Homework>,
        columns: &[Column],
        release: &str,
    ) -> Row {
        let content = file.content.as_ref();
        let remark = match (content.map(|it| &it.homework), homework) {
            (Err(bad), _) => Some(Remark::Unreadable(*bad)),
            (Ok(None), _) => Some(Remark::ProgressFile),
            (Ok(Some(_)), None) => Some(Remark::NeedsLink),
            (Ok(Some(link)), Some(set)) => {
                (*link != set.to_fragment()).then_some(Remark::OtherHomework)
            }
        };
        let name = content.map_or(&file.name, |content| &content.name).clone();
        let cell = |column: &Column| match content {
            Ok(content) if remark != Some(Remark::NeedsLink) => {
                let work = content.tasks.get(&column.step_key).cloned();
                let work = work.unwrap_or_else(TaskWork::unstarted);
                let variant = homework.map(|it| it.student_id(&name).variant(&column.step_key));
                Cell::new(column, work, variant, release)
            }
            _ => Cell { is_unknown: true, work: TaskWork::unstarted(), ..Cell::default() },
        };
        let cells = columns.iter().map(cell).collect();
        Row { name, file: file.name.clone(), remarks: Vec::from_iter(remark), cells }
    }

    /// Whether the row can be graded. A homework submission needs the teacher's link for that.
    pub fn is_graded(&self) -> bool {
        !self.remarks.contains(&Remark::NeedsLink)
    }

    pub fn solved_count(&self, outcomes: &Outcomes) -> usize {
        self.cells.iter().filter(|cell| cell.grade(outcomes) == Grade::Checked).count()
    }
}

impl Table {
    /// Builds the table, with rows sorted by name. `release` is the hash of this site build.
    pub fn new(
        homework: Option<&Homework>,
        columns: Vec<Column>,
        files: &[SubmittedFile],
        release: &str,
    ) -> Table {
        let row = |file| Row::new(file, homework, &columns, release);
        let mut rows: Vec<Row> = files.iter().map(row).collect();
        rows.sort_by_cached_key(|row| row.name.to_lowercase());
        let is_same = |one: &Row, other: &Row| one.name.to_lowercase() == other.name.to_lowercase();
        for row in rows.chunk_by_mut(is_same).filter(|rows| rows.len() > 1).flatten() {
            row.remarks.push(Remark::SameName);
        }
        for (index, column) in columns.iter().enumerate() {
            if let Some(exercise) = column.task.as_ref().and_then(|task| task.exercise.as_ref()) {
                group_identical_code(
                    rows.iter_mut().map(|row| &mut row.cells[index]),
                    &exercise.code,
                );
            }
        }
        Table { columns, rows }
    }

    /// The answers that have not been checked yet, row by row.
    pub fn pending_checks<'a>(
        &'a self,
        outcomes: &Outcomes,
    ) -> impl Iterator<Item = (&'a Task, &'a AnswerCheck)> {
        let cells = self.rows.iter().flat_map(|row| self.columns.iter().zip(&row.cells));
        let all = cells.filter_map(|(column, cell)| column.task.as_ref().zip(cell.check.as_ref()));
        all.filter(|(_, check)| !outcomes.contains_key(check))
    }
}

impl AnswerCheck {
    pub fn is_code(&self) -> bool {
        matches!(self.answer, StudentAnswer::Code(_))
    }
}

/// Numbers the groups of identical code. Unchanged starter code does not form a group.
fn group_identical_code<'a>(cells: impl Iterator<Item = &'a mut Cell>, start: &str) {
    let mut groups: BTreeMap<String, Vec<&mut Cell>> = BTreeMap::new();
    for cell in cells {
        groups.entry(normalize_code(cell.work.code().unwrap_or(start))).or_default().push(cell);
    }
    groups.remove(&normalize_code(start));
    for (index, group) in groups.into_values().filter(|group| group.len() > 1).enumerate() {
        group.into_iter().for_each(|cell| cell.code_group = Some(index + 1));
    }
}

/// Strips whitespace, semicolons and `//` comments from code.
fn normalize_code(code: &str) -> String {
    let lines = code.lines().filter_map(|line| line.split("//").next());
    lines
        .flat_map(str::chars)
        .filter(|character| !character.is_whitespace() && *character != ';')
        .collect()
}
