//! Finds variables and command substitutions (`$(…)`) in text. The terminal expands them when their
//! command starts, because earlier commands determine their values.

use super::variables::leading_variable_name;
use super::{begins_command, first_word};

/// A segment of a command line: literal text, or one expansion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment<'a> {
    /// The segment's source text, before expansion.
    pub text: &'a str,
    pub expansion: Option<Expansion<'a>>,
    /// Whether the segment is in double quotes.
    pub is_quoted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expansion<'a> {
    Variable(&'a str),
    /// A command substitution with these commands.
    CommandOutput(&'a str),
}

/// Parses the `$(…)` or backticks at the start of `text`. Returns the commands inside, and the
/// total length.
pub(super) fn command_substitution(text: &str) -> Option<(&str, usize)> {
    if let Some(rest) = text.strip_prefix('`') {
        return rest.split_once('`').map(|(inner, _)| (inner, inner.len() + 2));
    }
    let rest = text.strip_prefix("$(")?;
    let (mut depth, mut open, mut characters) = (0, None, rest.char_indices());
    while let Some((at, character)) = characters.next() {
        match (open, character) {
            (Some(quote), _) if quote == character => open = None,
            (None | Some('"'), '\\') => _ = characters.next(),
            (None, '"' | '\'') => open = Some(character),
            (None, '(') => depth += 1,
            (None, ')') if depth == 0 => return Some((&rest[..at], at + 3)),
            (None, ')') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Parses the expansion at the start of `text`, and returns it with its length. Backticks, and
/// `$(…)` in quotes, are literal text unless they start with a known command.
pub(super) fn parse_expansion(text: &str, is_quoted: bool) -> Option<(Expansion<'_>, usize)> {
    let must_be_known = is_quoted || text.starts_with('`');
    if let Some(inner) = text.strip_prefix("$(").or_else(|| text.strip_prefix('`')) {
        let start: String = inner.chars().take(64).take_while(|it| !")`".contains(*it)).collect();
        if must_be_known && !begins_command(first_word(&start)) {
            return None;
        }
        return command_substitution(text)
            .map(|(inner, length)| (Expansion::CommandOutput(inner), length));
    }
    let rest = text.strip_prefix('$')?;
    let (found, signs) = match rest.strip_prefix('{') {
        Some(rest) => {
            (Some(leading_variable_name(rest)).filter(|it| rest[it.len()..].starts_with('}'))?, 3)
        }
        None => (leading_variable_name(rest), 1),
    };
    (!found.is_empty()).then_some((Expansion::Variable(found), found.len() + signs))
}

/// Splits a command line into literal text and expansions. If `is_input` is set, `text` is a line
/// of a heredoc, where quotes are literal.
pub fn segments(text: &str, is_input: bool) -> Vec<Segment<'_>> {
    let plain = |text| Segment { text, expansion: None, is_quoted: false };
    let (mut segments, mut done, mut open) = (Vec::new(), 0, None);
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        let is_quoted = is_input || open.is_some();
        match (open, character) {
            _ if at < done => {}
            (Some(quote), _) if quote == character => open = None,
            (Some('\''), _) => {}
            (None, '"' | '\'') if !is_input => open = Some(character),
            (_, '\\') => _ = characters.next(),
            (_, '$' | '`')
                if let Some((found, length)) = parse_expansion(&text[at..], is_quoted) =>
            {
                segments.push(plain(&text[done..at]));
                done = at + length;
                segments.push(Segment { text: &text[at..done], expansion: Some(found), is_quoted });
            }
            _ => {}
        }
    }
    segments.push(plain(&text[done..]));
    segments
}

/// Quotes `text` so that it is one word of a command line.
pub(super) fn quote(text: &str) -> String {
    let is_plain = |it: char| it.is_alphanumeric() || "-_/.:,=@%+".contains(it);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

impl Segment<'_> {
    /// Escapes `value` for substitution in place of this segment. Outside quotes, it is split into
    /// words at whitespace, unless `is_one_word` is set.
    pub fn escape(&self, value: &str, is_one_word: bool) -> String {
        match () {
            () if self.is_quoted => value.replace('\\', r"\\").replace('"', "\\\""),
            () if is_one_word => quote(value),
            () => value.split_whitespace().map(quote).collect::<Vec<_>>().join(" "),
        }
    }
}
