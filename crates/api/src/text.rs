//! Text as editors and programs save it: with a byte-order mark, or in UTF-16, as on Windows.

use std::borrow::Cow;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const LITTLE_ENDIAN: [u8; 2] = [0xff, 0xfe];
const BIG_ENDIAN: [u8; 2] = [0xfe, 0xff];

/// Whether `bytes` begin with a byte-order mark of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    bytes.starts_with(&LITTLE_ENDIAN) || bytes.starts_with(&BIG_ENDIAN)
}

/// The text in `bytes` as UTF-8 without a byte-order mark. Bytes without a mark are returned
/// unchanged.
pub fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let read: fn([u8; 2]) -> u16 = match bytes.first_chunk() {
        Some(&LITTLE_ENDIAN) => u16::from_le_bytes,
        Some(&BIG_ENDIAN) => u16::from_be_bytes,
        _ => return Cow::Borrowed(bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)),
    };
    let (units, _) = bytes[2..].as_chunks();
    let units: Vec<u16> = units.iter().copied().map(read).collect();
    Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
}

/// `text` without surrounding blanks and one pair of quotes, which files of variables and YAML
/// lists may leave in place.
pub fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = ['"', '\''].iter().find_map(|quote| {
        let inner = text.strip_prefix(*quote)?.strip_suffix(*quote)?;
        (!inner.contains(*quote)).then_some(inner)
    });
    inner.unwrap_or(text).trim()
}

/// The items of a list that is separated by commas, without blanks, quotes and empty items.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    unquoted(list).split(',').map(unquoted).filter(|item| !item.is_empty())
}

/// The same for URLs and addresses, which contain no blanks, so blanks separate them too. The list
/// may stand in brackets: etcdctl prints it so, and accepted that until 3.2.
pub fn addresses(list: &str) -> impl Iterator<Item = &str> {
    let list = unquoted(list);
    let inner = list.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    // Brackets of an IPv6 address are not those of the list.
    let inner = inner.filter(|inner| !inner.contains('[') || inner.starts_with('['));
    items(inner.unwrap_or(list)).flat_map(str::split_whitespace).map(unquoted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_in_every_unicode_encoding() {
        let units = "a: ä".encode_utf16();
        let little: Vec<u8> = units.clone().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units.flat_map(u16::to_be_bytes).collect();
        for saved in [
            "a: ä".as_bytes(),
            "\u{feff}a: ä".as_bytes(),
            &[&LITTLE_ENDIAN[..], &little].concat(),
            &[&BIG_ENDIAN[..], &big].concat(),
        ] {
            assert_eq!(decode(saved), "a: ä".as_bytes());
        }
        assert_eq!(decode(b"\xff"), &b"\xff"[..]);
    }

    #[test]
    fn lists_are_read_with_any_separators_and_quotes() {
        for list in ["a,b", " a , b ", "\"a,b\"", "'a', 'b'", "\"a\",\"b\",", ",a,,b\n"] {
            assert_eq!(items(list).collect::<Vec<_>>(), ["a", "b"], "{list:?}");
        }
        assert_eq!(items(" \"\" ").count(), 0);
        for list in ["a:1,b:2", "[a:1,b:2]", "a:1 b:2", "\"[a:1, b:2]\"", "[a:1 b:2]\n"] {
            assert_eq!(addresses(list).collect::<Vec<_>>(), ["a:1", "b:2"], "{list:?}");
        }
        for list in ["[::1]:1,[::2]:2", "[[::1]:1,[::2]:2]"] {
            assert_eq!(addresses(list).collect::<Vec<_>>(), ["[::1]:1", "[::2]:2"], "{list:?}");
        }
        assert_eq!(unquoted("it's"), "it's");
    }
}
