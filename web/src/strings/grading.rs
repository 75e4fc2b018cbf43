//! The strings of the grading table, in the UI and in its CSV export.

use coracle_lessons::homework::file::{BadArchive, BadFile, SkipReason, StudentAnswer};
use coracle_lessons::homework::replay::ReplayVerdict;
use coracle_lessons::homework::table::{Cell, Column, Grade, Outcomes, Remark, Row, Table};
use coracle_lessons::lesson::plain_text;

use super::{plural, submission};

pub const GRADE: &str = "Grade";
pub const LINK: &str = "The link you gave your class";
pub const USE_LINK: &str = "Use this link";
pub const LINK_HINT: &str = "The tasks and variants come from your link, never from a student's \
                              file. Files saved with “Export progress” need no link.";
pub const DROP_ZONE_HINT: &str = "Drop the students' files here, or a ZIP exported from Moodle or \
                                  Canvas. They stay on your computer.";
pub const RESULTS: &str = "Results";
pub const ADD_FILES: &str = "Add files";
pub const CANCEL: &str = "Cancel";
pub const CONTINUE: &str = "Continue the replays";
pub const RUN_CODE: &str = "Run the students' code";
pub const RUN_CODE_HINT: &str = "Code runs only after this click, in an interpreter with no access \
                              to the network or this site's storage.";
pub const CSV: &str = "Export CSV";
pub const NOT_KEPT: &str = "These files are too large for this tab's storage, or it is blocked. \
                            Export the CSV before you reload or leave this page.";
pub const CLEAR: &str = "Remove all files";
pub const TABLE_CAPTION: &str = "Click an answer to see its replay.";
pub const NAME: &str = "Student";
pub const NEEDS_LINK: &str = "Homework files are not graded until you enter the homework's link.";
pub const LINK_MISMATCH: &str =
    "Some files were made with another link. Is this the one you gave out?";
pub const ANSWER: &str = "The answer";
pub const OPEN_RESULT: &str = "Open the result in a new tab";
pub const MARKS_HEADING: &str = "What the marks mean";
pub const MARK_DESCRIPTIONS: [&str; 4] = [
    "Solved: the answer was replayed on your set-up and solves the task. The CSV file calls this \
     “checked”.",
    "Failed: the answer does not solve the task, or the student did not finish it unaided.",
    "Unverified: the file says that the task is solved, but no replay has confirmed it. The CSV \
     file calls this “claimed”.",
    "Not checkable: the answer cannot be judged here. Ask the student to solve the task again on \
     this site.",
];
pub const LIMITATIONS_HEADING: &str = "What this cannot prevent";
pub const LIMITATIONS: [&str; 4] = [
    "A correct answer can come from a friend, an AI model, “Show me how” or the project's source.",
    "A student can edit the name and the predictions, and can turn “failed” into “unverified” or \
     “not checkable”. Give credit only for “solved”.",
    "Only incidents have variants. Renaming a variable hides copied code, and short solutions can \
     be identical by chance.",
    "Code is tested on a fixed set of runs and may still fail on others.",
];

pub fn too_many_files(limit: usize) -> String {
    format!("The table holds at most {limit} files. The rest were skipped.")
}

pub fn rejected_archive(name: &str, archive: BadArchive) -> String {
    let reason = match archive {
        BadArchive::Corrupt => {
            return format!("{name} is corrupt or is not a ZIP. Download it again.");
        }
        BadArchive::TooLarge => "is too large",
        BadArchive::TooManyFiles => "has too many files",
        BadArchive::UnpacksTooLarge => "is too large when unpacked",
    };
    format!("{name} was rejected because it {reason}. Add only the homework files from it.")
}

pub fn skipped_count(count: usize) -> String {
    format!("{} skipped", plural(count as u64, "file"))
}

pub fn skip_reason(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::NotHomework => "not a homework file",
        SkipReason::NestedArchive => "a ZIP inside the ZIP; unpack the outer one, and add this one",
        SkipReason::Unreadable => {
            "encrypted, or compressed with an unknown method; unpack it first"
        }
    }
}

/// The table's status line. `open` is the number of answers that are not checked yet.
pub fn status(table: &Table, open: usize, is_running: bool) -> String {
    let files = plural(table.rows.len() as u64, "file");
    let answers = plural(open as u64, "answer");
    let ungraded = table.rows.iter().filter(|row| !row.is_graded()).count();
    match () {
        () if table.rows.is_empty() => "No files yet. Nothing is uploaded.".to_owned(),
        () if is_running => format!("{files}. Checking, {answers} left…"),
        () if ungraded > 0 => format!("{files}. {ungraded} not graded without the link."),
        () if open > 0 => format!("{files}. {answers} not checked yet."),
        () => format!("{files}, graded in this browser. Nothing is uploaded."),
    }
}

