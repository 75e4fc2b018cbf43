//! Finds the reads and writes of a finished request of the KV service.
//!
//! The node has consumed the decoded request. Reading the few needed fields from its bytes takes no
//! allocation, unlike a second decoding.

use std::any::Any;

use coracle_api::console::Counts;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{DeleteRangeResponse, TxnResponse};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::SHOWN_KEY_BYTES;

/// From these sizes of the response on, a range without and with a limit is a large list.
const LIST_BYTES: u64 = 500_000;
const PAGE_BYTES: u64 = 16_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Range,
    Put,
    Delete,
    Txn,
}

impl Kind {
    pub(super) fn of(path: &str) -> Option<Kind> {
        match path.strip_prefix("/etcdserverpb.KV/")? {
            "Put" => Some(Kind::Put),
            "Range" | "RangeStream" => Some(Kind::Range),
            "Txn" => Some(Kind::Txn),
            "DeleteRange" => Some(Kind::Delete),
            _ => None,
        }
    }
}

pub(super) struct Operation<'a> {
    /// The key, or what all keys of the range begin with.
    pub(super) key: &'a [u8],
    pub(super) counts: Counts,
    /// Whether it is a read that needs no leader.
    pub(super) is_serializable: bool,
}

/// Passes on each operation that was carried out. `answer` has `size` bytes.
pub(super) fn visit<'a>(
    kind: Kind,
    request: &'a [u8],
    answer: Option<&dyn Any>,
    size: u64,
    found: &mut dyn FnMut(Operation<'a>),
) {
    if kind == Kind::Txn {
        return visit_txn(request, answer.and_then(<dyn Any>::downcast_ref), size, found);
    }
    let (mut key, mut end, mut limit, mut is_serializable) = (&[][..], &[][..], 0, false);
    for (tag, number, bytes) in fields(request) {
        match (tag, kind) {
            (1, _) => key = bytes,
            (2, Kind::Range | Kind::Delete) => end = bytes,
            (3, Kind::Range) => limit = number as i64,
            (7, Kind::Range) => is_serializable = number != 0,
            _ => {}
        }
    }
    let mut counts = Counts::default();
    if kind == Kind::Range {
        (counts.reads, counts.read_bytes) = (1, size);
        if !end.is_empty() && size >= if limit > 0 { PAGE_BYTES } else { LIST_BYTES } {
            (counts.lists, counts.list_bytes) = (1, size);
        }
    } else {
        (counts.writes, counts.written_bytes) = (1, request.len() as u64);
        let deletion = answer.and_then(<dyn Any>::downcast_ref::<DeleteRangeResponse>);
        counts.deleted_keys = deletion.map_or(0, |it| it.deleted as u64);
    }
    found(Operation { key: shared_prefix(key, end), counts, is_serializable });
}

/// Without an `answer`, as for a long response, the comparisons count as true, and the first
/// operation gets all of `size`.
fn visit_txn<'a>(
    request: &'a [u8],
    answer: Option<&TxnResponse>,
    mut size: u64,
    found: &mut dyn FnMut(Operation<'a>),
) {
    let branch = if answer.is_none_or(|answer| answer.succeeded) { 2 } else { 3 };
    let mut operations = fields(request).filter(|field| field.0 == branch).peekable();
    if operations.peek().is_none() {
        let field =
            |message, tag| fields(message).find(|it| it.0 == tag).map_or(&[][..], |it| it.2);
        let compared = shared_prefix(field(field(request, 1), 3), &[]);
        let counts = Counts { reads: 1, read_bytes: size, ..Counts::default() };
        return found(Operation { key: compared, counts, is_serializable: false });
    }
    for (place, (_, _, operation)) in operations.enumerate() {
        let Some((tag @ 1..=4, _, request)) = fields(operation).last() else { continue };
        let kind = [Kind::Range, Kind::Put, Kind::Delete, Kind::Txn][tag as usize - 1];
        match answer.and_then(|answer| answer.responses.get(place)?.response.as_ref()) {
            Some(Response::ResponseRange(it)) => {
                visit(kind, request, None, it.encoded_len() as u64, found)
            }
            Some(Response::ResponsePut(_)) => visit(kind, request, None, 0, found),
            Some(Response::ResponseDeleteRange(it)) => visit(kind, request, Some(it), 0, found),
            Some(Response::ResponseTxn(it)) => visit(kind, request, Some(it), 0, found),
            None => visit(kind, request, None, std::mem::take(&mut size), found),
        }
    }
}

/// The tag, the number and the bytes of each field. It ends at a type that these requests lack.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u32, u64, &[u8])> {
    std::iter::from_fn(move || {
        // prost allocates for an error.
        rest.first()?;
        let ((tag, wire), number) = (decode_key(&mut rest).ok()?, decode_varint(&mut rest).ok()?);
        match wire {
            WireType::Varint => Some((tag, number, &[][..])),
            WireType::LengthDelimited => Some((tag, 0, rest.split_off(..number as usize)?)),
            _ => None,
        }
    })
}

/// What all keys from `key` to before `end` begin with, as far as the console shows it.
pub(super) fn shared_prefix<'a>(key: &'a [u8], end: &[u8]) -> &'a [u8] {
    let same = key.iter().zip(end).take_while(|(one, other)| one == other).count();
    let length = match (end, &end[same..]) {
        ([], _) => key.len(),
        ([0], _) => 0,
        (_, [last]) if key.get(same).is_some_and(|it| it.wrapping_add(1) == *last) => same + 1,
        _ => same,
    };
    &key[..length.min(SHOWN_KEY_BYTES)]
}

/// `key` up to its last slash. A slash at its beginning does not count.
pub(super) fn folder(key: &[u8]) -> &[u8] {
    let slash = key.iter().rposition(|byte| *byte == b'/').filter(|at| *at > 0);
    &key[..slash.map_or(0, |at| at + 1)]
}
