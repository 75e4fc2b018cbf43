//! A response that is encoded incrementally, as its client reads it.
//!
//! Its length is known in advance, because gRPC sends the length first. Large values stay on disk
//! until their piece is encoded, so a list of any length needs little more memory than their
//! locators.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::budget::Reservation;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{DeleteRangeResponse, RangeResponse, ResponseOp, TxnResponse};
use crate::api::mvccpb::KeyValue;
use crate::backend::{BackendView, Bucket};
use crate::error::{Error, Fatal};
use crate::limits::RANGE_STEP_BYTES;
use crate::mvcc::encoded::{
    EncodedKvs, EncodedPart, KVS_FIELD, begin_field, begin_key_value, field_length,
};
use crate::node::failure::storage::StorageFailurePolicy;
use crate::platform::Clock;
use crate::sync::Mutex;

/// The protobuf field numbers of `responses` in `TxnResponse`, and of `prev_kvs` in
/// `DeleteRangeResponse`.
const RESPONSES_FIELD: u32 = 3;
const PREV_KVS_FIELD: u32 = 3;
/// The protobuf field numbers of the responses in `ResponseOp`.
const RANGE_FIELD: u32 = 1;
const DELETE_FIELD: u32 = 3;
const TXN_FIELD: u32 = 4;

/// A response that is either complete in memory, or encoded incrementally.
pub enum Response<T> {
    Whole(T),
    Long(Box<LongResponse>),
}

/// The result of a range read: a response, and optionally more key-values that follow those in it.
pub(in crate::node) type RangeOutput = (RangeResponse, Option<(EncodedKvs, BackendView)>);

pub struct LongResponse {
    clock: Clock,
    failure_policy: Arc<StorageFailurePolicy>,
    /// The encoder of the unsent parts. `None` if the response was evicted to free its memory.
    unsent: Arc<Mutex<Option<ResponseEncoder>>>,
    length: usize,
    key_count: i64,
    reservation: Reservation,
    /// Builds the error that is returned after the response was evicted.
    pub(in crate::node) eviction_error: fn() -> Error,
}

/// Encodes a message incrementally, and holds the parts that are not sent yet.
#[derive(Default)]
pub(in crate::node) struct ResponseEncoder {
    parts: VecDeque<ResponsePart>,
    /// The backend view from which the next on-disk values are read.
    view: Option<BackendView>,
    length: usize,
    /// How many of the `length` bytes are still on disk.
    bytes_on_disk: usize,
    /// The number of keys in the ranges or deletions, as reported in their responses.
    key_count: i64,
}

enum ResponsePart {
    Bytes(Vec<u8>),
    Encoded(std::vec::IntoIter<EncodedPart>),
    /// Key-values, with their protobuf field number.
    KeyValues(u32, std::vec::IntoIter<KeyValue>),
    View(BackendView),
}

impl ResponseEncoder {
    /// The encoder of a `RangeResponse`.
    pub(in crate::node) fn for_range((response, rest): RangeOutput) -> ResponseEncoder {
        let mut encoder =
            ResponseEncoder { key_count: response.count, ..ResponseEncoder::default() };
        let RangeResponse { header, kvs, more, count } = response;
        encoder.push(RangeResponse { header, ..Default::default() }.encode_to_vec());
        encoder.push_key_values(KVS_FIELD, kvs);
        if let Some((rest, view)) = rest {
            encoder.length += rest.encoded_len();
            encoder.parts.push_back(ResponsePart::View(view));
            let parts = rest.into_parts();
            encoder.bytes_on_disk += parts.iter().map(EncodedPart::bytes_on_disk).sum::<usize>();
            encoder.parts.push_back(ResponsePart::Encoded(parts.into_iter()));
        }
        encoder.push(RangeResponse { more, count, ..Default::default() }.encode_to_vec());
        encoder
    }

    pub(in crate::node) fn for_delete_range(mut response: DeleteRangeResponse) -> ResponseEncoder {
        let mut encoder =
            ResponseEncoder { key_count: response.deleted, ..ResponseEncoder::default() };
        let prev_kvs = std::mem::take(&mut response.prev_kvs);
        encoder.push(response.encode_to_vec());
        encoder.push_key_values(PREV_KVS_FIELD, prev_kvs);
        encoder
    }

    /// The encoder of a `TxnResponse` that has the responses in `response`, followed by those of
    /// `ranges`.
    pub(in crate::node) fn for_txn(
        mut response: TxnResponse,
        ranges: Vec<RangeOutput>,
    ) -> ResponseEncoder {
        let mut encoder = ResponseEncoder::default();
        let ops = std::mem::take(&mut response.responses);
        encoder.push(response.encode_to_vec());
        for op in ops {
            match op.response {
                Some(OpResponse::ResponseRange(range)) => {
                    encoder.push_op(RANGE_FIELD, ResponseEncoder::for_range((range, None)));
                }
                Some(OpResponse::ResponseDeleteRange(deletion)) => {
                    encoder.push_op(DELETE_FIELD, ResponseEncoder::for_delete_range(deletion));
                }
                Some(OpResponse::ResponseTxn(nested)) => {
                    encoder.push_op(TXN_FIELD, ResponseEncoder::for_txn(nested, Vec::new()));
                }
                response => {
                    let responses = vec![ResponseOp { response }];
                    encoder.push(TxnResponse { responses, ..Default::default() }.encode_to_vec());
                }
            }
        }
        ranges
            .into_iter()
            .for_each(|range| encoder.push_op(RANGE_FIELD, ResponseEncoder::for_range(range)));
        encoder
    }

