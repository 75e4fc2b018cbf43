//! Splits a line of `txn` or `watch -i` into words, as etcdctl does.

use coracle_api::go::scan_quoted;

use super::{ExitStatus, Failure};

/// The first word of some text, and the remainder.
pub(super) struct Word<'a> {
    /// The unquoted word; `None` for an unterminated quote, in which case `rest` starts after that
    /// quote.
    pub(super) value: Option<Vec<u8>>,
    pub(super) rest: &'a [u8],
}

/// Parses one word: `"..."` with Go's escapes, `'...'` verbatim, or a run of non-space bytes.
/// `text` must not begin with a space.
pub(super) fn first_word(text: &[u8]) -> Result<Word<'_>, Failure> {
    let unclosed = |rest| Word { value: None, rest };
    Ok(match text {
        [b'"', rest @ ..] if !has_closing_quote(rest) => unclosed(rest),
        [b'"', ..] => {
            let invalid = || Failure::new(ExitStatus::InvalidInput, "invalid syntax");
            let (value, rest) = scan_quoted(text).ok_or_else(invalid)?;
            Word { value: Some(value), rest }
        }
        [b'\'', rest @ ..] => match rest.iter().position(|byte| *byte == b'\'') {
            Some(end) => Word { value: Some(rest[..end].to_vec()), rest: &rest[end + 1..] },
            None => unclosed(rest),
        },
        _ => {
            let end = text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len());
            Word { value: Some(text[..end].to_vec()), rest: &text[end..] }
        }
    })
}

/// The words of a line.
#[derive(Default)]
pub(super) struct Words {
    pub(super) words: Vec<Vec<u8>>,
    /// Whether an unterminated quote was skipped.
    pub(super) has_open_quote: bool,
}

pub(super) fn split_words(line: &[u8]) -> Result<Words, Failure> {
    let mut found = Words::default();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let word = first_word(rest)?;
        found.has_open_quote |= word.value.is_none();
        found.words.extend(word.value);
        rest = word.rest.trim_ascii_start();
    }
    Ok(found)
}

/// Whether `text`, which follows a double quote, contains the closing quote.
fn has_closing_quote(text: &[u8]) -> bool {
    let mut index = 0;
    loop {
        match text.get(index) {
            None => return false,
            Some(b'"') => return true,
            Some(b'\\') => index += 2,
            Some(_) => index += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctl_07_words_are_split_as_by_a_shell() {
        for (line, words) in [
            ("get a b", vec![&b"get"[..], b"a", b"b"]),
            (r#"put "a b"  c"#, vec![b"put", b"a b", b"c"]),
            (r#"put 'x y' "z\tq\xff""#, vec![b"put", b"x y", b"z\tq\xff"]),
            (r#"put k "unterminated"#, vec![b"put", b"k", b"unterminated"]),
            (r#"put a b"c d"e"#, vec![b"put", b"a", b"b\"c", b"d\"e"]),
            (r#"put k """#, vec![b"put", b"k", b""]),
            ("put k ''", vec![b"put", b"k", b""]),
        ] {
            assert_eq!(split_words(line.as_bytes()).expect(line).words, words, "{line}");
        }
        assert!(split_words(br#"put "\q" v"#).is_err());
    }
}
