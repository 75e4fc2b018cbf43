//! Shows any bytes as text, and reads them back without a loss.
//!
//! `\\` is a backslash, `\r` a carriage return, and `\xNN` any byte.

use std::fmt::Write;
use std::str::Bytes;

use coracle_api::console::Data;
use coracle_api::hidden::is_hidden;

fn is_layout(letter: char) -> bool {
    matches!(letter, '\n' | '\t')
}

/// The bytes as a text that needs no escapes, if they are one.
pub(crate) fn plain(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.chars().all(|it| !is_hidden(it) || is_layout(it)))
}

/// With escapes, in one line.
pub(crate) fn line(bytes: &[u8]) -> String {
    escape(bytes, is_hidden)
}

/// With escapes, except for line feeds and tabs.
pub(crate) fn lines(bytes: &[u8]) -> String {
    escape(bytes, |letter| is_hidden(letter) && !is_layout(letter))
}

/// The beginning of a value in one line. It is only for reading.
pub(crate) fn preview(bytes: &[u8]) -> String {
    plain(bytes).map_or_else(|| line(bytes), |text| text.replace('\n', " ↵ "))
}

fn escape(bytes: &[u8], needs_escape: fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    let hex = |text: &mut String, bytes: &[u8]| {
        bytes.iter().for_each(|byte| _ = write!(text, "\\x{byte:02x}"));
    };
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\\' => text.push_str("\\\\"),
                '\r' => text.push_str("\\r"),
                _ if needs_escape(letter) => {
                    hex(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(letter),
            }
        }
        hex(&mut text, chunk.invalid());
    }
    text
}

/// The bytes of a text with escapes. `None` if a backslash begins none.
pub(crate) fn parse(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), text.bytes());
    while let Some(byte) = rest.next() {
        bytes.push(if byte == b'\\' { escaped_byte(&mut rest)? } else { byte });
    }
    Some(bytes)
}

/// The bytes that a user is typing. An unfinished escape stands for itself.
pub(crate) fn typed(text: &str) -> Data {
    unescape(text, b'\\', escaped_byte)
}

/// Replaces each `sign` and what `read` accepts after it with the byte that `read` returns.
pub(crate) fn unescape(text: &str, sign: u8, read: fn(&mut Bytes) -> Option<u8>) -> Data {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(mut byte) = rest.next() {
        let mut ahead = rest.clone();
        if byte == sign
            && let Some(escaped) = read(&mut ahead)
        {
            byte = escaped;
            rest = ahead;
        }
        bytes.push(byte);
    }
    Data(bytes)
}

/// Reads what follows a backslash.
fn escaped_byte(rest: &mut Bytes) -> Option<u8> {
    match rest.next()? {
        b'\\' => Some(b'\\'),
        b'r' => Some(b'\r'),
        b'x' => hex_byte(rest),
        _ => None,
    }
}

/// Reads two hexadecimal digits.
pub(crate) fn hex_byte(digits: &mut Bytes) -> Option<u8> {
    let mut digit = || char::from(digits.next()?).to_digit(16);
    Some((digit()? * 16 + digit()?) as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_are_read_back_unchanged() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [&all, "a\r\nb\n\\x41 ä \u{202e}".as_bytes(), b""] {
            assert_eq!(parse(&line(bytes)).as_deref(), Some(bytes));
            assert_eq!(parse(&lines(bytes)).as_deref(), Some(bytes));
            assert!(plain(lines(bytes).as_bytes()).is_some());
        }
        assert_eq!(lines(b"a\r\n\xff"), "a\\r\n\\xff");
    }

    #[test]
    fn a_text_that_a_field_would_change_is_not_plain() {
        assert_eq!(plain(b"a\\b\n\tc"), Some("a\\b\n\tc"));
        assert_eq!([plain(b"a\r\n"), plain(b"\0"), plain(b"\xff")], [None; 3]);
    }

    #[test]
    fn an_escape_that_is_being_typed_stands_for_itself() {
        assert_eq!(&*typed(r"\xff\\\q\x4"), b"\xff\\\\q\\x4");
    }

    #[test]
    fn an_incomplete_escape_is_refused() {
        for text in ["\\", "\\x4", "\\xg0", "\\q"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
