//! Key ranges, and the formatting of keys and values for display.

use std::fmt;
use std::ops::Bound;

use bytes::Bytes;
use coracle_api::go::quote;

/// Reports truncate keys and values to these lengths, in bytes.
const MAX_KEY_DISPLAY_BYTES: usize = 120;
const MAX_VALUE_DISPLAY_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyRange {
    pub start: Bytes,
    /// The exclusive end; `None` if the range is unbounded.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// The range that a request's `key` and `range_end` specify.
    pub fn new(key: &Bytes, range_end: &Bytes) -> KeyRange {
        match &range_end[..] {
            [] => KeyRange::single(key),
            [0] => KeyRange { start: key.clone(), end: None },
            _ => KeyRange { start: key.clone(), end: Some(range_end.max(key).clone()) },
        }
    }

    pub fn single(key: &Bytes) -> KeyRange {
        KeyRange { start: key.clone(), end: Some([key, &[0][..]].concat().into()) }
    }

    pub fn prefix(prefix: &[u8]) -> KeyRange {
        let last = prefix.iter().rposition(|byte| *byte < 0xff);
        let end = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat().into());
        KeyRange { start: Bytes::copy_from_slice(prefix), end }
    }

    pub fn is_single(&self) -> bool {
        self.end.as_ref().and_then(|end| end.strip_suffix(&[0])) == Some(&self.start)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.end.as_ref().is_none_or(|end| *key < end[..])
    }

    pub fn overlaps(&self, other: &KeyRange) -> bool {
        self.contains(&other.start) || other.contains(&self.start)
    }

    pub fn covers(&self, other: &KeyRange) -> bool {
        let ends_later = |own: &Bytes| other.end.as_ref().is_some_and(|end| end <= own);
        self.start <= other.start && self.end.as_ref().is_none_or(ends_later)
    }

    pub fn bounds(&self) -> (Bound<&Bytes>, Bound<&Bytes>) {
        (Bound::Included(&self.start), self.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// A short name for the range, for use in a sentence.
    pub fn name(&self) -> String {
        match self.start[..] == [0] && self.end.is_none() {
            true => "all keys".to_owned(),
            false => format_key(&self.start),
        }
    }
}

/// Formats the range as the arguments of `etcdctl get`.
impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = format_key(&self.start);
        match &self.end {
            _ if self.is_single() => write!(f, "{start}"),
            None if self.start[..] == [0] => write!(f, "\"\" --prefix"),
            _ if *self == KeyRange::prefix(&self.start) => write!(f, "{start} --prefix"),
            None => write!(f, "{start} --from-key"),
            Some(end) => write!(f, "{start} {}", format_key(end)),
        }
    }
}

/// The prefix of `key` up to and including its last slash, or the whole key if it has none.
pub(crate) fn directory(key: &[u8]) -> &[u8] {
    key.iter().rposition(|byte| *byte == b'/').map_or(key, |slash| &key[..=slash])
}

/// The directory of `key`, or a top-level key, with `#` for each word that has a digit,
/// so that the keys of one purpose are equal although they contain IDs.
pub(crate) fn family(key: &[u8]) -> Vec<u8> {
    let is_same_class = |a: &u8, b: &u8| a.is_ascii_alphanumeric() == b.is_ascii_alphanumeric();
    let stem = if directory(key) == b"/" { key } else { directory(key) };
    let words = stem.chunk_by(is_same_class);
    let words =
        words.map(|word| if word.iter().any(u8::is_ascii_digit) { &b"#"[..] } else { word });
    words.flatten().copied().collect()
}

/// Whether the last segment of `key` has a digit, as an ID has.
pub(crate) fn is_numbered(key: &[u8]) -> bool {
    key.iter().rev().take_while(|byte| **byte != b'/').any(u8::is_ascii_digit)
}

pub(crate) fn format_key(key: &[u8]) -> String {
    format_bytes(key, MAX_KEY_DISPLAY_BYTES)
}

pub(crate) fn format_value(value: &[u8]) -> String {
    format_bytes(value, MAX_VALUE_DISPLAY_BYTES)
}

/// Truncates to `limit`, and quotes and escapes everything but a plain word, so that a key cannot
/// inject terminal commands.
fn format_bytes(bytes: &[u8], limit: usize) -> String {
    let is_continuation = |index: &usize| bytes.get(*index).is_some_and(|it| it & 0xc0 == 0x80);
    let end = (limit..limit + 3).find(|index| !is_continuation(index)).unwrap_or(limit);
    let quoted = quote(&bytes[..bytes.len().min(end)]);
    let inner = &quoted[1..quoted.len() - 1];
    let text = if inner.is_empty() || inner.contains([' ', '\\']) { &quoted } else { inner };
    format!("{text}{}", if bytes.len() > end { "…" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_formatted_as_in_etcdctl_and_keys_are_escaped() {
        let range =
            |key: &'static [u8], end: &'static [u8]| KeyRange::new(&key.into(), &end.into());
        assert_eq!(range(b"a/", b"a0").to_string(), "a/ --prefix");
        assert_eq!(range(b"\0", b"\0").to_string(), "\"\" --prefix");
        assert_eq!(range(b"a b", b"").to_string(), "\"a b\"");
        assert_eq!(range(b"\x1b[2J\xff", b"z").to_string(), "\"\\x1b[2J\\xff\" z");
        assert_eq!(format_value("ä".repeat(13).as_bytes()), "ä".repeat(12) + "…");
        assert!(range(b"a", b"c").covers(&range(b"b", b"")) && !range(b"b", b"a").contains(b"b"));
    }
}
