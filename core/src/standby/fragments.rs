//! Splits a large watch response into fragments, so that its events are not all decoded at once.
//!
//! etcd can do that itself, but measures the whole fragment again for each event that it adds. For
//! a delete of a million short keys, that takes it minutes of CPU time.

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost::{DecodeError, Message};

use crate::api::etcdserverpb::WatchResponse;

const FRAGMENT_BYTES: usize = 128 << 10;

/// The part of an encoded response that has not been returned yet.
#[derive(Default)]
pub(crate) struct Fragments {
    rest: Bytes,
    /// The fields that precede the events.
    head: WatchResponse,
}

impl Fragments {
    pub(crate) fn new(response: Bytes) -> Fragments {
        Fragments { rest: response, head: WatchResponse::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn next(&mut self) -> Result<WatchResponse, DecodeError> {
        let mut unread = if self.rest.len() > FRAGMENT_BYTES { &self.rest[..] } else { &[] };
        while unread.has_remaining() && self.rest.len() - unread.len() < FRAGMENT_BYTES {
            let (tag, wire_type) = decode_key(&mut unread)?;
            skip_field(wire_type, tag, &mut unread, DecodeContext::default())?;
        }
        let length = self.rest.len() - unread.len();
        self.head.merge(self.rest.split_to(length))?;
        let events = std::mem::take(&mut self.head.events);
        let fragment = self.head.fragment || !self.is_empty();
        Ok(WatchResponse { events, fragment, ..self.head.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::etcdserverpb::ResponseHeader;
    use crate::api::mvccpb::{Event, KeyValue};

    #[test]
    fn fragments_have_the_header_and_together_all_events() {
        let kv = |number: u32| KeyValue { key: format!("{number:020}").into(), ..<_>::default() };
        let events =
            Vec::from_iter((0..20_000).map(|it| Event { kv: Some(kv(it)), ..<_>::default() }));
        let header = Some(ResponseHeader { revision: 7, ..<_>::default() });
        for fragment in [false, true] {
            let whole =
                WatchResponse { header, fragment, events: events.clone(), ..<_>::default() };
            let (mut fragments, mut parts) = (Fragments::new(whole.encode_to_vec().into()), vec![]);
            while !fragments.is_empty() {
                parts.push(fragments.next().unwrap());
            }
            let flags = Vec::from_iter(parts.iter().map(|part| part.fragment));
            assert_eq!(flags, [true, true, true, fragment]);
            assert!(parts.iter().all(|part| part.header == header));
            assert_eq!(Vec::from_iter(parts.into_iter().flat_map(|part| part.events)), events);
        }
    }
}
