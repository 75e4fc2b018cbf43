//! Reads one command from pasted text: its words, its heredoc, and the operator that ends it.
//!
//! A sign such as `#`, `;` or `|` in the middle of a word is a part of a value, as in `#fff` or
//! `a;b`, unless a command follows it.

use super::expand::insertion;
use super::{Next, begins_command, is_other_program, refusal};
use crate::split_words;

/// The standard input that a command line names.
pub(super) enum Input {
    /// `<<END`: the following lines, up to this word.
    Until(String),
    /// `<<<text`.
    Text(String),
}

#[derive(Default)]
pub(super) struct Scanned {
    /// The words with their quotes, in the notation of [`split_words`].
    pub(super) words: Vec<String>,
    pub(super) input: Option<Input>,
    /// Whether variables in the input stay as they are.
    pub(super) is_input_literal: bool,
    /// The words of each command after a `|`.
    pub(super) filters: Vec<Vec<String>>,
    pub(super) next: Next,
    /// Whether another command may follow in the same line.
    pub(super) is_mid_line: bool,
}

/// Reads a command, and removes it from `text`.
pub(super) fn command(text: &mut &str) -> Result<Scanned, String> {
    let mut scanned = Scanned::default();
    loop {
        skip_blanks(text);
        let rest = *text;
        let first = rest.split(char::is_whitespace).next().unwrap_or_default();
        let is_comment = rest.starts_with('#')
            && (scanned.words.is_empty() || first == "#" && rest[1..].starts_with(is_blank));
        if rest.is_empty() || rest.starts_with('\n') || is_comment {
            line(text);
            return Ok(scanned);
        }
        let operators = [("&&", Next::IfSucceeded), ("&", Next::AtOnce), (";", Next::AfterEnd)];
        if rest.starts_with("||") {
            return Err(refusal::OR.into());
        } else if eat(text, "|") {
            *text = text.trim_start();
            scanned.filters.push(Vec::new());
        } else if eat(text, "2>&1") || eat(text, "2>/dev/null") {
            // The terminal always shows errors.
        } else if eat(text, "<<<") {
            skip_blanks(text);
            scanned.is_input_literal = text.starts_with('\'');
            scanned.input = Some(Input::Text(value(&word(text)?)?));
        } else if eat(text, "<<-") || eat(text, "<<") {
            skip_blanks(text);
            scanned.is_input_literal = text.starts_with(['\'', '"']);
            scanned.input = Some(Input::Until(value(&word(text)?)?));
        } else if [">", "1>", "2>", "&>"].iter().any(|sign| rest.starts_with(sign))
            || rest.starts_with('<') && !first.contains('>')
        {
            return Err(refusal::REDIRECTION.into());
        } else if let Some((_, next)) = operators.iter().find(|(sign, _)| eat(text, sign)) {
            return Ok(Scanned { next: *next, is_mid_line: true, ..scanned });
        } else {
            scanned.filters.last_mut().unwrap_or(&mut scanned.words).push(word(text)?);
        }
    }
}

/// Removes a line from `text`, and returns it without its line break.
pub(super) fn line<'a>(text: &mut &'a str) -> &'a str {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    *text = rest;
    line
}

/// A word without its quotes.
pub(super) fn value(word: &str) -> Result<String, String> {
    Ok(split_words(word)?.concat())
}

/// Includes the no-break and zero-width spaces of web pages.
pub(super) fn is_blank(letter: char) -> bool {
    letter != '\n' && letter.is_whitespace() || matches!(letter, '\u{200b}' | '\u{feff}')
}

fn eat(text: &mut &str, sign: &str) -> bool {
    text.strip_prefix(sign).map(|rest| *text = rest).is_some()
}

fn skip_blanks(text: &mut &str) {
    *text = text.trim_start_matches(is_blank);
    while continues(text) {
        *text = text.trim_start_matches(is_blank);
    }
}

/// Removes a backslash at the end of a line, with the prompt that a shell shows in the next one.
fn continues(text: &mut &str) -> bool {
    let after = text.strip_prefix('\\').map(|rest| rest.trim_start_matches(is_blank));
    let Some(next) = after.and_then(|rest| rest.strip_prefix('\n')) else { return false };
    *text = next.strip_prefix('>').filter(|rest| rest.starts_with(' ')).unwrap_or(next);
    true
}

