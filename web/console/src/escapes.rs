//! Escapes arbitrary bytes as text, and parses that text back losslessly.
//!
//! `\\` is a backslash, `\r` a carriage return, and `\xNN` any byte.

use std::fmt::Write;
use std::str::Bytes;

use coracle_api::console::Data;
use coracle_api::hidden::is_hidden;

fn is_newline_or_tab(ch: char) -> bool {
    matches!(ch, '\n' | '\t')
}

/// Returns the bytes as a string if they are UTF-8 that needs no escaping.
pub(crate) fn as_plain_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| text.chars().all(|it| !is_hidden(it) || is_newline_or_tab(it)))
}

/// Escapes the bytes as a single line.
pub(crate) fn single_line(bytes: &[u8]) -> String {
    escape(bytes, is_hidden)
}

/// Escapes the bytes, but keeps line feeds and tabs.
pub(crate) fn multiline(bytes: &[u8]) -> String {
    escape(bytes, |ch| is_hidden(ch) && !is_newline_or_tab(ch))
}

/// Formats the start of a value as a single line. The result is for display, and cannot be parsed.
pub(crate) fn preview(bytes: &[u8]) -> String {
    as_plain_text(bytes).map_or_else(|| single_line(bytes), |text| text.replace('\n', " ↵ "))
}

fn escape(bytes: &[u8], needs_escape: fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    let hex = |text: &mut String, bytes: &[u8]| {
        bytes.iter().for_each(|byte| _ = write!(text, "\\x{byte:02x}"));
    };
    for chunk in bytes.utf8_chunks() {
        for ch in chunk.valid().chars() {
            match ch {
                '\\' => text.push_str("\\\\"),
                '\r' => text.push_str("\\r"),
                _ if needs_escape(ch) => {
                    hex(&mut text, ch.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(ch),
            }
        }
        hex(&mut text, chunk.invalid());
    }
    text
}

/// Parses escaped text. Returns `None` if it has an invalid escape sequence.
pub(crate) fn parse(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), text.bytes());
    while let Some(byte) = rest.next() {
        bytes.push(if byte == b'\\' { parse_escape(&mut rest)? } else { byte });
    }
    Some(bytes)
}

/// Parses text that the user is still typing. Invalid escape sequences are taken literally.
pub(crate) fn parse_lenient(text: &str) -> Data {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(mut byte) = rest.next() {
        let mut ahead = rest.clone();
        if byte == b'\\'
            && let Some(escaped) = parse_escape(&mut ahead)
        {
            byte = escaped;
            rest = ahead;
        }
        bytes.push(byte);
    }
    Data(bytes)
}

/// Parses the rest of an escape sequence, after the backslash.
fn parse_escape(rest: &mut Bytes) -> Option<u8> {
    match rest.next()? {
        b'\\' => Some(b'\\'),
        b'r' => Some(b'\r'),
        b'x' => parse_hex_byte(rest),
        _ => None,
    }
}

/// Reads two hexadecimal digits.
fn parse_hex_byte(digits: &mut Bytes) -> Option<u8> {
    let mut digit = || char::from(digits.next()?).to_digit(16);
    Some((digit()? * 16 + digit()?) as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arbitrary_bytes_round_trip() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [&all, "a\r\nb\n\\x41 ä \u{202e}".as_bytes(), b""] {
            assert_eq!(parse(&single_line(bytes)).as_deref(), Some(bytes));
            assert_eq!(parse(&multiline(bytes)).as_deref(), Some(bytes));
            assert!(as_plain_text(multiline(bytes).as_bytes()).is_some());
        }
        assert_eq!(multiline(b"a\r\n\xff"), "a\\r\n\\xff");
    }

    #[test]
    fn bytes_that_a_text_field_would_alter_are_not_plain_text() {
        assert_eq!(as_plain_text(b"a\\b\n\tc"), Some("a\\b\n\tc"));
        assert_eq!(
            [as_plain_text(b"a\r\n"), as_plain_text(b"\0"), as_plain_text(b"\xff")],
            [None; 3]
        );
    }

    #[test]
    fn lenient_parsing_takes_invalid_escapes_literally() {
        assert_eq!(&*parse_lenient(r"\xff\\\q\x4"), b"\xff\\\\q\\x4");
    }

    #[test]
    fn strict_parsing_rejects_invalid_escapes() {
        for text in ["\\", "\\x4", "\\xg0", "\\q"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
