//! The record format in redb: a value or its locator, followed by a checksum.

use bytes::Bytes;

use super::Bucket;
use super::values::{Locator, StoredValue};

/// The length of the checksum after each value, in bytes.
pub(super) const CHECKSUM_BYTES: usize = 4;
/// Added to the bucket's number in a locator's checksum, to distinguish locators from inline
/// values.
pub(super) const LOCATOR_TAG: u8 = 0x80;

/// A record without its checksum.
#[derive(Clone, Copy)]
pub(super) enum Record<'a> {
    Value(&'a [u8]),
    Locator(Locator),
}

impl Record<'_> {
    /// Replaces the contents of `stored` with this record and its checksum.
    pub(super) fn encode(self, bucket: Bucket, key: &[u8], stored: &mut Vec<u8>) {
        let (tag, content) = match self {
            Record::Value(value) => (0, value),
            Record::Locator(locator) => (LOCATOR_TAG, &locator.encode()[..]),
        };
        stored.clear();
        stored.extend_from_slice(content);
        stored.extend(checksum(bucket as u8 + tag, key, content).to_le_bytes());
    }

    pub(super) fn value_length(self) -> usize {
        match self {
            Record::Value(value) => value.len(),
            Record::Locator(locator) => locator.length(),
        }
    }

    /// Parses the record in `stored`; `None` if it fails its checksum.
    pub(super) fn verify<'a>(bucket: Bucket, key: &[u8], stored: &'a [u8]) -> Option<Record<'a>> {
        // Try the locator first: few values have a locator's length, so this rarely computes two
        // checksums.
        if let Some(locator) = stored_locator(bucket, key, stored) {
            return Some(Record::Locator(locator));
        }
        let (value, sum) = stored.split_last_chunk::<CHECKSUM_BYTES>()?;
        let is_intact = u32::from_le_bytes(*sum) == checksum(bucket as u8, key, value);
        is_intact.then_some(Record::Value(value))
    }
}

impl From<Record<'_>> for StoredValue {
    fn from(record: Record<'_>) -> StoredValue {
        match record {
            Record::Value(value) => StoredValue::Value(Bytes::copy_from_slice(value)),
            Record::Locator(locator) => StoredValue::Located(locator),
        }
    }
}

/// The locator in `stored`; `None` if the record is an inline value or is corrupt.
pub(super) fn stored_locator(bucket: Bucket, key: &[u8], stored: &[u8]) -> Option<Locator> {
    let (bytes, sum) = stored.split_last_chunk::<CHECKSUM_BYTES>()?;
    let locator = Locator::decode(bytes)?;
    let expected = checksum(bucket as u8 + LOCATOR_TAG, key, bytes);
    (u32::from_le_bytes(*sum) == expected).then_some(locator)
}

/// The checksum of a record. It includes the bucket's number and the key, so that a misplaced
/// record is detected.
pub(super) fn checksum(bucket: u8, key: &[u8], value: &[u8]) -> u32 {
    let key_checksum = crc32c::crc32c_append(crc32c::crc32c(&[bucket]), key);
    crc32c::crc32c_append(key_checksum, value)
}
