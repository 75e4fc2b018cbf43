//! The marks of a class: a row for each file, and a column for each task.

use std::collections::BTreeMap;

use super::file::{BadFile, Evidence, HandIn, Work};
use super::link::Homework;
use super::replay::{Finding, Outcome};
use crate::lesson::Task;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// `LESSON/STEP`.
    pub place: String,
    pub title: String,
    /// `None` if the page has no such task.
    pub task: Option<Task>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// For a file from a ZIP, its whole path in there.
    pub name: String,
    pub content: Result<HandIn, BadFile>,
}

/// An answer to check. Equal answers of several students are checked once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check {
    pub place: String,
    pub variant: Option<u64>,
    pub answer: Evidence,
}

pub type Outcomes = BTreeMap<Check, Outcome>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Checked,
    Failed,
    Claimed,
    NotCheckable,
    NotDone,
}

/// What a teacher should know about a whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    Unreadable(BadFile),
    Progress,
    /// It is homework, and the teacher has given no link.
    NeedsLink,
    OtherHomework,
    SameName,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    pub work: Work,
    pub check: Option<Check>,
    /// Whether the file cannot be read, or the task is unknown.
    pub is_unknown: bool,
    pub is_other_release: bool,
    pub is_prediction_right: Option<bool>,
    /// Cells of a column with the same number have equal code. The first group is 1.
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
    fn new(column: &Column, work: Work, variant: Option<u64>, release: &str) -> Cell {
        let Some(task) = &column.task else {
            return Cell { is_unknown: work.solved, work, ..Cell::default() };
        };
        let variant = variant.filter(|_| task.incident.is_some());
        let check = |answer| Check { place: column.place.clone(), variant, answer };
        let predicted = task.predict.as_ref().zip(work.prediction);
        Cell {
            check: work.answer.clone().map(check),
            is_other_release: work.release != release,
            is_prediction_right: predicted.map(|(question, choice)| question.right == choice),
            work,
            ..Cell::default()
        }
    }

    pub fn outcome<'a>(&self, outcomes: &'a Outcomes) -> Option<&'a Outcome> {
        outcomes.get(self.check.as_ref()?)
    }

    pub fn mark(&self, outcomes: &Outcomes) -> Mark {
        match self.outcome(outcomes).map(|outcome| &outcome.finding) {
            None if self.is_unknown => Mark::NotCheckable,
            // A replay runs a little longer than the attempt did, and may then reach the goals.
            _ if self.work.is_failed_attempt() => Mark::Failed,
            None if self.work.solved => Mark::Claimed,
            None => Mark::NotDone,
            Some(Finding::Solved) => Mark::Checked,
            Some(Finding::WithoutMoves) => Mark::Claimed,
            Some(Finding::Damaged | Finding::TooLong | Finding::Trouble(_)) => Mark::NotCheckable,
            // Another release may elect another leader, so that a right answer fails here.
            Some(_) if self.is_other_release => Mark::NotCheckable,
            Some(Finding::Missed(_) | Finding::WrongCode(_) | Finding::OtherTask) => Mark::Failed,
        }
    }

    /// The number of moves in a challenge, or of commands and actions in a replayed step.
    pub fn moves(&self, outcomes: &Outcomes) -> Option<usize> {
        match &self.work.answer {
            Some(Evidence::Moves(moves)) => Some(moves.len()),
            _ => self.outcome(outcomes).filter(|it| it.run.is_some()).map(|it| it.actions.len()),
        }
    }
}

impl Row {
    fn new(file: &File, homework: Option<&Homework>, columns: &[Column], release: &str) -> Row {
        let content = file.content.as_ref();
        let remark = match (content.map(|it| &it.homework), homework) {
            (Err(bad), _) => Some(Remark::Unreadable(*bad)),
            (Ok(None), _) => Some(Remark::Progress),
            (Ok(Some(_)), None) => Some(Remark::NeedsLink),
            (Ok(Some(link)), Some(set)) => (*link != set.write()).then_some(Remark::OtherHomework),
        };
        let name = content.map_or(&file.name, |content| &content.name).clone();
        let cell = |column: &Column| match content {
            Ok(content) if remark != Some(Remark::NeedsLink) => {
                let work = content.tasks.get(&column.place).cloned().unwrap_or_default();
                let variant = homework.map(|it| it.student(&name).variant(&column.place));
                Cell::new(column, work, variant, release)
            }
            _ => Cell { is_unknown: true, ..Cell::default() },
        };
        let cells = columns.iter().map(cell).collect();
        Row { name, file: file.name.clone(), remarks: Vec::from_iter(remark), cells }
    }

    /// Homework is graded only against the teacher's link.
    pub fn is_graded(&self) -> bool {
        !self.remarks.contains(&Remark::NeedsLink)
    }

    pub fn checked(&self, outcomes: &Outcomes) -> usize {
        self.cells.iter().filter(|cell| cell.mark(outcomes) == Mark::Checked).count()
    }
}

impl Table {
    /// `release` is the hash of this site. The rows are sorted by name.
    pub fn new(
        homework: Option<&Homework>,
        columns: Vec<Column>,
        files: &[File],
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
                group_code(rows.iter_mut().map(|row| &mut row.cells[index]), &exercise.code);
            }
        }
        Table { columns, rows }
    }

    /// The answers that have no outcome yet, row by row.
    pub fn open<'a>(&'a self, outcomes: &Outcomes) -> impl Iterator<Item = (&'a Task, &'a Check)> {
        let cells = self.rows.iter().flat_map(|row| self.columns.iter().zip(&row.cells));
        let all = cells.filter_map(|(column, cell)| column.task.as_ref().zip(cell.check.as_ref()));
        all.filter(|(_, check)| !outcomes.contains_key(check))
    }
}

impl Check {
    pub fn is_code(&self) -> bool {
        matches!(self.answer, Evidence::Code(_))
    }
}

/// Numbers the groups of equal code. Students who have left the starting code form no group.
fn group_code<'a>(cells: impl Iterator<Item = &'a mut Cell>, start: &str) {
    let mut groups: BTreeMap<String, Vec<&mut Cell>> = BTreeMap::new();
    for cell in cells {
        groups.entry(essence(cell.work.code().unwrap_or(start))).or_default().push(cell);
    }
    groups.remove(&essence(start));
    for (index, group) in groups.into_values().filter(|group| group.len() > 1).enumerate() {
        group.into_iter().for_each(|cell| cell.code_group = Some(index + 1));
    }
}

/// Code without spacing, semicolons, and the rest of a line after `//`.
fn essence(code: &str) -> String {
    let lines = code.lines().filter_map(|line| line.split("//").next());
    lines.flat_map(str::chars).filter(|sign| !sign.is_whitespace() && *sign != ';').collect()
}
