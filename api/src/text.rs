//! Tolerant parsing of text files and lists, including byte-order marks and UTF-16, as Windows
//! editors write them.

use std::borrow::Cow;

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
const UTF16_LE_BOM: [u8; 2] = [0xff, 0xfe];
const UTF16_BE_BOM: [u8; 2] = [0xfe, 0xff];

/// Whether `bytes` start with a UTF-16 byte-order mark.
pub fn is_utf16(bytes: &[u8]) -> bool {
    bytes.starts_with(&UTF16_LE_BOM) || bytes.starts_with(&UTF16_BE_BOM)
}

/// The text in `bytes` as UTF-8 without a byte-order mark. Bytes without a mark are returned
/// unchanged.
pub fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let read: fn([u8; 2]) -> u16 = match bytes.first_chunk() {
        Some(&UTF16_LE_BOM) => u16::from_le_bytes,
        Some(&UTF16_BE_BOM) => u16::from_be_bytes,
        _ => return Cow::Borrowed(bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes)),
    };
    let (units, _) = bytes[2..].as_chunks();
    let units: Vec<u16> = units.iter().copied().map(read).collect();
    Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
}

/// Strips surrounding whitespace and one pair of quotes, which environment files and YAML lists may
/// leave in place.
pub fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = ['"', '\''].iter().find_map(|quote| {
        let inner = text.strip_prefix(*quote)?.strip_suffix(*quote)?;
        (!inner.contains(*quote)).then_some(inner)
    });
    inner.unwrap_or(text).trim()
}

/// Splits a comma-separated list, dropping whitespace, quotes and empty items.
pub fn split_list(list: &str) -> impl Iterator<Item = &str> {
    unquoted(list).split(',').map(unquoted).filter(|item| !item.is_empty())
}

/// Splits a list of URLs or addresses at commas or whitespace. The list may be enclosed in
/// brackets: etcdctl prints it that way, and accepted that form until 3.2.
pub fn split_addresses(list: &str) -> impl Iterator<Item = &str> {
    let list = unquoted(list);
    let inner = list.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    // Do not mistake the brackets of an IPv6 address for those of the list.
    let inner = inner.filter(|inner| !inner.contains('[') || inner.starts_with('['));
    split_list(inner.unwrap_or(list)).flat_map(str::split_whitespace).map(unquoted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_accepts_utf8_and_utf16() {
        let units = "a: ä".encode_utf16();
        let little: Vec<u8> = units.clone().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units.flat_map(u16::to_be_bytes).collect();
        for saved in [
            "a: ä".as_bytes(),
            "\u{feff}a: ä".as_bytes(),
            &[&UTF16_LE_BOM[..], &little].concat(),
            &[&UTF16_BE_BOM[..], &big].concat(),
        ] {
            assert_eq!(decode(saved), "a: ä".as_bytes());
        }
        assert_eq!(decode(b"\xff"), &b"\xff"[..]);
    }

    #[test]
    fn list_parsing_accepts_all_separators_and_quotes() {
        for list in ["a,b", " a , b ", "\"a,b\"", "'a', 'b'", "\"a\",\"b\",", ",a,,b\n"] {
            assert_eq!(split_list(list).collect::<Vec<_>>(), ["a", "b"], "{list:?}");
        }
        assert_eq!(split_list(" \"\" ").count(), 0);
        for list in ["a:1,b:2", "[a:1,b:2]", "a:1 b:2", "\"[a:1, b:2]\"", "[a:1 b:2]\n"] {
            assert_eq!(split_addresses(list).collect::<Vec<_>>(), ["a:1", "b:2"], "{list:?}");
        }
        for list in ["[::1]:1,[::2]:2", "[[::1]:1,[::2]:2]"] {
            assert_eq!(
                split_addresses(list).collect::<Vec<_>>(),
                ["[::1]:1", "[::2]:2"],
                "{list:?}"
            );
        }
        assert_eq!(unquoted("it's"), "it's");
    }
}
