//! Checks the responses to clients against etcd's guarantees. An acknowledged write must not be
//! lost, a linearizable read must reflect all writes that were acknowledged before it started, and
//! all nodes must have the same data.
//!
//! Each write has a higher revision than all earlier ones, and each response contains a revision,
//! so comparing revisions detects lost writes and stale reads. To detect divergence, the value of
//! each key at each revision is compared across responses, since every node must return the same
//! value.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use coracle_core::api::messages::HeaderOnly;
use crc32c::crc32c;
use prost::Message;

use crate::protocol::{ClientCall, Method};

/// The maximum number of in-flight requests that are checked.
const PENDING_MAX: usize = 1_000;
/// The maximum number of values that are stored for comparison.
const VALUES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct ResponseChecker {
    /// The highest revision that a client has received for a write.
    acked_revision: i64,
    pending: BTreeMap<ClientCall, PendingRequest>,
    /// The latest values seen in requests and responses, by revision and key. Only checksums are
    /// stored, since keys and values may be large.
    values: BTreeMap<(i64, u32), u32>,
}

/// A request that is waiting for its response.
struct PendingRequest {
    method: Method,
    /// The highest acknowledged revision when the request was sent. `None` for a serializable read,
    /// which may return stale data.
    acked_revision: Option<i64>,
    /// The checksums of the key and the value of a put.
    put: Option<(u32, u32)>,
    /// Whether the response contains values.
    has_values: bool,
}

