//! Encodes the server's header blocks.
//!
//! These blocks never use the dynamic table, so a block can be encoded once and sent on every
//! connection.

use super::table::STATIC_TABLE;

/// An encoded header block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderBlock(Vec<u8>);

impl HeaderBlock {
    /// A block without fields, for trailers.
    pub fn new() -> HeaderBlock {
        HeaderBlock::default()
    }

    /// A block of response headers with this `:status`.
    pub fn with_status(status: u16) -> HeaderBlock {
        HeaderBlock::new().with(":status", status.to_string().as_bytes())
    }

    /// Adds a field. The name must be lower case.
    #[must_use]
    pub fn with(mut self, name: &str, value: &[u8]) -> HeaderBlock {
        self.put(name, value);
        self
    }

    /// Adds a field in place. The name must be lower case, as for [`HeaderBlock::with`].
    pub fn put(&mut self, name: &str, value: &[u8]) {
        let HeaderBlock(bytes) = self;
        let known = |(entry, text): &(&str, &str)| *entry == name && text.as_bytes() == value;
        if !value.is_empty()
            && let Some(index) = STATIC_TABLE.iter().position(known)
        {
            return put_integer(bytes, 0x80, 7, index + 1);
        }
        match STATIC_TABLE.iter().position(|(entry, _)| *entry == name) {
            Some(index) => put_integer(bytes, 0, 4, index + 1),
            None => {
                bytes.push(0);
                put_string(bytes, name.as_bytes());
            }
        }
        put_string(bytes, value);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Appends an integer with a prefix of `bits` bits; `flags` fills the rest of the first byte (RFC
/// 7541, 5.1).
fn put_integer(output: &mut Vec<u8>, flags: u8, bits: u32, value: usize) {
    let max = (1 << bits) - 1;
    if value < max {
        return output.push(flags | value as u8);
    }
    output.push(flags | max as u8);
    let mut rest = value - max;
    while rest >= 0x80 {
        output.push(0x80 | (rest & 0x7f) as u8);
        rest >>= 7;
    }
    output.push(rest as u8);
}

fn put_string(output: &mut Vec<u8>, text: &[u8]) {
    put_integer(output, 0, 7, text.len());
    output.extend_from_slice(text);
}
