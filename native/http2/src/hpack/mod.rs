//! HPACK (RFC 7541): decodes the header blocks of clients, and encodes those of the server.

mod block;
mod huffman;
mod table;

pub use self::block::HeaderBlock;
use self::table::{DynamicTable, ENTRY_OVERHEAD};

/// The buffer for literal fields shrinks to this size after each block.
const MAX_IDLE_CAPACITY: usize = 16 * 1024;

/// A list of header fields, whose names and values share one allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderFields {
    bytes: Vec<u8>,
    /// Where each field's name and value end in `text`.
    ends: Vec<(u32, u32)>,
    /// The header list size, as RFC 9113 counts it (6.5.2).
    size: usize,
}

impl HeaderFields {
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

    /// Like [`HeaderFields::iter`], without the first `count` fields.
    pub(crate) fn skip(&self, count: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
        (count..self.ends.len()).filter_map(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let (name, value) = *self.ends.get(index)?;
        let start = index.checked_sub(1).and_then(|index| self.ends.get(index));
        let start = start.map_or(0, |(_, end)| *end as usize);
        Some((
            self.bytes.get(start..name as usize)?,
            self.bytes.get(name as usize..value as usize)?,
        ))
    }

    /// Adds a field, unless the list would exceed `max`. Its size is counted either way.
    fn push(&mut self, name: &[u8], value: &[u8], max: usize) {
        self.size += name.len() + value.len() + ENTRY_OVERHEAD;
        if self.size > max {
            return;
        }
        self.bytes.extend_from_slice(name);
        let name = self.bytes.len() as u32;
        self.bytes.extend_from_slice(value);
        self.ends.push((name, self.bytes.len() as u32));
    }
}

/// Decodes the header blocks of one connection.
pub(crate) struct Decoder {
    table: DynamicTable,
    /// Scratch buffer for the name and value of a literal field.
    literal: Vec<u8>,
    /// Maximum header list size.
    max_list_size: usize,
}

/// The result of decoding a header block: its fields, unless the list is too large.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DecodedBlock {
    HeaderFields(HeaderFields),
    TooLarge,
}

impl Decoder {
    pub(crate) fn new(max_list_size: usize) -> Decoder {
        Decoder { table: DynamicTable::new(), literal: Vec::new(), max_list_size }
    }

    /// The dynamic table's version. While it is unchanged, equal blocks decode to equal fields.
    pub(crate) fn version(&self) -> u64 {
        self.table.version()
    }

    /// Decodes a whole block; returns `None` if it is invalid, after which nothing further can be
    /// decoded.
    ///
    /// An oversized header list is still decoded to its end, to keep the dynamic table in sync for
    /// later blocks, but its fields are not returned.
    pub(crate) fn decode(&mut self, mut block: &[u8]) -> Option<DecodedBlock> {
        let mut fields =
            HeaderFields { bytes: Vec::with_capacity(256), ends: Vec::with_capacity(12), size: 0 };
        while let Some(first) = block.first().copied() {
            if first & 0x80 != 0 {
                let index = read_integer(&mut block, 7)?;
                let (name, value) = self.table.get(index)?;
                fields.push(name, value, self.max_list_size);
            } else if first & 0xc0 == 0x40 {
                let name = self.read_literal(&mut block, 6)?;
                let (name, value) = self.literal.split_at(name);
                fields.push(name, value, self.max_list_size);
                self.table.insert(name, value);
            } else if first & 0xe0 == 0x20 {
                // A table size update is allowed only at the start of a block (RFC 7541, 4.2).
                if fields.size > 0 {
                    return None;
                }
                self.table.resize(read_integer(&mut block, 5)?)?;
            } else {
                let name = self.read_literal(&mut block, 4)?;
                let (name, value) = self.literal.split_at(name);
                fields.push(name, value, self.max_list_size);
            }
        }
        self.literal.clear();
        self.literal.shrink_to(MAX_IDLE_CAPACITY);
        let is_too_large = fields.size > self.max_list_size;
        Some(if is_too_large { DecodedBlock::TooLarge } else { DecodedBlock::HeaderFields(fields) })
    }

    /// Reads a literal field into `self.literal`, and returns the length of its name. The name is
    /// either a literal or a table index, which is an integer with a prefix of `bits` bits.
    fn read_literal(&mut self, block: &mut &[u8], bits: u32) -> Option<usize> {
        self.literal.clear();
        match read_integer(block, bits)? {
            0 => read_string(block, &mut self.literal)?,
            index => self.literal.extend_from_slice(self.table.get(index)?.0),
        }
        let name = self.literal.len();
        read_string(block, &mut self.literal)?;
        Some(name)
    }
}

/// Reads an integer with a prefix of `bits` bits (RFC 7541, 5.1).
fn read_integer(block: &mut &[u8], bits: u32) -> Option<usize> {
    let (first, mut rest) = block.split_first()?;
    let max = (1_usize << bits) - 1;
    let mut value = usize::from(*first) & max;
    if value == max {
        // Four continuation bytes are enough for every valid length and index.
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
fn read_string(block: &mut &[u8], output: &mut Vec<u8>) -> Option<()> {
    let is_encoded = block.first()? & 0x80 != 0;
    let length = read_integer(block, 7)?;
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