impl ResponseChecker {
    /// Stores a request when it is sent.
    pub(super) fn on_request(&mut self, caller: ClientCall, method: Method, request: &[u8]) {
        let (mut acked_revision, mut put, mut has_values) =
            (Some(self.acked_revision), None, false);
        match method {
            Method::Put => {
                let request = PutRequest::decode(request).ok().filter(|put| !put.ignore_value);
                put = request.map(|put| (crc32c(&put.key), crc32c(&put.value)));
            }
            Method::DeleteRange => {}
            Method::Range => {
                let Ok(request) = RangeRequest::decode(request) else { return };
                acked_revision = acked_revision.filter(|_| !request.serializable);
                has_values = !request.keys_only;
            }
            _ => return,
        }
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_first();
        }
        self.pending.insert(caller, PendingRequest { method, acked_revision, put, has_values });
    }

    /// Checks a response when it arrives. Returns a description if it violates a guarantee.
    pub(super) fn on_response(&mut self, caller: ClientCall, response: &[u8]) -> Option<String> {
        let PendingRequest { method, acked_revision, put, has_values } =
            self.pending.remove(&caller)?;
        let revision = HeaderOnly::decode(response).ok()?.header?.revision;
        let mut values: Vec<(i64, u32, u32)> = Vec::new();
        values.extend(put.map(|(key, value)| (revision, key, value)));
        if has_values {
            let kvs = RangeResponse::decode(response).ok()?.kvs.into_iter();
            values.extend(kvs.map(|kv| (kv.mod_revision, crc32c(&kv.key), crc32c(&kv.value))));
        }
        if let Some(at) = self.find_conflicting_value(values) {
            return Some(format!(
                "two answers contain different values that one key got at revision {at}: the \
                 nodes have applied different entries"
            ));
        }
        let before = acked_revision?;
        let violation = match method {
            Method::Put if revision <= before => format!(
                "a write got revision {revision}, although revision {before} had been confirmed \
                 before it: a confirmed write is lost"
            ),
            _ if revision < before => format!(
                "a request was answered at revision {revision}, although revision {before} had \
                 been confirmed before it: the answer is old, or a confirmed write is lost"
            ),
            _ => {
                self.acked_revision = self.acked_revision.max(revision);
                return None;
            }
        };
        // Reset the baseline, or every later response would report the same lost write.
        self.acked_revision = revision;
        Some(violation)
    }

    /// Stores the values. Returns the revision of a value that contradicts an earlier response.
    fn find_conflicting_value(&mut self, values: Vec<(i64, u32, u32)>) -> Option<i64> {
        let mut conflict = None;
        for (revision, key, value) in values {
            let known = self.values.insert((revision, key), value);
            if known.is_some_and(|known| known != value) {
                conflict = Some(revision);
            }
        }
        while self.values.len() > VALUES_MAX {
            self.values.pop_first();
        }
        conflict
    }

    /// Resets the checker after the user has corrupted a disk, which may have held the only copy of
    /// an acknowledged write.
    pub(super) fn tolerate_lost_writes(&mut self) {
        *self = ResponseChecker::default();
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::api::etcdserverpb::ResponseHeader;
    use coracle_core::api::mvccpb::KeyValue;

    use super::*;

    /// Sends a request and responds to it with this revision.
    fn round_trip(
        checker: &mut ResponseChecker,
        call: u64,
        method: Method,
        revision: i64,
    ) -> Option<String> {
        checker.on_request((0, call), method, &[]);
        deliver_response(checker, call, revision)
    }

    fn deliver_response(checker: &mut ResponseChecker, call: u64, revision: i64) -> Option<String> {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        checker.on_response((0, call), &HeaderOnly { header }.encode_to_vec())
    }

    #[test]
    fn a_read_must_not_be_older_than_an_acknowledged_write() {
        let mut checker = ResponseChecker::default();
        checker.on_request((0, 1), Method::Range, &[]);
        assert_eq!(round_trip(&mut checker, 2, Method::Put, 5), None);
        assert_eq!(
            deliver_response(&mut checker, 1, 4),
            None,
            "it began before the write was confirmed"
        );
        assert!(round_trip(&mut checker, 3, Method::Range, 4).unwrap().contains("revision 5"));
        assert_eq!(
            round_trip(&mut checker, 4, Method::Range, 4),
            None,
            "one loss is reported once"
        );
    }

    #[test]
    fn a_serializable_read_may_be_stale() {
        let mut checker = ResponseChecker::default();
        round_trip(&mut checker, 1, Method::Put, 5);
        let request = RangeRequest { serializable: true, ..RangeRequest::default() };
        checker.on_request((0, 2), Method::Range, &request.encode_to_vec());
        assert_eq!(deliver_response(&mut checker, 2, 4), None);
    }

    #[test]
    fn all_responses_agree_on_the_value_of_a_key_at_a_revision() {
        let mut checker = ResponseChecker::default();
        let put = PutRequest { key: "a".into(), value: "1".into(), ..PutRequest::default() };
        checker.on_request((0, 1), Method::Put, &put.encode_to_vec());
        assert_eq!(deliver_response(&mut checker, 1, 5), None);
        let mut read = |value: &str, mod_revision| {
            let request = RangeRequest { serializable: true, ..RangeRequest::default() };
            checker.on_request((0, 2), Method::Range, &request.encode_to_vec());
            let (key, value) = ("a".into(), value.to_owned().into());
            let kvs = vec![KeyValue { key, value, mod_revision, ..KeyValue::default() }];
            let header = Some(ResponseHeader { revision: 6, ..ResponseHeader::default() });
            let answer = RangeResponse { header, kvs, ..RangeResponse::default() };
            checker.on_response((0, 2), &answer.encode_to_vec())
        };
        assert_eq!((read("1", 5), read("2", 6)), (None, None));
        assert!(read("2", 5).unwrap().contains("revision 5"));
    }

    #[test]
    fn a_reused_revision_is_reported_as_a_lost_write() {
        let mut checker = ResponseChecker::default();
        round_trip(&mut checker, 1, Method::Put, 5);
        assert!(round_trip(&mut checker, 2, Method::Put, 5).unwrap().contains("lost"));
        checker.tolerate_lost_writes();
        assert_eq!(round_trip(&mut checker, 3, Method::Put, 2), None);
    }
}
