//! Converts a long reply to JSON chunk by chunk.
//!
//! Fields that are complete within a chunk are converted as a separate message, and spliced into
//! the JSON. For a nested message that continues in the next chunk, the JSON object is left open.

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::{MalformedMessage, to_json};

/// Converts the replies of one call to JSON. Their fields must be in field-number order. A chunk
/// must end after a field, or after the length prefix of a nested message.
pub struct ReplyWriter {
    descriptor: MessageDescriptor,
    /// Stack of the messages that are still open, outermost first.
    open_objects: Vec<OpenObject>,
}

struct OpenObject {
    descriptor: MessageDescriptor,
    /// Encoded bytes of the message that remain to be converted.
    remaining: usize,
    /// The last field that was written.
    last_field: Option<FieldDescriptor>,
}

impl OpenObject {
    /// Writes the separator and field name that precede a value of `field`.
    fn begin_value(&mut self, field: FieldDescriptor, json: &mut String) {
        match self.last_field.replace(field.clone()) {
            Some(last) if last == field => return json.push(','),
            Some(last) => json.push_str(if last.is_list() { "]," } else { "," }),
            None => {}
        }
        json.push_str(&field_prefix(&field));
    }

    fn end(self, json: &mut String) {
        json.push_str(if self.last_field.is_some_and(|last| last.is_list()) { "]}" } else { "}" });
    }
}

/// The JSON before the first value of `field`.
fn field_prefix(field: &FieldDescriptor) -> String {
    format!("\"{}\":{}", field.name(), if field.is_list() { "[" } else { "" })
}

impl ReplyWriter {
    pub(crate) fn new(descriptor: MessageDescriptor) -> ReplyWriter {
        ReplyWriter { descriptor, open_objects: Vec::new() }
    }

    /// Whether a reply is partially written.
    pub fn is_mid_reply(&self) -> bool {
        !self.open_objects.is_empty()
    }

    /// Converts the next chunk of a reply, and returns the JSON to append.
    ///
    /// # Errors
    /// Fails if `chunk` is not a valid continuation of the reply, which indicates a bug in the
    /// host.
    pub fn write(&mut self, mut chunk: Bytes, is_last: bool) -> Result<String, MalformedMessage> {
        if is_last && !self.is_mid_reply() {
            return to_json(&self.descriptor, chunk);
        }
        let mut json = String::new();
        if !self.is_mid_reply() {
            json.push('{');
            self.open_objects.push(OpenObject {
                descriptor: self.descriptor.clone(),
                remaining: usize::MAX,
                last_field: None,
            });
        }
        while !chunk.is_empty() {
            self.write_fields(&mut chunk, &mut json).ok_or_else(|| {
                MalformedMessage(format!("a piece does not continue a {}", self.descriptor.name()))
            })?;
            while let Some(object) = self.open_objects.pop_if(|object| object.remaining == 0) {
                object.end(&mut json);
            }
        }
        if is_last && let Some(object) = self.open_objects.pop() {
            object.end(&mut json);
        }
        Ok(json)
    }

    /// Like [`ReplyWriter::write`], but for a stream, in which each reply is a line with a
    /// `result`.
    ///
    /// # Errors
    /// Fails in the same cases as `write`.
    pub fn write_line(&mut self, chunk: Bytes, is_last: bool) -> Result<String, MalformedMessage> {
        let start = if self.is_mid_reply() { "" } else { "{\"result\":" };
        let mut line = self.write(chunk, is_last)?;
        line.insert_str(0, start);
        line.push_str(if is_last { "}\n" } else { "" });
        Ok(line)
    }

    /// Consumes and converts the leading fields of `chunk` that share one field number, or the
    /// start of a nested message.
    fn write_fields(&mut self, chunk: &mut Bytes, json: &mut String) -> Option<()> {
        let object = self.open_objects.last_mut()?;
        let own = &chunk[..chunk.len().min(object.remaining)];
        let mut after_key = own;
        let (number, _) = decode_key(&mut after_key).ok()?;
        let field = object.descriptor.get_field(number)?;
        object.begin_value(field.clone(), json);
        let whole = complete_fields_len(own, number);
        if whole == 0 {
            let remaining = usize::try_from(decode_varint(&mut after_key).ok()?).ok()?;
            let head = own.len() - after_key.len();
            object.remaining = object.remaining.checked_sub(head + remaining)?;
            chunk.advance(head);
            json.push('{');
            self.open_objects.push(OpenObject {
                descriptor: field.kind().as_message()?.clone(),
                remaining,
                last_field: None,
            });
            return Some(());
        }
        object.remaining -= whole;
        let written = to_json(&object.descriptor, chunk.split_to(whole)).ok()?;
        let end = if field.is_list() { "]}" } else { "}" };
        json.push_str(written[1..].strip_prefix(&field_prefix(&field))?.strip_suffix(end)?);
        Some(())
    }
}

/// The length of the complete fields with `number` at the beginning of `bytes`.
fn complete_fields_len(bytes: &[u8], number: u32) -> usize {
    let (mut rest, mut whole) = (bytes, 0);
    let skip = |kind: WireType, rest: &mut &[u8]| {
        skip_field(kind, number, rest, DecodeContext::default()).is_ok()
    };
    while decode_key(&mut rest).is_ok_and(|(next, kind)| next == number && skip(kind, &mut rest)) {
        whole = bytes.len() - rest.len();
    }
    whole
}
