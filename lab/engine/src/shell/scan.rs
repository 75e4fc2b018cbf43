//! Reads one command from pasted text: its words, its heredoc, and the operator that ends it.
//!
//! A character such as `#`, `;` or `|` in the middle of a word is part of a value, as in `#fff` or
//! `a;b`, unless a command follows it.

use super::expand::parse_expansion;
use super::split_words;
use super::{Sequencing, begins_command, errors, is_other_program};

/// Standard input that is supplied on the command line.
pub(super) enum StdinSource {
    /// `<<END`: the following lines, up to this delimiter.
    Heredoc(String),
    /// `<<<text`.
    HereString(String),
}

#[derive(Default)]
pub(super) struct ScannedCommand {
    /// The words with their quotes, in the notation of [`split_words`].
    pub(super) words: Vec<String>,
    pub(super) input: Option<StdinSource>,
    /// Whether variable expansion is disabled in the input.
    pub(super) is_input_literal: bool,
    /// The words of each command after a `|`.
    pub(super) filters: Vec<Vec<String>>,
    pub(super) sequencing: Sequencing,
    /// Whether another command may follow in the same line.
    pub(super) is_mid_line: bool,
}

/// Reads a command, and removes it from `text`.
pub(super) fn take_command(text: &mut &str) -> Result<ScannedCommand, String> {
    let mut scanned = ScannedCommand::default();
    loop {
        skip_blanks(text);
        let rest = *text;
        let first = rest.split(char::is_whitespace).next().unwrap_or_default();
        let is_comment = rest.starts_with('#')
            && (scanned.words.is_empty() || first == "#" && rest[1..].starts_with(is_space));
        if rest.is_empty() || rest.starts_with('\n') || is_comment {
            take_line(text);
            return Ok(scanned);
        }
        let operators = [
            ("&&", Sequencing::IfSucceeded),
            ("&", Sequencing::Immediately),
            (";", Sequencing::AfterExit),
        ];
        if rest.starts_with("||") {
            return Err(errors::UNSUPPORTED_OR_OPERATOR.into());
        } else if eat(text, "|") {
            *text = text.trim_start();
            scanned.filters.push(Vec::new());
        } else if eat(text, "2>&1") || eat(text, "2>/dev/null") {
            // Ignore redirections of stderr: the terminal always shows errors.
        } else if eat(text, "<<<") {
            skip_blanks(text);
            scanned.is_input_literal = text.starts_with('\'');
            scanned.input = Some(StdinSource::HereString(unquote(&take_word(text)?)?));
        } else if eat(text, "<<-") || eat(text, "<<") {
            skip_blanks(text);
            scanned.is_input_literal = text.starts_with(['\'', '"']);
            scanned.input = Some(StdinSource::Heredoc(unquote(&take_word(text)?)?));
        } else if [">", "1>", "2>", "&>"].iter().any(|symbol| rest.starts_with(symbol))
            || rest.starts_with('<') && !first.contains('>')
        {
            return Err(errors::UNSUPPORTED_REDIRECTION.into());
        } else if let Some((_, next)) = operators.iter().find(|(symbol, _)| eat(text, symbol)) {
            return Ok(ScannedCommand { sequencing: *next, is_mid_line: true, ..scanned });
        } else {
            scanned.filters.last_mut().unwrap_or(&mut scanned.words).push(take_word(text)?);
        }
    }
}

/// Removes a line from `text`, and returns it without its line break.
pub(super) fn take_line<'a>(text: &mut &'a str) -> &'a str {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    *text = rest;
    line
}

/// Removes the quotes from a word.
pub(super) fn unquote(word: &str) -> Result<String, String> {
    Ok(split_words(word)?.concat())
}

/// Whether this is whitespace other than a newline, including the no-break and zero-width spaces
/// found on web pages.
pub(super) fn is_space(character: char) -> bool {
    character != '\n' && character.is_whitespace() || matches!(character, '\u{200b}' | '\u{feff}')
}

fn eat(text: &mut &str, symbol: &str) -> bool {
    text.strip_prefix(symbol).map(|rest| *text = rest).is_some()
}

fn skip_blanks(text: &mut &str) {
    *text = text.trim_start_matches(is_space);
    while eat_line_continuation(text) {
        *text = text.trim_start_matches(is_space);
    }
}

/// Consumes a line-continuation backslash, and the secondary prompt that a shell shows on the next
/// line.
fn eat_line_continuation(text: &mut &str) -> bool {
    let after = text.strip_prefix('\\').map(|rest| rest.trim_start_matches(is_space));
    let Some(next) = after.and_then(|rest| rest.strip_prefix('\n')) else { return false };
    *text = next.strip_prefix('>').filter(|rest| rest.starts_with(' ')).unwrap_or(next);
    true
}