    /// Adds a `ResponseOp` that has `response` in its field `number`.
    fn push_op(&mut self, number: u32, mut response: ResponseEncoder) {
        let mut beginning = Vec::new();
        begin_field(RESPONSES_FIELD, field_length(response.length), &mut beginning);
        begin_field(number, response.length, &mut beginning);
        self.push(beginning);
        self.parts.append(&mut response.parts);
        self.length += response.length;
        self.bytes_on_disk += response.bytes_on_disk;
        self.key_count += response.key_count;
    }

    fn push_key_values(&mut self, field: u32, kvs: Vec<KeyValue>) {
        self.length += kvs.iter().map(|kv| field_length(kv.encoded_len())).sum::<usize>();
        self.parts.push_back(ResponsePart::KeyValues(field, kvs.into_iter()));
    }

    fn push(&mut self, bytes: Vec<u8>) {
        self.length += bytes.len();
        self.parts.push_back(ResponsePart::Bytes(bytes));
    }

    /// The approximate memory of the unsent parts, in bytes.
    fn memory(&self) -> usize {
        self.length - self.bytes_on_disk
    }

    fn next_piece(&mut self) -> Result<Vec<u8>, Fatal> {
        // Reserve extra capacity, because the last key-value usually overshoots the target size of
        // a piece.
        let mut piece = Vec::with_capacity(self.length.min(RANGE_STEP_BYTES * 5 / 4));
        while piece.len() < RANGE_STEP_BYTES
            && let Some(part) = self.parts.pop_front()
        {
            match part {
                ResponsePart::Bytes(bytes) => piece.extend_from_slice(&bytes),
                ResponsePart::KeyValues(field, mut kvs) => {
                    while piece.len() < RANGE_STEP_BYTES
                        && let Some(kv) = kvs.next()
                    {
                        begin_field(field, kv.encoded_len(), &mut piece);
                        kv.encode_raw(&mut piece);
                    }
                    if kvs.len() > 0 {
                        self.parts.push_front(ResponsePart::KeyValues(field, kvs));
                    }
                }
                ResponsePart::View(view) => self.view = Some(view),
                ResponsePart::Encoded(mut parts) => {
                    while piece.len() < RANGE_STEP_BYTES
                        && let Some(part) = parts.next()
                    {
                        self.append(part, &mut piece)?;
                    }
                    if parts.len() > 0 {
                        self.parts.push_front(ResponsePart::Encoded(parts));
                    }
                }
            }
        }
        self.length -= piece.len();
        Ok(piece)
    }

    fn append(&mut self, part: EncodedPart, piece: &mut Vec<u8>) -> Result<(), Fatal> {
        let view = self.view.as_ref().expect("a view precedes its parts");
        self.bytes_on_disk -= part.bytes_on_disk();
        let value = match part {
            EncodedPart::Fields(bytes) => {
                piece.extend_from_slice(&bytes);
                return Ok(());
            }
            EncodedPart::Located(locator) => {
                begin_key_value(locator.length(), piece);
                return view.read_into(&locator, piece);
            }
            EncodedPart::Reread(change, _) => {
                let missing = || Fatal::Backend(format!("the value of {change} is missing"));
                view.get(Bucket::Key, change.stored_key().as_ref())?.ok_or_else(missing)?
            }
            EncodedPart::Shared(value) => value,
        };
        begin_key_value(value.len(), piece);
        piece.extend_from_slice(&value);
        Ok(())
    }
}

impl LongResponse {
    pub(in crate::node) fn new(
        encoder: ResponseEncoder,
        reservation: Reservation,
        clock: Clock,
        failure_policy: Arc<StorageFailurePolicy>,
    ) -> Self {
        let (length, key_count) = (encoder.length, encoder.key_count);
        let unsent = Arc::new(Mutex::new(Some(encoder)));
        let evicted = unsent.clone();
        reservation.begin_sending(clock.now(), move || drop(evicted.lock().take()));
        LongResponse {
            clock,
            failure_policy,
            unsent,
            length,
            key_count,
            reservation,
            eviction_error: Error::client_too_slow,
        }
    }

    /// The length of all pieces together, in bytes.
    pub fn encoded_len(&self) -> usize {
        self.length
    }

    /// The number of keys in the requested ranges or deletions.
    pub fn count(&self) -> i64 {
        self.key_count
    }

    /// Returns the next piece of the encoded message, or `None` at its end. Each piece of a
    /// `RangeResponse` consists of whole fields, so it is a valid `RangeResponse` itself.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        let mut unsent = self.unsent.lock();
        let encoder = unsent.as_mut().ok_or_else(self.eviction_error)?;
        let piece = match encoder.next_piece() {
            Err(_) if encoder.view.as_ref().is_some_and(BackendView::is_revoked) => {
                return Err(Error::client_too_slow());
            }
            piece => self.failure_policy.or_stop(piece)?,
        };
        self.reservation.record_sent(encoder.memory(), self.clock.now());
        Ok((!piece.is_empty()).then(|| piece.into()))
    }
}
