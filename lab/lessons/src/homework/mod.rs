//! Homework without a server. `docs/teaching.md` describes its use and its links.
//!
//! | module | holds |
//! |---|---|
//! | [`link`] | the teacher's link, and each student's incident variants |
//! | [`mod@file`] | a student's submission |
//! | [`replay`] | replays a student's moves or commands on the teacher's setup |
//! | [`table`] | the marks of a class |
//! | [`csv`] | CSV export |

pub mod csv;
pub mod file;
pub mod link;
pub mod replay;
pub mod table;

use crc32c::crc32c;
use serde_json::Value;

use crate::lesson::{Lesson, Step, plain_text};

/// The maximum number of characters of a name or a title.
pub const NAME_MAX: usize = 80;
/// The maximum number of characters of a file's path.
const PATH_MAX: usize = 1_000;
/// The start of the `LESSON` part of a step key, for a lesson from a file.
pub const FILE_LESSON_PREFIX: &str = "file ";

/// Whether a character is whitespace, a control character or a bidirectional text control.
fn is_invisible(character: char) -> bool {
    let sets_direction = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_whitespace() || character.is_control() || sets_direction
}

/// Truncates a file path, and replaces line breaks and invisible characters with spaces.
pub fn sanitize_path(path: &str) -> String {
    path.chars()
        .take(PATH_MAX)
        .map(|character| if is_invisible(character) { ' ' } else { character })
        .collect()
}

/// Truncates a name or title, and collapses whitespace and invisible characters to single spaces.
pub fn sanitize_name(name: &str) -> String {
    let short: String = name.trim().chars().take(NAME_MAX).collect();
    short.split(is_invisible).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// The step key in a lesson from a file, which has neither a name nor a URL. It depends on the
/// lesson's title and on what the step asks for, so progress survives other edits of the file.
/// Browsers store these keys, so they must not change between releases.
pub fn file_step_key(lesson: &Lesson, step: &Step) -> String {
    let mut asked = String::new();
    for goal in &step.task.goals {
        asked += &plain_text(&goal.say);
        asked += &values_of(&serde_json::to_value(&goal.when).unwrap_or_default()).join(" ");
    }
    asked += &values_of(&serde_json::to_value(&step.task.exercise).unwrap_or_default()).join(" ");
    let checksum = crc32c(asked.as_bytes());
    format!("{FILE_LESSON_PREFIX}{} {checksum:08x}/{}", sanitize_name(&lesson.title), step.id)
}

/// The strings and numbers in `value`, sorted. They are what the author wrote, so they stay the
/// same when a later release adds, renames or reorders fields.
fn values_of(value: &Value) -> Vec<String> {
    let mut values = match value {
        Value::Null | Value::Bool(_) => Vec::new(),
        Value::Number(number) => vec![number.to_string()],
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(values_of).collect(),
        Value::Object(fields) => fields.values().flat_map(values_of).collect(),
    };
    values.retain(|value| !value.is_empty() && value != "0");
    values.sort_unstable();
    values
}

/// Splits `LESSON/STEP` into its two parts. The lesson can be a URL.
pub fn split_step_key(step_key: &str) -> (&str, &str) {
    step_key.rsplit_once('/').unwrap_or(("", step_key))
}