pub fn solved_count(solved: usize, all: usize) -> String {
    format!("{solved} of {all} solved")
}

pub const LEGEND: [Grade; 5] =
    [Grade::Checked, Grade::Failed, Grade::Claimed, Grade::NotCheckable, Grade::NotDone];

/// The name of a mark in the UI.
pub fn mark_label(mark: Grade) -> &'static str {
    match mark {
        Grade::Checked => "solved",
        Grade::Claimed => "unverified",
        Grade::NotDone => "not attempted",
        Grade::Failed | Grade::NotCheckable => csv_mark(mark),
    }
}

/// The label of a cell's mark. A lone prediction is "unfinished" rather than "not attempted".
pub fn cell_label(cell: &Cell, outcomes: &Outcomes) -> &'static str {
    match cell.grade(outcomes) {
        Grade::NotDone if cell.work.prediction.is_some() => "unfinished",
        mark => mark_label(mark),
    }
}

/// The name of a mark in the CSV file, which teachers' spreadsheets depend on.
pub fn csv_mark(mark: Grade) -> &'static str {
    match mark {
        Grade::Checked => "checked",
        Grade::Failed => "failed",
        Grade::Claimed => "claimed",
        Grade::NotCheckable => "not checkable",
        Grade::NotDone => "not done",
    }
}

pub fn bad_file_reason(file: BadFile) -> &'static str {
    match file {
        BadFile::NotHomework => "This is not a homework file.",
        BadFile::Corrupt => "The file is corrupt.",
        BadFile::NewerFormat => "The file was saved by a newer version of the site.",
        BadFile::TooLarge => "The file is too large.",
    }
}

pub fn remarks(row: &Row) -> String {
    let remark = |remark: &Remark| match remark {
        Remark::Unreadable(file) => bad_file_reason(*file),
        Remark::ProgressFile => "A progress file, without a name.",
        Remark::NeedsLink => "Not graded: the homework's link is missing.",
        Remark::OtherHomework => "Made with another link.",
        Remark::SameName => "Another file has the same name.",
    };
    row.remarks.iter().map(remark).collect::<Vec<_>>().join(" ")
}

/// Why a cell has its mark.
pub fn reason(cell: &Cell, outcomes: &Outcomes) -> String {
    if cell.work.is_aided() && cell.grade(outcomes) == Grade::Failed {
        return "Not solved unaided: the solution was shown, or the run came from a link.".into();
    }
    let Some(outcome) = cell.outcome(outcomes) else {
        return match () {
            () if cell.is_unknown => "The file is unreadable, or this site does not have the task.",
            () if !cell.work.solved && cell.work.code().is_some() => {
                "The code has not passed its tests yet. It may be untested: run the students' code."
            }
            () if cell.check.is_some() => "The answer has not been checked yet.",
            () if cell.work.solved => "Marked as solved, but the file has no run to replay.",
            () => "No solution was handed in.",
        }
        .to_owned();
    };
    let release = match cell.is_other_release && !cell.work.is_failed_attempt() {
        true => {
            " It was not made with this version of the site, and may have been correct on \
                 that one."
        }
        false => "",
    };
    match &outcome.finding {
        ReplayVerdict::Solved | ReplayVerdict::WithoutMoves if cell.work.is_failed_attempt() => {
            "The attempt was left, or the solution shown, before the goals were reached.".into()
        }
        ReplayVerdict::Solved if cell.work.code().is_some() => "The code passes all runs.".into(),
        ReplayVerdict::Solved => "The replay reaches all goals.".into(),
        ReplayVerdict::WithoutMoves => {
            "The replay reaches the goals, but may use more than the challenge's moves.".into()
        }
        ReplayVerdict::Missed(goal) => {
            format!("The replay does not reach the goal “{goal}”{release}")
        }
        ReplayVerdict::WrongCode(sentence) => format!("The code fails. {sentence}{release}"),
        ReplayVerdict::OtherTask => {
            format!("The answer uses the set-up or the moves of another task or variant.{release}")
        }
        ReplayVerdict::Damaged => "The saved run is corrupt.".into(),
        ReplayVerdict::TooLong => {
            "The run is longer than an hour or has more than 2,000 actions.".into()
        }
        ReplayVerdict::Trouble(reason) => format!("The check could not be completed: {reason}"),
    }
}

