//! HPACK (RFC 7541): decodes the header blocks of clients, and encodes those of the server.

mod block;
mod huffman;
mod table;

pub use self::block::Block;
use self::table::{DynamicTable, ENTRY_OVERHEAD};

/// The buffer for literal fields shrinks to this size after each block.
const KEEP_BYTES: usize = 16 * 1024;

/// A list of header fields, in one allocation for their text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    text: Vec<u8>,
    /// Where each field's name and value end in `text`.
    ends: Vec<(u32, u32)>,
    /// The size as RFC 9113 counts it (6.5.2).
    size: usize,
}

impl Fields {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Name and value of each field, in the client's order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.skip(0)
    }

    /// As [`Fields::iter`], without the first `count` fields.
    pub(crate) fn skip(&self, count: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
        (count..self.ends.len()).filter_map(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let (name, value) = *self.ends.get(index)?;
        let start = index.checked_sub(1).and_then(|index| self.ends.get(index));
        let start = start.map_or(0, |(_, end)| *end as usize);
        Some((self.text.get(start..name as usize)?, self.text.get(name as usize..value as usize)?))
    }

    /// Adds a field, unless the list would become larger than `most`. Its size is counted in any
    /// case.
    fn push(&mut self, name: &[u8], value: &[u8], most: usize) {
        self.size += name.len() + value.len() + ENTRY_OVERHEAD;
        if self.size > most {
            return;
        }
        self.text.extend_from_slice(name);
        let name = self.text.len() as u32;
        self.text.extend_from_slice(value);
        self.ends.push((name, self.text.len() as u32));
    }
}

/// Decodes the header blocks of one connection.
pub(crate) struct Decoder {
    table: DynamicTable,
    /// The name and value of a literal field.
    literal: Vec<u8>,
    /// The largest list of fields.
    max_list: usize,
}

/// Header fields, or the fact that there were too many.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decoded {
    Fields(Fields),
    TooLarge,
}

impl Decoder {
    pub(crate) fn new(max_list: usize) -> Decoder {
        Decoder { table: DynamicTable::new(), literal: Vec::new(), max_list }
    }

    /// As long as this is the same, equal blocks mean equal fields.
    pub(crate) fn version(&self) -> u64 {
        self.table.version()
    }

    /// Decodes a whole block; returns `None` if it is invalid, after which nothing further can be
    /// decoded.
    ///
    /// A list that is too large is decoded to its end as well, because later blocks refer to its
    /// fields, but its fields are not stored.
    pub(crate) fn decode(&mut self, mut block: &[u8]) -> Option<Decoded> {
        let mut fields =
            Fields { text: Vec::with_capacity(256), ends: Vec::with_capacity(12), size: 0 };
        while let Some(first) = block.first().copied() {
            if first & 0x80 != 0 {
                let index = integer(&mut block, 7)?;
                let (name, value) = self.table.get(index)?;
                fields.push(name, value, self.max_list);
            } else if first & 0xc0 == 0x40 {
                let name = self.literal(&mut block, 6)?;
                let (name, value) = self.literal.split_at(name);
                fields.push(name, value, self.max_list);
                self.table.insert(name, value);
            } else if first & 0xe0 == 0x20 {
                // The size changes only at the beginning of a block (RFC 7541, 4.2).
                if fields.size > 0 {
                    return None;
                }
                self.table.resize(integer(&mut block, 5)?)?;
            } else {
                let name = self.literal(&mut block, 4)?;
                let (name, value) = self.literal.split_at(name);
                fields.push(name, value, self.max_list);
            }
        }
        self.literal.clear();
        self.literal.shrink_to(KEEP_BYTES);
        let is_too_large = fields.size > self.max_list;
        Some(if is_too_large { Decoded::TooLarge } else { Decoded::Fields(fields) })
    }

    /// Reads a literal field into `self.literal`; returns the length of its name. The name may be
    /// that of an entry, whose index is in the lower `bits` of the first byte.
    fn literal(&mut self, block: &mut &[u8], bits: u32) -> Option<usize> {
        self.literal.clear();
        match integer(block, bits)? {
            0 => string(block, &mut self.literal)?,
            index => self.literal.extend_from_slice(self.table.get(index)?.0),
        }
        let name = self.literal.len();
        string(block, &mut self.literal)?;
        Some(name)
    }
}

/// Reads an integer whose first part is in the lower `bits` of the first byte (RFC 7541, 5.1).
fn integer(block: &mut &[u8], bits: u32) -> Option<usize> {
    let (first, mut rest) = block.split_first()?;
    let most = (1_usize << bits) - 1;
    let mut value = usize::from(*first) & most;
    if value == most {
        // Four bytes more are enough for every length and index that can be valid.
        for shift in [0, 7, 14, 21] {
            let (next, after) = rest.split_first()?;
            rest = after;
            value += usize::from(next & 0x7f) << shift;
            if next & 0x80 == 0 {
                *block = rest;
                return Some(value);
            }
        }
        return None;
    }
    *block = rest;
    Some(value)
}

/// Reads a string (RFC 7541, 5.2) and appends it to `output`.
fn string(block: &mut &[u8], output: &mut Vec<u8>) -> Option<()> {
    let is_encoded = block.first()? & 0x80 != 0;
    let length = integer(block, 7)?;
    let (text, rest) = block.split_at_checked(length)?;
    *block = rest;
    if is_encoded {
        return huffman::decode(text, output);
    }
    output.extend_from_slice(text);
    Some(())
}

#[cfg(test)]
mod tests;
