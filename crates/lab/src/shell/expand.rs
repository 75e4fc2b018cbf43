//! Finds the variables and the `$(…)` in a text. The terminal inserts them when their command
//! begins, because earlier commands determine their values.

use super::settings::name;
use super::{begins_command, first_word};

/// A part of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    /// As it was written.
    pub text: &'a str,
    pub inserts: Option<Insertion<'a>>,
    /// Whether it is in double quotes.
    pub is_quoted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Insertion<'a> {
    Variable(&'a str),
    /// The output of these commands.
    Output(&'a str),
}

/// The commands in the `$(…)` or the backticks at the beginning of `text`, and the whole length.
pub(super) fn substitution(text: &str) -> Option<(&str, usize)> {
    if let Some(rest) = text.strip_prefix('`') {
        return rest.split_once('`').map(|(inner, _)| (inner, inner.len() + 2));
    }
    let rest = text.strip_prefix("$(")?;
    let (mut depth, mut open, mut letters) = (0, None, rest.char_indices());
    while let Some((at, letter)) = letters.next() {
        match (open, letter) {
            (Some(quote), _) if quote == letter => open = None,
            (None | Some('"'), '\\') => _ = letters.next(),
            (None, '"' | '\'') => open = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') if depth == 0 => return Some((&rest[..at], at + 3)),
            (None, ')') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// What the beginning of `text` inserts, and its length. In quotes, `$(…)` is a part of the value
/// unless it begins with a command, and so are backticks everywhere.
pub(super) fn insertion(text: &str, is_quoted: bool) -> Option<(Insertion<'_>, usize)> {
    let must_be_known = is_quoted || text.starts_with('`');
    if let Some(inner) = text.strip_prefix("$(").or_else(|| text.strip_prefix('`')) {
        let start: String = inner.chars().take(64).take_while(|it| !")`".contains(*it)).collect();
        if must_be_known && !begins_command(first_word(&start)) {
            return None;
        }
        return substitution(text).map(|(inner, length)| (Insertion::Output(inner), length));
    }
    let rest = text.strip_prefix('$')?;
    let (found, signs) = match rest.strip_prefix('{') {
        Some(rest) => (Some(name(rest)).filter(|it| rest[it.len()..].starts_with('}'))?, 3),
        None => (name(rest), 1),
    };
    (!found.is_empty()).then_some((Insertion::Variable(found), found.len() + signs))
}

/// Divides a command line. With `is_input`, it is a line of a heredoc, where quotes are text.
pub fn pieces(text: &str, is_input: bool) -> Vec<Piece<'_>> {
    let plain = |text| Piece { text, inserts: None, is_quoted: false };
    let (mut pieces, mut done, mut open) = (Vec::new(), 0, None);
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        let is_quoted = is_input || open.is_some();
        match (open, letter) {
            _ if at < done => {}
            (Some(quote), _) if quote == letter => open = None,
            (Some('\''), _) => {}
            (None, '"' | '\'') if !is_input => open = Some(letter),
            (_, '\\') => _ = letters.next(),
            (_, '$' | '`') if let Some((found, length)) = insertion(&text[at..], is_quoted) => {
                pieces.push(plain(&text[done..at]));
                done = at + length;
                pieces.push(Piece { text: &text[at..done], inserts: Some(found), is_quoted });
            }
            _ => {}
        }
    }
    pieces.push(plain(&text[done..]));
    pieces
}

/// A text as one word of a command line.
pub(super) fn quote(text: &str) -> String {
    let is_plain = |it: char| it.is_alphanumeric() || "-_/.:,=@%+".contains(it);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

impl Piece<'_> {
    /// The text that stands for `value` here. Outside of quotes, blanks separate its words.
    pub fn escape(&self, value: &str, is_one_word: bool) -> String {
        match () {
            () if self.is_quoted => value.replace('\\', r"\\").replace('"', "\\\""),
            () if is_one_word => quote(value),
            () => value.split_whitespace().map(quote).collect::<Vec<_>>().join(" "),
        }
    }
}
