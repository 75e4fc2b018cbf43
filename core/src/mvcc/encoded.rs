//! Parts of a response that are encoded already, or whose values are still on the disk.
//!
//! A stored value is an encoded `KeyValue`, so prefixing it with a field number and a length makes
//! it part of a `RangeResponse`.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::revision::Revision;
use crate::backend::{Locator, StoredValue};
use crate::limits::{LARGE_VALUE_BYTES, RANGE_STEP_BYTES};

/// The number of the field `kvs` in `RangeResponse`.
pub(crate) const KVS_FIELD: u32 = 2;

/// Consecutive key-values of a `RangeResponse`, in encoded form.
#[derive(Default)]
pub struct EncodedKvs {
    parts: Vec<EncodedPart>,
    count: usize,
    length: usize,
    memory_bytes: usize,
}

pub enum EncodedPart {
    /// Complete, encoded protobuf fields of the response.
    Fields(Vec<u8>),
    /// A large key-value on the disk.
    Located(Locator),
    /// The revision and length of a key-value that is re-read from the view when it is sent.
    Reread(Revision, u32),
    /// A large key-value in memory, which other readers share.
    Shared(Bytes),
}

impl EncodedPart {
    /// The number of this part's response bytes that are still on disk rather than in memory.
    pub fn bytes_on_disk(&self) -> usize {
        match self {
            EncodedPart::Located(locator) => field_length(locator.length()),
            EncodedPart::Reread(_, length) => field_length(*length as usize),
            EncodedPart::Fields(_) | EncodedPart::Shared(_) => 0,
        }
    }
}

impl EncodedKvs {
    /// Adds a key-value. A small one is kept in memory, unless `reread` gives the revision from
    /// which to re-read it.
    pub(super) fn push(&mut self, stored: StoredValue, reread: Option<Revision>) {
        let length = field_length(stored.length());
        self.count += 1;
        self.length += length;
        let value = match stored {
            StoredValue::Value(value) => value,
            StoredValue::Located(locator) => return self.push_part(EncodedPart::Located(locator)),
        };
        if let Some(change) = reread {
            return self.push_part(EncodedPart::Reread(change, value.len() as u32));
        }
        self.memory_bytes += length;
        if value.len() >= LARGE_VALUE_BYTES {
            return self.push_part(EncodedPart::Shared(value));
        }
        let put = |fields: &mut Vec<u8>| {
            begin_key_value(value.len(), fields);
            fields.extend_from_slice(&value);
        };
        let capacity = match self.parts.last_mut() {
            Some(EncodedPart::Fields(last)) if last.capacity() - last.len() >= length => {
                return put(last);
            }
            // Double the capacity for each new buffer of small values, so that none is reallocated
            // or mostly empty.
            Some(EncodedPart::Fields(last)) => (2 * last.len()).min(RANGE_STEP_BYTES),
            _ => 0,
        };
        let mut fields = Vec::with_capacity(capacity.max(length));
        put(&mut fields);
        self.push_part(EncodedPart::Fields(fields));
    }

    fn push_part(&mut self, part: EncodedPart) {
        self.memory_bytes += size_of::<EncodedPart>();
        self.parts.push(part);
    }

    /// The number of key-values.
    pub fn count(&self) -> usize {
        self.count
    }

    /// The number of bytes that the key-values add to a response.
    pub fn encoded_len(&self) -> usize {
        self.length
    }

    /// The approximate memory of the parts, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn into_parts(self) -> Vec<EncodedPart> {
        self.parts
    }
}

/// The encoded length of a protobuf field with a number below 16 and `length` bytes of content.
pub(crate) fn field_length(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Appends the tag and length prefix of field `number`, whose content has `length` bytes.
pub(crate) fn begin_field(number: u32, length: usize, buffer: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, buffer);
    encode_varint(length as u64, buffer);
}

/// Appends the tag and length prefix of a key-value of `length` bytes in a `RangeResponse`.
pub(crate) fn begin_key_value(length: usize, buffer: &mut Vec<u8>) {
    begin_field(KVS_FIELD, length, buffer);
}
