//! Splits a body into its JSON values while it arrives.

use bytes::{Buf, Bytes, BytesMut};

/// A buffer that has never had more bytes than this is kept for the next values.
const KEPT_BYTES: usize = 4 * 1024;

/// Finds the ends of JSON values in a growing buffer, and reads every byte only once.
///
/// It does not check whether the values are valid JSON. The parser does that.
#[derive(Debug, Default)]
pub struct Reader {
    buffer: BytesMut,
    /// The most bytes that `buffer` has had since it was allocated.
    most: usize,
    /// The number of bytes in `buffer` that were read.
    seen: usize,
    /// The number of open brackets and braces.
    depth: usize,
    in_string: bool,
    /// Whether the last byte was a backslash in a string.
    escaped: bool,
}

impl Reader {
    /// Adds a piece of the body.
    ///
    /// # Errors
    /// Returns gRPC's text for a message that is too large if the buffer would contain more than
    /// `limit` bytes.
    pub fn push(&mut self, bytes: &[u8], limit: usize) -> Result<(), String> {
        let length = self.buffer.len() + bytes.len();
        if length > limit {
            return Err(format!(
                "grpc: received message larger than max ({length} bytes of JSON vs. {limit})"
            ));
        }
        self.buffer.extend_from_slice(bytes);
        self.most = self.most.max(length);
        Ok(())
    }

    /// The number of bytes that [`Reader::take`] has neither returned nor skipped.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// The next complete value.
    pub fn take(&mut self) -> Option<Bytes> {
        if self.seen == 0 {
            self.begin_value();
        }
        loop {
            // Strings hold the keys and values, which are most of a body.
            if self.in_string && !self.escaped {
                let unread = &self.buffer[self.seen..];
                self.seen += memchr::memchr2(b'"', b'\\', unread).unwrap_or(unread.len());
            }
            let byte = *self.buffer.get(self.seen)?;
            // A number or a word outside of braces ends at white space.
            if self.depth == 0 && !self.in_string && self.seen > 0 && byte.is_ascii_whitespace() {
                return Some(self.cut());
            }
            self.seen += 1;
            if self.look(byte) {
                return Some(self.cut());
            }
        }
    }

    /// Whether `byte` ends a value.
    fn look(&mut self, byte: u8) -> bool {
        if self.in_string {
            self.in_string = self.escaped || byte != b'"';
            self.escaped = !self.escaped && byte == b'\\';
            return !self.in_string && self.depth == 0;
        }
        match byte {
            b'"' => self.in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }

    /// Returns the incomplete value at the end of the body, if there is one.
    pub fn rest(&mut self) -> Option<Bytes> {
        let rest = std::mem::take(self).buffer.freeze();
        (!rest.trim_ascii().is_empty()).then_some(rest)
    }

    fn cut(&mut self) -> Bytes {
        let value = self.buffer.split_to(self.seen).freeze();
        self.seen = 0;
        self.begin_value();
        value
    }

    /// Skips white space, and replaces a large buffer that is mostly unused: its rest would keep
    /// the whole allocation for as long as the stream lasts.
    fn begin_value(&mut self) {
        let blanks = self.buffer.len() - self.buffer.trim_ascii_start().len();
        self.buffer.advance(blanks);
        if self.most > KEPT_BYTES && self.buffer.len() <= self.most / 4 {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.most = self.buffer.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_value_leaves_no_large_buffer_behind() {
        let mut reader = Reader::default();
        let text = format!("\"{}\"\n{{\"a\":", "x".repeat(100_000));
        reader.push(text.as_bytes(), usize::MAX).unwrap();
        assert!(reader.take().unwrap().is_unique(), "the reader shares the value's memory");
        assert_eq!((reader.take(), reader.buffered()), (None, 5));
        reader.push(b"1}", usize::MAX).unwrap();
        assert_eq!(reader.take().unwrap(), "{\"a\":1}");
    }
}
