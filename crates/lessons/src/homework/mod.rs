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

/// The maximum number of characters of a name or a title.
pub const NAME_MAX: usize = 80;
/// The maximum number of characters of a file's path.
const PATH_MAX: usize = 1_000;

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

/// Splits `LESSON/STEP` into its two parts. The lesson can be a URL.
pub fn split_step_key(step_key: &str) -> (&str, &str) {
    step_key.rsplit_once('/').unwrap_or(("", step_key))
}
