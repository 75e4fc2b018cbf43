//! The texts of the table of a class, in the page and in its CSV file.

use coracle_lab::protocol::Action;
use coracle_lessons::homework::file::{BadArchive, BadFile, Evidence, Skip};
use coracle_lessons::homework::replay::Finding;
use coracle_lessons::homework::table::{Cell, Column, Mark, Outcomes, Remark, Row, Table};
use coracle_lessons::lesson::plain;

use super::plural;

pub const GRADE: &str = "Grade";
pub const LINK: &str = "The link that you gave to the class";
pub const USE_LINK: &str = "Use this link";
pub const LINK_ABOUT: &str = "The tasks and variants come from your link, and never from a \
                              student's file. Files of “Export progress” need no link.";
pub const DROP: &str = "Drop the students' files onto this page, or the ZIP that Moodle or \
                        Canvas exports. They stay on your computer.";
pub const CHOOSE: &str = "Choose files";
pub const CANCEL: &str = "Cancel";
pub const CONTINUE: &str = "Continue the replays";
pub const RUN_CODE: &str = "Run the students' code";
pub const CODE_ABOUT: &str = "Code runs only after this click, in an interpreter that can use \
                              neither the network nor this page's storage.";
pub const CSV: &str = "Save as CSV";
pub const CLEAR: &str = "Remove all files";
pub const TABLE: &str = "The results. Choose a cell to see its answer.";
pub const NAME: &str = "Name";
pub const CHECKED: &str = "Checked";
pub const ANSWER: &str = "The answer";
pub const WATCH: &str = "Watch it in a new tab";
pub const MARKS: &str = "What the marks mean";
pub const MEANINGS: [&str; 4] = [
    "checked: this page has replayed the answer on your set-up, and it solves the task.",
    "failed: this page has replayed it, and it does not solve the task.",
    "claimed: only the file says that the task is solved.",
    "not checkable: this page cannot decide. Ask the student to solve the task again on this site.",
];
pub const LIMITS: &str = "What this cannot prevent";
pub const NOT_PREVENTED: [&str; 4] = [
    "A checked answer can come from a friend, an AI model, “Show me how” or the project's source.",
    "A student can edit the name and the predictions, and can turn “failed” into “claimed” or \
     “not checkable”. Give credit only for “checked”.",
    "Only incidents have variants. Equal code is not found after a variable was renamed, and \
     short solutions can be equal by chance.",
    "Code is tried in a fixed list of runs, and can be wrong in others.",
];

pub fn too_many(limit: usize) -> String {
    format!("A table has at most {limit} files. The further ones were left out.")
}

pub fn refused(name: &str, archive: BadArchive) -> String {
    let reason = match archive {
        BadArchive::Damaged => return format!("{name} is damaged, or no ZIP. Download it again."),
        BadArchive::TooLarge => "is too large",
        BadArchive::TooManyFiles => "has too many files",
        BadArchive::UnpacksTooLarge => "is too large when it is unpacked",
    };
    format!("{name} was refused, because it {reason}. Add only the homework files from it.")
}

pub fn skipped(count: usize) -> String {
    format!("{} skipped", plural(count as u64, "file"))
}

pub fn skip(reason: Skip) -> &'static str {
    match reason {
        Skip::NoHomework => "no homework file",
        Skip::Nested => "a ZIP inside the ZIP; unpack the outer one, and add this one",
        Skip::Locked => "encrypted, or packed by an unknown method; unpack it, and add it",
    }
}

pub fn status(files: usize, open: usize, is_running: bool) -> String {
    let files = plural(files as u64, "file");
    let answers = plural(open as u64, "answer");
    match () {
        () if is_running => format!("{files}. Checking, {answers} left …"),
        () if open > 0 => format!("{files}. {answers} not checked yet."),
        () => format!("{files}. The table is complete."),
    }
}

pub fn mark(mark: Mark) -> &'static str {
    match mark {
        Mark::Checked => "checked",
        Mark::Failed => "failed",
        Mark::Claimed => "claimed",
        Mark::NotCheckable => "not checkable",
        Mark::NotDone => "not done",
    }
}

pub fn unreadable(file: BadFile) -> &'static str {
    match file {
        BadFile::Other => "This is no homework file.",
        BadFile::Damaged => "The file is damaged.",
        BadFile::Newer => "A newer version of this page has saved the file.",
        BadFile::TooLarge => "The file is too large.",
    }
}

pub fn remarks(row: &Row) -> String {
    let remark = |remark: &Remark| match remark {
        Remark::Unreadable(file) => unreadable(*file),
        Remark::Progress => "A progress file, without a name.",
        Remark::NeedsLink => "Enter your link above to check this file.",
        Remark::OtherHomework => "Made with another link.",
        Remark::SameName => "Another file has the same name.",
    };
    row.remarks.iter().map(remark).collect::<Vec<_>>().join(" ")
}