fn word(text: &mut &str) -> Result<String, String> {
    let mut word = dashes(text).to_owned();
    loop {
        while continues(text) {}
        let mut letters = text.chars();
        let Some(letter) = letters.next() else { return Ok(word) };
        let after = letters.as_str();
        if letter == '\n' || is_blank(letter) || !word.is_empty() && is_operator(text) {
            return Ok(word);
        }
        let may_open = word.is_empty() || word.ends_with('=');
        if copy_insertion(text, false, &mut word) {
            continue;
        }
        if text.starts_with("$(") || letter == '`' && may_open {
            return Err(refusal::SUBSTITUTION.into());
        }
        *text = after;
        match letter {
            '\'' | '"' => quoted(text, letter, &mut word),
            '“' | '”' | '„' if may_open => typographic(text, letter, '"', &mut word),
            '‘' | '’' if may_open => typographic(text, letter, '\'', &mut word),
            '\\' => {
                word.push(letter);
                word.extend(letters.next());
                *text = letters.as_str();
            }
            _ => word.push(letter),
        }
    }
}

/// Whether an operator begins here, in the middle of a word.
fn is_operator(text: &str) -> bool {
    let Some(after) = ["&&", "&", ";", "|", "<<"].iter().find_map(|sign| text.strip_prefix(sign))
    else {
        return false;
    };
    // No name of a program is longer.
    let next: String = after.chars().take(32).take_while(|it| !it.is_whitespace()).collect();
    // In `?a=1&b=2`, no command follows.
    let is_command = begins_command(&next) && !next.contains('=') || is_other_program(&next);
    next.is_empty() || text.starts_with('<') || is_command
}

/// Removes the dash that a word processor has made of a flag's hyphens, and returns the hyphens.
fn dashes(text: &mut &str) -> &'static str {
    let name = text.trim_start_matches(['-', '–', '—', '−', '‑']);
    let is_typographic = !text[..text.len() - name.len()].is_ascii();
    let letters = name.bytes().take_while(u8::is_ascii_lowercase).count();
    if !is_typographic || letters == 0 {
        return "";
    }
    *text = name;
    if letters == 1 { "-" } else { "--" }
}

/// Copies a text in quotes unchanged. [`split_words`] reports a quote that is not closed.
fn quoted(text: &mut &str, quote: char, word: &mut String) {
    word.push(quote);
    let mut is_escaped = false;
    while let Some(letter) = text.chars().next() {
        if quote == '"' && !is_escaped && copy_insertion(text, true, word) {
            continue;
        }
        word.push(letter);
        *text = &text[letter.len_utf8()..];
        if letter == quote && !is_escaped {
            break;
        }
        is_escaped = letter == '\\' && quote == '"' && !is_escaped;
    }
}

/// Copies the variable or the `$(…)` at the beginning of `text`. Returns whether there is one.
fn copy_insertion(text: &mut &str, is_quoted: bool, word: &mut String) -> bool {
    let Some((_, length)) = insertion(text, is_quoted) else { return false };
    word.push_str(&text[..length]);
    *text = &text[length..];
    true
}

/// Copies a text in typographic quotes with straight ones. Only a quote at the end of a word closes
/// it, because `’` is also the apostrophe. Without such a quote, `opening` is a part of the value.
fn typographic(text: &mut &str, opening: char, quote: char, word: &mut String) {
    let closing: &[char] =
        if quote == '"' { &['”', '“', '"', '″'] } else { &['’', '\'', '′'] };
    let ends_word =
        |rest: &str| rest.chars().next().is_none_or(|it| it.is_whitespace() || it == ';');
    let end = text.match_indices(closing).find(|(at, sign)| ends_word(&text[at + sign.len()..]));
    let Some((at, sign)) = end else { return word.push(opening) };
    word.push('"');
    for letter in text[..at].chars() {
        match letter {
            '"' | '“' | '”' | '″' => word.push_str("\\\""),
            '\\' if quote == '\'' => word.push_str("\\\\"),
            _ => word.push(letter),
        }
    }
    word.push('"');
    *text = &text[at + sign.len()..];
}
