//! Revisions of changes, and their encoding as keys in the backend.

use std::fmt;

use bytes::Bytes;

/// The size of an encoded revision: main, `_`, sub.
const REVISION_BYTES: usize = 17;
/// The byte that is appended to the encoded revision of a tombstone.
const TOMBSTONE_MARK: u8 = b't';

/// The revision of one change of one key, and whether it is a put or a tombstone. Ordered by main,
/// then sub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    /// The store's revision.
    pub main: i64,
    sub_and_kind: SubAndKind,
}

/// Twice the sub-revision, plus one for a tombstone. Packed to save memory, because the index holds
/// at least one per key.
pub(super) type SubAndKind = u32;

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}, {}", self.main, self.sub())
    }
}

impl Revision {
    /// A put at revision `main` and sub-revision `sub`.
    pub fn put(main: i64, sub: u32) -> Revision {
        assert!(sub < 1 << 31, "more than 2^31 changes in one revision");
        Revision { main, sub_and_kind: sub << 1 }
    }

    /// A tombstone at revision `main` and sub-revision `sub`.
    pub fn tombstone(main: i64, sub: u32) -> Revision {
        assert!(sub < 1 << 31, "more than 2^31 changes in one revision");
        Revision { main, sub_and_kind: sub << 1 | 1 }
    }

    /// Builds a revision from its two fields; see [`Revision::sub_and_kind`].
    pub(super) fn from_parts(main: i64, sub_and_kind: SubAndKind) -> Revision {
        Revision { main, sub_and_kind }
    }

    pub(super) fn sub_and_kind(self) -> SubAndKind {
        self.sub_and_kind
    }

    /// The sub-revision: the position of the change within its revision, from 0.
    pub fn sub(self) -> u32 {
        self.sub_and_kind >> 1
    }

    pub fn is_tombstone(self) -> bool {
        self.sub_and_kind & 1 == 1
    }

    /// The change's key in the backend.
    pub fn stored_key(self) -> StoredKey {
        let mut bytes = [TOMBSTONE_MARK; REVISION_BYTES + 1];
        bytes[..8].copy_from_slice(&self.main.to_be_bytes());
        bytes[8] = b'_';
        bytes[9..REVISION_BYTES].copy_from_slice(&u64::from(self.sub()).to_be_bytes());
        StoredKey { bytes, tombstone: self.is_tombstone() }
    }

    /// Decodes a key of the backend; `None` if it is invalid.
    pub fn from_stored_key(stored: &[u8]) -> Option<Revision> {
        let (main, rest) = stored.split_first_chunk::<8>()?;
        let (sub, mark) = rest.strip_prefix(b"_")?.split_first_chunk::<8>()?;
        let sub = u32::try_from(u64::from_be_bytes(*sub)).ok().filter(|sub| *sub < 1 << 31)?;
        match mark {
            [] => Some(Revision::put(i64::from_be_bytes(*main), sub)),
            [TOMBSTONE_MARK] => Some(Revision::tombstone(i64::from_be_bytes(*main), sub)),
            _ => None,
        }
    }
}

/// A change's key in the backend, without an allocation.
#[derive(Clone, Copy)]
pub struct StoredKey {
    bytes: [u8; REVISION_BYTES + 1],
    tombstone: bool,
}

impl AsRef<[u8]> for StoredKey {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..REVISION_BYTES + usize::from(self.tombstone)]
    }
}

impl From<StoredKey> for Bytes {
    fn from(key: StoredKey) -> Bytes {
        Bytes::copy_from_slice(key.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rev_01_stored_keys_match_etcd_format() {
        let put = Revision::put(0x0102, 3).stored_key();
        assert_eq!(put.as_ref(), b"\0\0\0\0\0\0\x01\x02_\0\0\0\0\0\0\0\x03");
        let tombstone = Revision::tombstone(5, 0).stored_key();
        assert_eq!(tombstone.as_ref(), b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0t");
    }

    #[test]
    fn stored_keys_round_trip_and_preserve_order() {
        let changes = [
            Revision::put(1, 0),
            Revision::put(2, 0),
            Revision::tombstone(2, 1),
            Revision::put(300, 7),
        ];
        for pair in changes.windows(2) {
            assert!(pair[0] < pair[1]);
            assert!(pair[0].stored_key().as_ref() < pair[1].stored_key().as_ref());
        }
        for change in changes {
            assert_eq!(Revision::from_stored_key(change.stored_key().as_ref()), Some(change));
        }
        for bad in [&b""[..], b"\0\0\0\0\0\0\0\x05", b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0x"] {
            assert_eq!(Revision::from_stored_key(bad), None);
        }
    }
}
