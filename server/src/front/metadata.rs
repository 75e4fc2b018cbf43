//! The metadata of a call.

use std::sync::Arc;

use coracle_http2::RequestHead;
use http::HeaderMap;

/// A call's metadata in its original form. Most calls need few entries, so nothing is converted.
pub(crate) enum Metadata {
    Http2(Arc<RequestHead>),
    /// The metadata of an in-process call.
    Local(HeaderMap),
}

impl Metadata {
    /// The first value of the entry `name`, which must be lower case.
    pub(crate) fn get(&self, name: &str) -> Option<&[u8]> {
        match self {
            Metadata::Http2(head) => head.get(name),
            Metadata::Local(headers) => headers.get(name).map(http::HeaderValue::as_bytes),
        }
    }

    /// The first value of the entry `name`, if it is printable ASCII.
    pub(crate) fn get_str(&self, name: &str) -> Option<&str> {
        let is_printable = |byte: &u8| matches!(byte, b' '..=b'~' | b'\t');
        let value = self.get(name).filter(|value| value.iter().all(is_printable))?;
        std::str::from_utf8(value).ok()
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        match self {
            Metadata::Http2(head) => {
                head.fields().filter_map(|(name, _)| std::str::from_utf8(name).ok()).collect()
            }
            Metadata::Local(headers) => headers.keys().map(http::HeaderName::as_str).collect(),
        }
    }
}
