//! The HPACK header tables: the static table (RFC 7541, Appendix A) and the client's dynamic table.

use std::collections::VecDeque;

/// The static table. Its first entry has the index 1.
#[rustfmt::skip]
pub(super) const STATIC_TABLE: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

/// The per-entry overhead in bytes, added to the lengths of the name and value (RFC 7541, 4.1).
pub(super) const ENTRY_OVERHEAD: usize = 32;
/// The largest size of a client's table: the protocol's default, which this server keeps.
pub(super) const MAX_BYTES: usize = 4096;

struct Entry {
    /// The name and value, concatenated.
    name_and_value: Box<[u8]>,
    /// The length of the name.
    name_len: usize,
}

/// The fields that the client has sent and may refer to, newest first.
pub(super) struct DynamicTable {
    entries: VecDeque<Entry>,
    bytes: usize,
    max_bytes: usize,
    /// Incremented whenever the entries change.
    version: u64,
}

impl DynamicTable {
    pub(super) fn new() -> DynamicTable {
        DynamicTable { entries: VecDeque::new(), bytes: 0, max_bytes: MAX_BYTES, version: 0 }
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// The field with this index, in the static or the dynamic table.
    pub(super) fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        if let Some((name, value)) = STATIC_TABLE.get(index.checked_sub(1)?) {
            return Some((name.as_bytes(), value.as_bytes()));
        }
        let entry = self.entries.get(index - 1 - STATIC_TABLE.len())?;
        Some(entry.name_and_value.split_at(entry.name_len))
    }

    /// Adds a field and evicts older ones to make room. A field larger than the table only empties
    /// it (RFC 7541, 4.4).
    pub(super) fn insert(&mut self, name: &[u8], value: &[u8]) {
        self.version += 1;
        let name_and_value = [name, value].concat().into_boxed_slice();
        let size = name_and_value.len() + ENTRY_OVERHEAD;
        self.evict(self.max_bytes.saturating_sub(size));
        if size <= self.max_bytes {
            self.bytes += size;
            self.entries.push_front(Entry { name_and_value, name_len: name.len() });
        }
    }

    /// Sets the maximum size; returns `None` if it exceeds the allowed limit.
    pub(super) fn resize(&mut self, max_bytes: usize) -> Option<()> {
        if max_bytes > MAX_BYTES {
            return None;
        }
        self.version += 1;
        self.max_bytes = max_bytes;
        self.evict(max_bytes);
        Some(())
    }

    /// Evicts the oldest entries until the table takes at most `limit` bytes.
    fn evict(&mut self, limit: usize) {
        while self.bytes > limit
            && let Some(entry) = self.entries.pop_back()
        {
            self.bytes -= entry.name_and_value.len() + ENTRY_OVERHEAD;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_entries_are_evicted_for_new_ones() {
        let mut table = DynamicTable::new();
        table.resize(3 * (ENTRY_OVERHEAD + 2)).unwrap();
        for name in [b"a", b"b", b"c", b"d"] {
            table.insert(name, b"1");
        }
        let names: Vec<_> = (62..66).map(|index| table.get(index).map(|(name, _)| name)).collect();
        assert_eq!(names, [Some(&b"d"[..]), Some(b"c"), Some(b"b"), None]);
        table.insert(&[b'x'; 100], b"");
        assert!(table.get(62).is_none(), "a field that is too large empties the table");
        assert_eq!(table.bytes, 0);
        assert!(table.resize(MAX_BYTES + 1).is_none());
    }

    #[test]
    fn indexes_begin_at_one() {
        let table = DynamicTable::new();
        assert_eq!(table.get(0), None);
        assert_eq!(table.get(2), Some((&b":method"[..], &b"GET"[..])));
        assert_eq!(table.get(61), Some((&b"www-authenticate"[..], &b""[..])));
        assert_eq!(table.get(62), None);
        assert_eq!(table.get(usize::MAX), None);
    }
}