fn take_word(text: &mut &str) -> Result<String, String> {
    let mut word = normalize_dashes(text).to_owned();
    loop {
        while eat_line_continuation(text) {}
        let mut characters = text.chars();
        let Some(character) = characters.next() else { return Ok(word) };
        let after = characters.as_str();
        if character == '\n' || is_space(character) || !word.is_empty() && is_operator(text) {
            return Ok(word);
        }
        let may_open = word.is_empty() || word.ends_with('=');
        if copy_expansion(text, false, &mut word) {
            continue;
        }
        if text.starts_with("$(") || character == '`' && may_open {
            return Err(errors::INVALID_SUBSTITUTION.into());
        }
        *text = after;
        match character {
            '\'' | '"' => copy_quoted(text, character, &mut word),
            '“' | '”' | '„' if may_open => {
                copy_typographic_quoted(text, character, '"', &mut word)
            }
            '‘' | '’' if may_open => copy_typographic_quoted(text, character, '\'', &mut word),
            '\\' => {
                word.push(character);
                word.extend(characters.next());
                *text = characters.as_str();
            }
            _ => word.push(character),
        }
    }
}

/// Whether `text`, which starts in the middle of a word, begins with a shell operator rather than
/// with a literal character.
fn is_operator(text: &str) -> bool {
    let Some(after) =
        ["&&", "&", ";", "|", "<<"].iter().find_map(|symbol| text.strip_prefix(symbol))
    else {
        return false;
    };
    // Limit the lookahead to 32 characters, since no known program name is longer.
    let next: String = after.chars().take(32).take_while(|it| !it.is_whitespace()).collect();
    // An `=` after the operator indicates a value, as in the query string `?a=1&b=2`, and not a
    // command.
    let is_command = begins_command(&next) && !next.contains('=') || is_other_program(&next);
    next.is_empty() || text.starts_with('<') || is_command
}

/// Consumes a typographic dash that a word processor substituted for a flag's hyphens, and returns
/// the hyphens.
fn normalize_dashes(text: &mut &str) -> &'static str {
    let name = text.trim_start_matches(['-', '–', '—', '−', '‑']);
    let is_typographic = !text[..text.len() - name.len()].is_ascii();
    let characters = name.bytes().take_while(u8::is_ascii_lowercase).count();
    if !is_typographic || characters == 0 {
        return "";
    }
    *text = name;
    if characters == 1 { "-" } else { "--" }
}

/// Copies a quoted string unchanged. [`split_words`] reports an unclosed quote.
fn copy_quoted(text: &mut &str, quote: char, word: &mut String) {
    word.push(quote);
    let mut is_escaped = false;
    while let Some(character) = text.chars().next() {
        if quote == '"' && !is_escaped && copy_expansion(text, true, word) {
            continue;
        }
        word.push(character);
        *text = &text[character.len_utf8()..];
        if character == quote && !is_escaped {
            break;
        }
        is_escaped = character == '\\' && quote == '"' && !is_escaped;
    }
}

/// Copies the variable or the `$(…)` at the beginning of `text`. Returns whether there is one.
fn copy_expansion(text: &mut &str, is_quoted: bool, word: &mut String) -> bool {
    let Some((_, length)) = parse_expansion(text, is_quoted) else { return false };
    word.push_str(&text[..length]);
    *text = &text[length..];
    true
}

/// Copies a string in typographic quotes, replacing them with straight quotes. Only a quote at the
/// end of a word closes the string, because `’` is also the apostrophe. Without a closing quote,
/// `opening` is part of the value.
fn copy_typographic_quoted(text: &mut &str, opening: char, quote: char, word: &mut String) {
    let closing: &[char] =
        if quote == '"' { &['”', '“', '"', '″'] } else { &['’', '\'', '′'] };
    let ends_word =
        |rest: &str| rest.chars().next().is_none_or(|it| it.is_whitespace() || it == ';');
    let end =
        text.match_indices(closing).find(|(at, symbol)| ends_word(&text[at + symbol.len()..]));
    let Some((at, symbol)) = end else { return word.push(opening) };
    word.push('"');
    for character in text[..at].chars() {
        match character {
            '"' | '“' | '”' | '″' => word.push_str("\\\""),
            '\\' if quote == '\'' => word.push_str("\\\\"),
            _ => word.push(character),
        }
    }
    word.push('"');
    *text = &text[at + symbol.len()..];
}