/// Describes what the student did, together with the first goal that the submission missed or
/// another reason for its mark.
pub fn describe_submission(
    cell: &Cell,
    column: &Column,
    outcomes: &Outcomes,
) -> (String, Option<String>) {
    let outcome = cell.outcome(outcomes);
    let did = match (&cell.work.answer, outcome) {
        (Some(StudentAnswer::Moves(moves)), _) => {
            submission::describe_moves(moves, column.task.as_ref())
        }
        (Some(StudentAnswer::Run(_)), Some(outcome)) if outcome.run.is_some() => {
            submission::describe_run(outcome)
        }
        _ if cell.grade(outcomes) == Grade::NotDone => {
            let did = cell.work.prediction.map_or("Not attempted.", |_| "Made only a prediction.");
            return (did.to_owned(), None);
        }
        _ => return (reason(cell, outcomes), None),
    };
    let flaw = match outcome.map(|outcome| &outcome.finding) {
        Some(ReplayVerdict::Solved) if !cell.work.is_failed_attempt() => None,
        Some(ReplayVerdict::Missed(goal)) if !cell.is_other_release && !cell.work.is_aided() => {
            Some(format!("Missed: {goal}"))
        }
        _ => Some(reason(cell, outcomes)),
    };
    (did, flaw)
}

fn prediction(cell: &Cell) -> Option<&'static str> {
    cell.is_prediction_right.map(|is_right| if is_right { "right" } else { "wrong" })
}

/// The details shown below the description of a submission.
pub fn summary(cell: &Cell, outcomes: &Outcomes) -> String {
    // Count only a challenge's moves: a short run's description already names each action.
    let is_scored = matches!(cell.work.answer, Some(StudentAnswer::Moves(_)));
    let parts = [
        cell.move_count(outcomes).filter(|_| is_scored).map(|count| plural(count as u64, "move")),
        cell.code_group.map(|group| format!("same code (group {group})")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Describes the student's prediction.
pub fn describe_prediction(cell: &Cell, column: &Column) -> Option<String> {
    let question = column.task.as_ref()?.predict.as_ref()?;
    let choice = plain_text(question.choices.get(cell.work.prediction?)?);
    Some(format!(
        "{} Predicted: “{choice}” ({}).",
        plain_text(&question.question),
        prediction(cell)?
    ))
}

pub fn identical_code_note(names: &[&str]) -> String {
    format!("Identical code, apart from spacing and comments: {}.", names.join(", "))
}

/// The submitted answer: the code, or a line for each move or command.
pub fn answer(cell: &Cell, column: &Column, outcomes: &Outcomes) -> Option<String> {
    let lines: Vec<String> = match cell.work.answer.as_ref()? {
        StudentAnswer::Code(code) => vec![code.clone()],
        StudentAnswer::Moves(moves) => {
            moves.iter().map(|name| submission::move_label(name, column.task.as_ref())).collect()
        }
        StudentAnswer::Run(_) => {
            cell.outcome(outcomes)?.actions.iter().map(submission::describe_action).collect()
        }
    };
    let text = lines.join("\n");
    Some(text).filter(|text| !text.is_empty())
}

/// The rows of the CSV file, beginning with its headings.
pub fn spreadsheet(table: &Table, outcomes: &Outcomes) -> Vec<Vec<String>> {
    let mut headings = ["name", "file", "remarks", "checked"].map(String::from).to_vec();
    for Column { step_key, .. } in &table.columns {
        let parts = ["", " prediction", " moves", " equal code", " reason"];
        headings.extend(parts.map(|part| format!("{step_key}{part}")));
    }
    let number = |number: Option<usize>| number.map(|it| it.to_string()).unwrap_or_default();
    let cell = |cell: &Cell| {
        [
            csv_mark(cell.grade(outcomes)).to_owned(),
            prediction(cell).unwrap_or_default().to_owned(),
            number(cell.move_count(outcomes)),
            number(cell.code_group),
            reason(cell, outcomes),
        ]
    };
    let row = |row: &Row| {
        let checked = number(row.is_graded().then(|| row.solved_count(outcomes)));
        let first = [row.name.clone(), row.file.clone(), remarks(row), checked];
        first.into_iter().chain(row.cells.iter().flat_map(cell)).collect()
    };
    [headings].into_iter().chain(table.rows.iter().map(row)).collect()
}
