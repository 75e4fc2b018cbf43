//! Checks etcd's guarantees for clients: a confirmed write is not lost, a linearizable read is not
//! older than the writes that were confirmed before it began, and all nodes have the same data.
//!
//! Each write has a higher revision than all earlier ones, and each answer contains a revision, so
//! comparing revisions is sufficient for the first two. For the third, the values that a revision
//! gave to keys are compared, since every node must give the same.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::{PutRequest, RangeRequest, RangeResponse, ResponseHeader};
use crc32c::crc32c;
use prost::Message;

use crate::protocol::{ClientCall, Method};

/// The maximum number of open requests that are checked.
const AWAITED_MAX: usize = 1_000;
/// The maximum number of values that are stored for comparison.
const VALUES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Answers {
    /// The highest revision that a client has received for a write.
    confirmed: i64,
    awaited: BTreeMap<ClientCall, Awaited>,
    /// The last values in requests and answers, by revision and key. Only checksums are stored,
    /// since keys and values may be large.
    values: BTreeMap<(i64, u32), u32>,
}

/// An open request.
struct Awaited {
    method: Method,
    /// The value of `confirmed` when it was sent. A serializable read may return older data.
    confirmed: Option<i64>,
    /// The checksums of the key and the value of a put.
    put: Option<(u32, u32)>,
    /// Whether the answer contains values.
    has_values: bool,
}

/// The first field of the responses to reads and writes.
#[derive(Clone, PartialEq, Message)]
struct Answer {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}

impl Answers {
    /// Stores a request when it is sent.
    pub(super) fn asked(&mut self, caller: ClientCall, method: Method, request: &[u8]) {
        let (mut confirmed, mut put, mut has_values) = (Some(self.confirmed), None, false);
        match method {
            Method::Put => {
                let request = PutRequest::decode(request).ok().filter(|put| !put.ignore_value);
                put = request.map(|put| (crc32c(&put.key), crc32c(&put.value)));
            }
            Method::DeleteRange => {}
            Method::Range => {
                let Ok(request) = RangeRequest::decode(request) else { return };
                confirmed = confirmed.filter(|_| !request.serializable);
                has_values = !request.keys_only;
            }
            _ => return,
        }
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.pop_first();
        }
        self.awaited.insert(caller, Awaited { method, confirmed, put, has_values });
    }

    /// Checks an answer when it arrives. Returns a sentence if it violates a guarantee.
    pub(super) fn answered(&mut self, caller: ClientCall, answer: &[u8]) -> Option<String> {
        let Awaited { method, confirmed, put, has_values } = self.awaited.remove(&caller)?;
        let revision = Answer::decode(answer).ok()?.header?.revision;
        let mut values: Vec<(i64, u32, u32)> = Vec::new();
        values.extend(put.map(|(key, value)| (revision, key, value)));
        if has_values {
            let kvs = RangeResponse::decode(answer).ok()?.kvs.into_iter();
            values.extend(kvs.map(|kv| (kv.mod_revision, crc32c(&kv.key), crc32c(&kv.value))));
        }
        if let Some(at) = self.other_value(values) {
            return Some(format!(
                "two answers contain different values that one key got at revision {at}: the \
                 nodes have applied different entries"
            ));
        }
        let before = confirmed?;
        let broken = match method {
            Method::Put if revision <= before => format!(
                "a write got revision {revision}, although revision {before} had been confirmed \
                 before it: a confirmed write is lost"
            ),
            _ if revision < before => format!(
                "a request was answered at revision {revision}, although revision {before} had \
                 been confirmed before it: the answer is old, or a confirmed write is lost"
            ),
            _ => {
                self.confirmed = self.confirmed.max(revision);
                return None;
            }
        };
        // Otherwise, every later answer would report the same loss.
        self.confirmed = revision;
        Some(broken)
    }

    /// Stores the values. Returns the revision of one that differs from an earlier answer.
    fn other_value(&mut self, values: Vec<(i64, u32, u32)>) -> Option<i64> {
        let mut differs = None;
        for (revision, key, value) in values {
            let known = self.values.insert((revision, key), value);
            if known.is_some_and(|known| known != value) {
                differs = Some(revision);
            }
        }
        while self.values.len() > VALUES_MAX {
            self.values.pop_first();
        }
        differs
    }

    /// The visitor has damaged a disk, which may have contained the only copy of a confirmed write.
    pub(super) fn expect_losses(&mut self) {
        *self = Answers::default();
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::api::mvccpb::KeyValue;

    use super::*;

    /// Sends a request and gives it an answer of this revision.
    fn ask(answers: &mut Answers, call: u64, method: Method, revision: i64) -> Option<String> {
        answers.asked((0, call), method, &[]);
        answer(answers, call, revision)
    }

    fn answer(answers: &mut Answers, call: u64, revision: i64) -> Option<String> {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        answers.answered((0, call), &Answer { header }.encode_to_vec())
    }

    #[test]
    fn a_read_may_not_be_older_than_a_write_that_was_confirmed_before_it() {
        let mut answers = Answers::default();
        answers.asked((0, 1), Method::Range, &[]);
        assert_eq!(ask(&mut answers, 2, Method::Put, 5), None);
        assert_eq!(answer(&mut answers, 1, 4), None, "it began before the write was confirmed");
        assert!(ask(&mut answers, 3, Method::Range, 4).unwrap().contains("revision 5"));
        assert_eq!(ask(&mut answers, 4, Method::Range, 4), None, "one loss is reported once");
    }

    #[test]
    fn a_serializable_read_may_be_old() {
        let mut answers = Answers::default();
        ask(&mut answers, 1, Method::Put, 5);
        let request = RangeRequest { serializable: true, ..RangeRequest::default() };
        answers.asked((0, 2), Method::Range, &request.encode_to_vec());
        assert_eq!(answer(&mut answers, 2, 4), None);
    }

    #[test]
    fn all_answers_have_the_same_value_for_a_revision_of_a_key() {
        let mut answers = Answers::default();
        let put = PutRequest { key: "a".into(), value: "1".into(), ..PutRequest::default() };
        answers.asked((0, 1), Method::Put, &put.encode_to_vec());
        assert_eq!(answer(&mut answers, 1, 5), None);
        let mut read = |value: &str, mod_revision| {
            let request = RangeRequest { serializable: true, ..RangeRequest::default() };
            answers.asked((0, 2), Method::Range, &request.encode_to_vec());
            let (key, value) = ("a".into(), value.to_owned().into());
            let kvs = vec![KeyValue { key, value, mod_revision, ..KeyValue::default() }];
            let header = Some(ResponseHeader { revision: 6, ..ResponseHeader::default() });
            let answer = RangeResponse { header, kvs, ..RangeResponse::default() };
            answers.answered((0, 2), &answer.encode_to_vec())
        };
        assert_eq!((read("1", 5), read("2", 6)), (None, None));
        assert!(read("2", 5).unwrap().contains("revision 5"));
    }

    #[test]
    fn a_repeated_revision_means_a_lost_write() {
        let mut answers = Answers::default();
        ask(&mut answers, 1, Method::Put, 5);
        assert!(ask(&mut answers, 2, Method::Put, 5).unwrap().contains("lost"));
        answers.expect_losses();
        assert_eq!(ask(&mut answers, 3, Method::Put, 2), None);
    }
}
