//! Homework without a server. `docs/teaching.md` describes its use and its formats.
//!
//! | module | holds |
//! |---|---|
//! | [`link`] | the teacher's link, and the variants that a name gets |
//! | [`mod@file`] | the file that a student hands in |
//! | [`replay`] | plays a student's moves or commands on the teacher's set-up |
//! | [`table`] | the marks of a class |
//! | [`csv`] | text for a spreadsheet |

pub mod csv;
pub mod file;
pub mod link;
pub mod replay;
pub mod table;

/// The maximum number of characters of a name or a title.
pub const NAME_MAX: usize = 80;

/// A name or a title on one line, without the invisible signs that reverse the text after them.
pub fn tidy(name: &str) -> String {
    let is_gap = |sign: char| {
        let sets_direction = matches!(sign, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        sign.is_whitespace() || sign.is_control() || sets_direction
    };
    let short: String = name.trim().chars().take(NAME_MAX).collect();
    short.split(is_gap).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// The two parts of `LESSON/STEP`. The lesson can be an address.
pub fn lesson_and_step(place: &str) -> (&str, &str) {
    place.rsplit_once('/').unwrap_or(("", place))
}
