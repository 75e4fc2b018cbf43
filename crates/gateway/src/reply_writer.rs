//! Converts a long reply to JSON piece by piece.
//!
//! Fields that a piece has whole are converted like a message of their own, and spliced into the
//! JSON. A nested message that continues in the next piece becomes an open object.

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::{Malformed, write};

/// Converts the replies of one call. Their fields must be in the order of their numbers. A piece
/// must end after a field, or after the length of a nested message.
pub struct ReplyWriter {
    kind: MessageDescriptor,
    /// The messages that have begun, the outermost first.
    open: Vec<Object>,
}

struct Object {
    kind: MessageDescriptor,
    /// The encoded bytes that it still has.
    left: usize,
    /// The last field that was written.
    last: Option<FieldDescriptor>,
}

impl Object {
    /// Writes what precedes a value of `field`.
    fn begin_value(&mut self, field: FieldDescriptor, json: &mut String) {
        match self.last.replace(field.clone()) {
            Some(last) if last == field => return json.push(','),
            Some(last) => json.push_str(if last.is_list() { "]," } else { "," }),
            None => {}
        }
        json.push_str(&name_of(&field));
    }

    fn end(self, json: &mut String) {
        json.push_str(if self.last.is_some_and(|last| last.is_list()) { "]}" } else { "}" });
    }
}

/// The JSON before the first value of `field`.
fn name_of(field: &FieldDescriptor) -> String {
    format!("\"{}\":{}", field.name(), if field.is_list() { "[" } else { "" })
}

impl ReplyWriter {
    pub(crate) fn new(kind: MessageDescriptor) -> ReplyWriter {
        ReplyWriter { kind, open: Vec::new() }
    }

    /// Whether a reply has begun and not ended.
    pub fn has_begun(&self) -> bool {
        !self.open.is_empty()
    }

    /// The JSON that follows that of the reply's earlier pieces.
    ///
    /// # Errors
    /// If `piece` does not continue a reply of the method, which is a bug of the host.
    pub fn write(&mut self, mut piece: Bytes, is_last: bool) -> Result<String, Malformed> {
        if is_last && !self.has_begun() {
            return write(&self.kind, piece);
        }
        let mut json = String::new();
        if !self.has_begun() {
            json.push('{');
            self.open.push(Object { kind: self.kind.clone(), left: usize::MAX, last: None });
        }
        while !piece.is_empty() {
            self.write_fields(&mut piece, &mut json).ok_or_else(|| {
                Malformed(format!("a piece does not continue a {}", self.kind.name()))
            })?;
            while let Some(object) = self.open.pop_if(|object| object.left == 0) {
                object.end(&mut json);
            }
        }
        if is_last && let Some(object) = self.open.pop() {
            object.end(&mut json);
        }
        Ok(json)
    }

    /// As [`ReplyWriter::write`] for a stream, in which each reply is a line with a `result`.
    ///
    /// # Errors
    /// As that method.
    pub fn write_line(&mut self, piece: Bytes, is_last: bool) -> Result<String, Malformed> {
        let start = if self.has_begun() { "" } else { "{\"result\":" };
        let mut line = self.write(piece, is_last)?;
        line.insert_str(0, start);
        line.push_str(if is_last { "}\n" } else { "" });
        Ok(line)
    }

    /// Takes the first fields with the same number from `piece`, or the beginning of a message.
    fn write_fields(&mut self, piece: &mut Bytes, json: &mut String) -> Option<()> {
        let object = self.open.last_mut()?;
        let own = &piece[..piece.len().min(object.left)];
        let mut after_key = own;
        let (number, _) = decode_key(&mut after_key).ok()?;
        let field = object.kind.get_field(number)?;
        object.begin_value(field.clone(), json);
        let whole = whole_fields(own, number);
        if whole == 0 {
            let left = usize::try_from(decode_varint(&mut after_key).ok()?).ok()?;
            let head = own.len() - after_key.len();
            object.left = object.left.checked_sub(head + left)?;
            piece.advance(head);
            json.push('{');
            self.open.push(Object { kind: field.kind().as_message()?.clone(), left, last: None });
            return Some(());
        }
        object.left -= whole;
        let written = write(&object.kind, piece.split_to(whole)).ok()?;
        let end = if field.is_list() { "]}" } else { "}" };
        json.push_str(written[1..].strip_prefix(&name_of(&field))?.strip_suffix(end)?);
        Some(())
    }
}

/// The length of the complete fields with `number` at the beginning of `bytes`.
fn whole_fields(bytes: &[u8], number: u32) -> usize {
    let (mut rest, mut whole) = (bytes, 0);
    let skip = |kind: WireType, rest: &mut &[u8]| {
        skip_field(kind, number, rest, DecodeContext::default()).is_ok()
    };
    while decode_key(&mut rest).is_ok_and(|(next, kind)| next == number && skip(kind, &mut rest)) {
        whole = bytes.len() - rest.len();
    }
    whole
}
