//! Incrementally splits a streamed body into its JSON values.
//!
//! `serde_json` cannot resume a value of which only a part has arrived.

use bytes::{Buf, Bytes, BytesMut};

use crate::{MalformedMessage, Method};

/// A buffer that has never exceeded this size is reused for the next values.
const MAX_REUSED_BUFFER_BYTES: usize = 4 * 1024;

/// Finds the ends of JSON values in a growing buffer, and reads every byte only once.
///
/// The splitter does not validate the values; the JSON parser does that later.
#[derive(Debug, Default)]
pub struct JsonSplitter {
    buffer: BytesMut,
    /// Peak length of `buffer` since it was allocated.
    peak_len: usize,
    /// The number of bytes in `buffer` that have been scanned.
    scanned: usize,
    /// The number of open brackets and braces.
    depth: usize,
    in_string: bool,
    /// Whether the last byte was a backslash in a string.
    escaped: bool,
    /// Whether the last chunk ended with a newline, which a host appends to each WebSocket message.
    is_at_line_end: bool,
}

impl JsonSplitter {
    /// Appends a chunk of the body.
    ///
    /// # Errors
    /// Returns gRPC's "message larger than max" error if the buffer would contain more than `limit`
    /// bytes.
    pub fn push(&mut self, bytes: &[u8], limit: usize) -> Result<(), String> {
        let length = self.buffer.len() + bytes.len();
        if length > limit {
            return Err(format!(
                "grpc: received message larger than max ({length} bytes of JSON vs. {limit})"
            ));
        }
        self.buffer.extend_from_slice(bytes);
        self.peak_len = self.peak_len.max(length);
        self.is_at_line_end = bytes.ends_with(b"\n");
        Ok(())
    }

    /// The number of bytes that [`JsonSplitter::take`] has neither returned nor skipped.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Removes and returns the next complete value.
    pub fn take(&mut self) -> Option<Bytes> {
        if self.scanned == 0 {
            self.begin_value();
        }
        loop {
            // Fast path: skip through strings, which hold the keys and values and so most of a
            // body.
            if self.in_string && !self.escaped {
                let unread = &self.buffer[self.scanned..];
                self.scanned += memchr::memchr2(b'"', b'\\', unread).unwrap_or(unread.len());
            }
            let byte = *self.buffer.get(self.scanned)?;
            // A top-level number or literal ends at whitespace.
            if self.depth == 0 && !self.in_string && self.scanned > 0 && byte.is_ascii_whitespace()
            {
                return Some(self.split_value());
            }
            self.scanned += 1;
            if self.scan_byte(byte) {
                return Some(self.split_value());
            }
        }
    }

    /// Updates the scanner's state with `byte`, and returns whether it ends a value.
    fn scan_byte(&mut self, byte: u8) -> bool {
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
    pub fn take_remainder(&mut self) -> Option<Bytes> {
        let rest = std::mem::take(self).buffer.freeze();
        (!rest.trim_ascii().is_empty()).then_some(rest)
    }

    /// Checks the text after the only request of a call to `method`, and returns whether the next
    /// chunk must be checked too. A WebSocket stays open, so only the request's message counts.
    ///
    /// # Errors
    /// etcd ignores this text, but one brace too many can leave a transaction's comparisons there.
    /// So only whitespace may follow a transaction.
    pub fn check_trailing_text(
        &mut self,
        method: &Method,
        is_socket: bool,
    ) -> Result<bool, MalformedMessage> {
        if method.name() != "Txn" {
            return Ok(false);
        }
        self.begin_value();
        if !self.buffer.is_empty() {
            let text = "text follows the end of the transaction: check its braces";
            return Err(MalformedMessage(text.to_owned()));
        }
        Ok(!(is_socket && self.is_at_line_end))
    }

    fn split_value(&mut self) -> Bytes {
        let value = self.buffer.split_to(self.scanned).freeze();
        self.scanned = 0;
        self.begin_value();
        value
    }

    /// Skips whitespace, and reallocates a large buffer that is mostly unused: its remaining bytes
    /// would pin the whole allocation for the lifetime of the stream.
    fn begin_value(&mut self) {
        let blanks = self.buffer.len() - self.buffer.trim_ascii_start().len();
        self.buffer.advance(blanks);
        if self.peak_len > MAX_REUSED_BUFFER_BYTES && self.buffer.len() <= self.peak_len / 4 {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.peak_len = self.buffer.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_shrinks_after_a_large_value() {
        let mut reader = JsonSplitter::default();
        let text = format!("\"{}\"\n{{\"a\":", "x".repeat(100_000));
        reader.push(text.as_bytes(), usize::MAX).unwrap();
        assert!(reader.take().unwrap().is_unique(), "the reader shares the value's memory");
        assert_eq!((reader.take(), reader.buffered()), (None, 5));
        reader.push(b"1}", usize::MAX).unwrap();
        assert_eq!(reader.take().unwrap(), "{\"a\":1}");
    }
}
