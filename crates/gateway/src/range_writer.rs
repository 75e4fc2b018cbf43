//! Converts a long `RangeResponse` to JSON piece by piece.

use prost_reflect::MessageDescriptor;

use crate::{Malformed, write};

/// What precedes the key-values. No other text in the JSON contains a bracket.
const LIST: &str = "\"kvs\":[";

/// Each piece must consist of whole fields, in the order of their numbers. The first one has a
/// key-value, and only the last one has the count.
pub struct RangeWriter {
    kind: MessageDescriptor,
    has_begun: bool,
}

impl RangeWriter {
    pub(crate) fn new(kind: MessageDescriptor) -> RangeWriter {
        RangeWriter { kind, has_begun: false }
    }

    /// The JSON that follows that of the earlier pieces.
    ///
    /// # Errors
    /// If `piece` is not a `RangeResponse`, which is a bug of the host.
    pub fn write(&mut self, piece: &[u8]) -> Result<String, Malformed> {
        let mut json = write(&self.kind, piece)?;
        // The list stays open, unless the count follows it.
        if json.ends_with("]}") {
            json.truncate(json.len() - "]}".len());
        }
        if std::mem::replace(&mut self.has_begun, true) {
            match json[1..].starts_with(LIST) {
                true => json.replace_range(..1 + LIST.len(), ","),
                false => json.replace_range(..1, "],"),
            }
        }
        Ok(json)
    }
}
