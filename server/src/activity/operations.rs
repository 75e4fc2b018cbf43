//! Extracts the reads and writes from a finished KV request.
//!
//! The node has consumed the decoded request. Scanning the encoded bytes for the few needed fields
//! avoids the allocations of decoding it again.

use std::any::Any;

use coracle_api::console::RequestCounts;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{DeleteRangeResponse, TxnResponse};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::MAX_DISPLAYED_KEY_BYTES;

/// The response sizes at which a range counts as a large list: for a request without a limit, and
/// for a paginated one.
const LARGE_LIST_BYTES: u64 = 500_000;
const LARGE_PAGE_BYTES: u64 = 16_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KvMethod {
    Range,
    Put,
    Delete,
    Txn,
}

impl KvMethod {
    pub(super) fn from_path(path: &str) -> Option<KvMethod> {
        match path.strip_prefix("/etcdserverpb.KV/")? {
            "Put" => Some(KvMethod::Put),
            "Range" | "RangeStream" => Some(KvMethod::Range),
            "Txn" => Some(KvMethod::Txn),
            "DeleteRange" => Some(KvMethod::Delete),
            _ => None,
        }
    }
}

pub(super) struct KvOperation<'a> {
    /// The key, or the common prefix of the range's keys.
    pub(super) key: &'a [u8],
    pub(super) counts: RequestCounts,
    /// Whether this is a serializable read, which needs no leader.
    pub(super) is_serializable: bool,
}

/// Calls `on_operation` for each operation that was executed. `size` is the size of `response` in
/// bytes.
pub(super) fn visit<'a>(
    kind: KvMethod,
    request: &'a [u8],
    response: Option<&dyn Any>,
    size: u64,
    on_operation: &mut dyn FnMut(KvOperation<'a>),
) {
    if kind == KvMethod::Txn {
        return visit_txn(request, response.and_then(<dyn Any>::downcast_ref), size, on_operation);
    }
    let (mut key, mut end, mut limit, mut is_serializable) = (&[][..], &[][..], 0, false);
    for (tag, number, bytes) in proto_fields(request) {
        match (tag, kind) {
            (1, _) => key = bytes,
            (2, KvMethod::Range | KvMethod::Delete) => end = bytes,
            (3, KvMethod::Range) => limit = number as i64,
            (7, KvMethod::Range) => is_serializable = number != 0,
            _ => {}
        }
    }
    let mut counts = RequestCounts::default();
    if kind == KvMethod::Range {
        (counts.reads, counts.read_bytes) = (1, size);
        if !end.is_empty() && size >= if limit > 0 { LARGE_PAGE_BYTES } else { LARGE_LIST_BYTES } {
            (counts.lists, counts.list_bytes) = (1, size);
        }
    } else {
        (counts.writes, counts.written_bytes) = (1, request.len() as u64);
        let deletion = response.and_then(<dyn Any>::downcast_ref::<DeleteRangeResponse>);
        counts.deleted_keys = deletion.map_or(0, |it| it.deleted as u64);
    }
    on_operation(KvOperation { key: shared_prefix(key, end), counts, is_serializable });
}

/// Visits the executed branch. If `response` is unavailable, as for a large one, the success branch
/// is assumed and all of `size` is attributed to the first operation.
fn visit_txn<'a>(
    request: &'a [u8],
    response: Option<&TxnResponse>,
    mut size: u64,
    on_operation: &mut dyn FnMut(KvOperation<'a>),
) {
    let branch = if response.is_none_or(|response| response.succeeded) { 2 } else { 3 };
    let mut operations = proto_fields(request).filter(|field| field.0 == branch).peekable();
    if operations.peek().is_none() {
        let field =
            |message, tag| proto_fields(message).find(|it| it.0 == tag).map_or(&[][..], |it| it.2);
        let compared = shared_prefix(field(field(request, 1), 3), &[]);
        let counts = RequestCounts { reads: 1, read_bytes: size, ..RequestCounts::default() };
        return on_operation(KvOperation { key: compared, counts, is_serializable: false });
    }
    for (index, (_, _, operation)) in operations.enumerate() {
        let Some((tag @ 1..=4, _, request)) = proto_fields(operation).last() else { continue };
        let kind =
            [KvMethod::Range, KvMethod::Put, KvMethod::Delete, KvMethod::Txn][tag as usize - 1];
        match response.and_then(|response| response.responses.get(index)?.response.as_ref()) {
            Some(Response::ResponseRange(it)) => {
                visit(kind, request, None, it.encoded_len() as u64, on_operation)
            }
            Some(Response::ResponsePut(_)) => visit(kind, request, None, 0, on_operation),
            Some(Response::ResponseDeleteRange(it)) => {
                visit(kind, request, Some(it), 0, on_operation)
            }
            Some(Response::ResponseTxn(it)) => visit(kind, request, Some(it), 0, on_operation),
            None => visit(kind, request, None, std::mem::take(&mut size), on_operation),
        }
    }
}

/// Iterates over the tag, varint value and bytes of each protobuf field. Stops at a wire type that
/// KV requests do not use.
fn proto_fields(mut rest: &[u8]) -> impl Iterator<Item = (u32, u64, &[u8])> {
    std::iter::from_fn(move || {
        // Check for the end first, because prost allocates to report an error.
        rest.first()?;
        let ((tag, wire), number) = (decode_key(&mut rest).ok()?, decode_varint(&mut rest).ok()?);
        match wire {
            WireType::Varint => Some((tag, number, &[][..])),
            WireType::LengthDelimited => Some((tag, 0, rest.split_off(..number as usize)?)),
            _ => None,
        }
    })
}

/// The common prefix of all keys in `[key, end)`, truncated to the length that the console shows.
pub(super) fn shared_prefix<'a>(key: &'a [u8], end: &[u8]) -> &'a [u8] {
    let same = key.iter().zip(end).take_while(|(one, other)| one == other).count();
    let length = match (end, &end[same..]) {
        ([], _) => key.len(),
        ([0], _) => 0,
        (_, [last]) if key.get(same).is_some_and(|it| it.wrapping_add(1) == *last) => same + 1,
        _ => same,
    };
    &key[..length.min(MAX_DISPLAYED_KEY_BYTES)]
}

/// The prefix of `key` up to and including its last slash, ignoring a leading slash.
pub(super) fn parent_prefix(key: &[u8]) -> &[u8] {
    let slash = key.iter().rposition(|byte| *byte == b'/').filter(|at| *at > 0);
    &key[..slash.map_or(0, |at| at + 1)]
}