/// Why a cell has its mark.
pub fn reason(cell: &Cell, outcomes: &Outcomes) -> String {
    let Some(outcome) = cell.outcome(outcomes) else {
        return match () {
            () if cell.is_unknown => "This page cannot read the file, or does not have the task.",
            () if cell.check.is_some() => "The answer has not been checked yet.",
            () if cell.work.solved => "The file says that it is solved, and has nothing to replay.",
            () => "The file has no solution.",
        }
        .to_owned();
    };
    let release = match cell.is_other_release {
        true => " It was not made with this version of the site, and may have been right there.",
        false => "",
    };
    match &outcome.finding {
        Finding::Solved if cell.work.code().is_some() => "The code passes all runs.".into(),
        Finding::Solved => "The replay reaches all goals.".into(),
        Finding::WithoutMoves => {
            "The replay reaches the goals, but may use more than the challenge's moves.".into()
        }
        Finding::Missed(goal) => format!("The replay does not reach the goal “{goal}”{release}"),
        Finding::WrongCode(sentence) => format!("The code fails. {sentence}{release}"),
        Finding::OtherTask => {
            format!("The answer has the set-up or the moves of another task or variant.{release}")
        }
        Finding::Damaged => "The saved run is damaged.".into(),
        Finding::TooLong => "The run has more than an hour, or more than 2,000 actions.".into(),
        Finding::Trouble(reason) => format!("The check could not be completed: {reason}"),
    }
}

fn prediction(cell: &Cell) -> Option<&'static str> {
    cell.is_prediction_right.map(|is_right| if is_right { "right" } else { "wrong" })
}

/// The line below a mark.
pub fn summary(cell: &Cell, outcomes: &Outcomes) -> String {
    let is_open = cell.check.is_some() && cell.outcome(outcomes).is_none();
    let parts = [
        is_open.then(|| "not run yet".to_owned()),
        cell.moves(outcomes).map(|count| plural(count as u64, "move")),
        prediction(cell).map(|result| format!("predicted {result}")),
        cell.code_group.map(|group| format!("equal code (group {group})")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The student's choice in words.
pub fn predicted(cell: &Cell, column: &Column) -> Option<String> {
    let question = column.task.as_ref()?.predict.as_ref()?;
    let choice = plain(question.choices.get(cell.work.prediction?)?);
    Some(format!("{} Predicted: “{choice}” ({}).", plain(&question.question), prediction(cell)?))
}

pub fn equal_code(names: &[&str]) -> String {
    format!("Equal code, apart from spacing and comments: {}.", names.join(", "))
}

/// The code, or a line for each move or command.
pub fn answer(cell: &Cell, outcomes: &Outcomes) -> Option<String> {
    let line = |action: &Action| match action {
        Action::Exec { line, node: Some(node), .. } => format!("{line} (at node {node})\n"),
        Action::Exec { line, .. } => format!("{line}\n"),
        action => serde_json::to_string(action).unwrap_or_default() + "\n",
    };
    let text = match cell.work.answer.as_ref()? {
        Evidence::Code(code) => code.clone(),
        Evidence::Moves(moves) => moves.join("\n"),
        Evidence::Run(_) => cell.outcome(outcomes)?.actions.iter().map(line).collect(),
    };
    Some(text).filter(|text| !text.is_empty())
}

/// The rows of the CSV file, beginning with its headings.
pub fn spreadsheet(table: &Table, outcomes: &Outcomes) -> Vec<Vec<String>> {
    let mut headings = ["name", "file", "remarks", "checked"].map(String::from).to_vec();
    for Column { place, .. } in &table.columns {
        let parts = ["", " prediction", " moves", " equal code", " reason"];
        headings.extend(parts.map(|part| format!("{place}{part}")));
    }
    let number = |number: Option<usize>| number.map(|it| it.to_string()).unwrap_or_default();
    let cell = |cell: &Cell| {
        [
            mark(cell.mark(outcomes)).to_owned(),
            prediction(cell).unwrap_or_default().to_owned(),
            number(cell.moves(outcomes)),
            number(cell.code_group),
            reason(cell, outcomes),
        ]
    };
    let row = |row: &Row| {
        let checked = row.checked(outcomes).to_string();
        let first = [row.name.clone(), row.file.clone(), remarks(row), checked];
        first.into_iter().chain(row.cells.iter().flat_map(cell)).collect()
    };
    [headings].into_iter().chain(table.rows.iter().map(row)).collect()
}
