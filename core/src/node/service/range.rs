//! Requests whose responses can be long, above all KV.Range and read-only transactions. These use
//! the local store, after a read index unless they are serializable. A long one is read in steps,
//! between which other requests run.

use std::time::Duration;

use prost::Message;

use super::kv::KvService;
use crate::api::etcdserverpb::range_request::SortTarget;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::{etcdserverpb as pb, loggable, validate};
use crate::apply;
use crate::auth::Caller;
use crate::error::Error;
use crate::key_range::KeyRange;
use crate::limits::{
    BUDGET_RETRY, LARGEST_RESPONSE_BYTES, RANGE_STEP_BYTES, READ_ATTEMPTS, RESPONSE_BUDGET_WAIT,
};
use crate::mvcc::{RangeReader, View};
use crate::node::response::budget::{
    Reservation, budget_exhausted, too_large, write_read_too_slowly,
};
use crate::node::response::long::{Encoder, LongResponse, Ranged, Response};
use crate::platform::yield_now;
use crate::trace::Event;

/// What the ranges of one request share.
struct Reading {
    /// Whether the host sends a [`LongResponse`].
    in_pieces: bool,
    /// The memory of the ranges that are finished.
    bytes: usize,
    /// `None` as long as each range has needed only one step.
    reservation: Option<Reservation>,
    /// How long it has waited for the budget so far.
    waited: Duration,
    /// Whether its memory can far exceed that of the index: it sorts by value or has several
    /// ranges.
    is_buffered: bool,
    /// The encoded length of the ranges that are finished, without their first steps.
    length: u64,
}

impl Reading {
    fn new(in_pieces: bool) -> Reading {
        Reading {
            in_pieces,
            bytes: 0,
            reservation: None,
            waited: Duration::ZERO,
            is_buffered: false,
            length: 0,
        }
    }
}

impl KvService {
    /// KV.Range. KV-01 to KV-10.
    pub async fn range(
        &self,
        by: &Caller,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Error> {
        Ok(self.timed_range(by, &request, &mut Reading::new(false)).await?.0)
    }

    /// [`KvService::range`] for a host that can send a response in pieces.
    pub async fn range_in_pieces(
        &self,
        by: &Caller,
        request: pb::RangeRequest,
    ) -> Result<Response<pb::RangeResponse>, Error> {
        let mut reading = Reading::new(true);
        let ranged = self.timed_range(by, &request, &mut reading).await?;
        Ok(match self.reservation_if_long(reading, ranged.1.is_some()) {
            Some(reservation) => {
                Response::Long(self.long_response(Encoder::of_range(ranged), reservation))
            }
            None => Response::Whole(ranged.0),
        })
    }

    /// [`KvService::txn`] for a host that can send a response in pieces.
    pub async fn txn_in_pieces(
        &self,
        by: &Caller,
        request: pb::TxnRequest,
    ) -> Result<Response<pb::TxnResponse>, Error> {
        if !apply::is_read_only(&request) {
            let response = self.write_txn(by, request, self.config.max_request_bytes).await?;
            return Ok(self.written(response, |response| Encoder::of_txn(response, Vec::new())));
        }
        let mut reading = Reading::new(true);
        let (response, ranges) = self.timed_txn(by, &request, &mut reading).await?;
        let has_rest = ranges.iter().any(|(_, rest)| rest.is_some());
        Ok(match self.reservation_if_long(reading, has_rest) {
            Some(reservation) => {
                Response::Long(self.long_response(Encoder::of_txn(response, ranges), reservation))
            }
            None => Response::Whole(with_ranges(response, ranges)),
        })
    }

    /// [`KvService::delete_range`] for a host that can send a response in pieces.
    pub async fn delete_range_in_pieces(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<Response<pb::DeleteRangeResponse>, Error> {
        Ok(self.written(self.write_deletion(by, request).await?, Encoder::of_deletion))
    }

    /// The response to a write.
    fn written<T: Message>(
        &self,
        (response, share): (T, Option<Reservation>),
        encode: fn(T) -> Encoder,
    ) -> Response<T> {
        if response.encoded_len() <= RANGE_STEP_BYTES {
            return Response::Whole(response);
        }
        let share = share.unwrap_or_else(|| self.response_budget.reserve());
        let mut long = self.long_response(encode(response), share);
        long.ended = write_read_too_slowly;
        Response::Long(long)
    }

    /// Answers a transaction that [`apply::is_read_only`].
    pub(super) async fn read_only_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        let (response, ranges) = self.timed_txn(by, request, &mut Reading::new(false)).await?;
        Ok(with_ranges(response, ranges))
    }

    fn reservation_if_long(&self, reading: Reading, has_rest: bool) -> Option<Reservation> {
        let reservation = || reading.reservation.unwrap_or_else(|| self.response_budget.reserve());
        (has_rest || reading.bytes > RANGE_STEP_BYTES).then(reservation)
    }

    fn long_response(&self, encoder: Encoder, share: Reservation) -> Box<LongResponse> {
        Box::new(LongResponse::new(encoder, share, self.clock.clone(), self.healing.clone()))
    }

    async fn timed_range(
        &self,
        by: &Caller,
        request: &pb::RangeRequest,
        reading: &mut Reading,
    ) -> Result<Ranged, Error> {
        validate::check_range(request)?;
        let begin = self.clock.now();
        let answer = self.read_range(by, request, reading).await;
        self.shared.slow.judge_read(
            self.clock.since(begin),
            "read-only range ",
            &answer,
            |ranged| {
                let found = ranged.map(|ranged| {
                    format!("range_response_count:{} size:{}", found_keys(ranged), size(ranged))
                });
                (loggable::range(request), found)
            },
        );
        answer
    }

    async fn read_range(
        &self,
        by: &Caller,
        request: &pb::RangeRequest,
        reading: &mut Reading,
    ) -> Result<Ranged, Error> {
        if !request.serializable {
            self.reader.linearize().await?;
        }
        let who = self.authenticator.identify(by).await?;
        self.auth.check_read(&who, &KeyRange::new(&request.key, &request.range_end))?;
        let start = self.clock.now();
        self.store.count_ranges(1);
        let mut attempts = 1;
        let ranged = loop {
            match self.read_at(self.store.view(), request, reading).await {
                // A compaction has overtaken a read of the newest state.
                Err(Error::Compacted) if request.revision <= 0 && attempts < READ_ATTEMPTS => {}
                ranged => break ranged,
            }
            attempts += 1;
        };
        self.meters.ranged(ranged.is_ok(), self.clock.since(start));
        let (mut response, rest) = ranged?;
        self.auth.check_unchanged(&who)?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        self.trace.emit(|| Event::Read { serializable: request.serializable, revision });
        response.header = Some(self.headers.at(revision));
        Ok((response, rest))
    }

    /// The response to a read-only transaction without its ranges, and these.
    async fn timed_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
        reading: &mut Reading,
    ) -> Result<(pb::TxnResponse, Vec<Ranged>), Error> {
        validate::check_txn(request, self.config.max_txn_ops)?;
        let begin = self.clock.now();
        let answer = self.read_txn(by, request, reading).await;
        self.shared.slow.judge_read(self.clock.since(begin), "read-only txn ", &answer, |answer| {
            let found = answer.map(|(response, ranges)| {
                let count = |ranged| format!("range_response_count:{}", found_keys(ranged));
                let counts = ranges.iter().map(count).collect::<Vec<_>>().join(" ");
                let size = response.encoded_len() + ranges.iter().map(size).sum::<usize>();
                format!("responses:<{counts}> size:{size}")
            });
            (loggable::txn(request), found)
        });
        answer
    }

    async fn read_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
        reading: &mut Reading,
    ) -> Result<(pb::TxnResponse, Vec<Ranged>), Error> {
        if !is_serializable(request) {
            self.reader.linearize().await?;
        }
        let who = self.authenticator.identify(by).await?;
        self.authenticator.permit(&who).txn(request)?;
        let is_newest = ranges(request).all(|range| range.is_some_and(|range| range.revision == 0));
        let mut attempts = 1;
        let answer = loop {
            match self.read_txn_at(self.store.view(), request, reading).await {
                Err(Error::Compacted) if is_newest && attempts < READ_ATTEMPTS => {
                    (reading.bytes, reading.length) = (0, 0)
                }
                answer => break answer?,
            }
            attempts += 1;
        };
        self.auth.check_unchanged(&who)?;
        Ok(answer)
    }

    async fn read_txn_at(
        &self,
        view: View<'_>,
        request: &pb::TxnRequest,
        reading: &mut Reading,
    ) -> Result<(pb::TxnResponse, Vec<Ranged>), Error> {
        let held = self.count_holding(view, &request.compare).await?;
        let succeeded = held == request.compare.len();
        let requests =
            self.healing.or_stop(apply::choose_reads(&self.store, view, request, held))??;
        reading.is_buffered = requests.len() > 1;
        let mut ranges = Vec::with_capacity(requests.len());
        for request in requests {
            let follows_range = !ranges.is_empty() && !request.range_end.is_empty();
            if reading.bytes > RANGE_STEP_BYTES || follows_range {
                Box::pin(self.pause(reading, None)).await?;
            }
            ranges.push(self.read_at(view, request, reading).await?);
        }
        let header = Some(self.headers.at(view.revision()));
        Ok((pb::TxnResponse { header, succeeded, responses: Vec::new() }, ranges))
    }

    /// How many of `compares` hold before the first that does not.
    async fn count_holding(
        &self,
        view: View<'_>,
        compares: &[pb::Compare],
    ) -> Result<usize, Error> {
        let (mut held, mut comparison) = (0, apply::Comparison::default());
        while let Some(compare) = compares.get(held) {
            match self.healing.or_stop(comparison.step(&view, compare))?? {
                Some(true) => (held, comparison) = (held + 1, Default::default()),
                Some(false) => break,
                None => {}
            }
            if held < compares.len() {
                yield_now().await;
            }
        }
        Ok(held)
    }

    /// Reads one range in steps.
    async fn read_at(
        &self,
        view: View<'_>,
        request: &pb::RangeRequest,
        reading: &mut Reading,
    ) -> Result<Ranged, Error> {
        let mut reader = RangeReader::new(view, request)?;
        reading.is_buffered |= request.sort_target() == SortTarget::Value;
        while !self.healing.or_stop(reader.step(&self.store, request))?? {
            if reading.in_pieces {
                reader.encode_rest(request, || self.backend.client_view());
            }
            // Boxed, so that the future of a short read stays small.
            Box::pin(self.pause(reading, Some(&mut reader))).await?;
        }
        reading.bytes += reader.bytes();
        let ranged = reader.finish(request);
        reading.length += ranged.1.as_ref().map_or(0, |(rest, _)| rest.encoded_len() as u64);
        if reading.length > LARGEST_RESPONSE_BYTES as u64 {
            return Err(too_large(LARGEST_RESPONSE_BYTES));
        }
        Ok(ranged)
    }

    /// Lets other requests run, and waits until the budget allows more memory. A `reader` that can
    /// leave its values on the disk does that instead of waiting.
    async fn pause(
        &self,
        reading: &mut Reading,
        reader: Option<&mut RangeReader>,
    ) -> Result<(), Error> {
        yield_now().await;
        let share = reading.reservation.get_or_insert_with(|| self.response_budget.reserve());
        let bytes = reading.bytes + reader.as_ref().map_or(0, |reader| reader.bytes());
        let limits = &self.config.limits;
        let buffered = limits.buffered_read_bytes.filter(|_| reading.is_buffered);
        let largest = limits.largest_response_bytes.min(buffered.unwrap_or(usize::MAX));
        if bytes > largest {
            return Err(too_large(largest));
        }
        if share.is_plentiful(bytes) || reader.is_some_and(RangeReader::save_memory) {
            return Ok(());
        }
        let begin = self.clock.now();
        while !share.try_grow(bytes, self.clock.now()) {
            if reading.waited + self.clock.since(begin) > RESPONSE_BUDGET_WAIT {
                return Err(budget_exhausted());
            }
            self.runtime.sleep(BUDGET_RETRY).await;
        }
        reading.waited += self.clock.since(begin);
        Ok(())
    }
}

fn with_ranges(response: pb::TxnResponse, ranges: Vec<Ranged>) -> pb::TxnResponse {
    let op =
        |(range, _): Ranged| pb::ResponseOp { response: Some(OpResponse::ResponseRange(range)) };
    pb::TxnResponse { responses: ranges.into_iter().map(op).collect(), ..response }
}

fn found_keys((response, rest): &Ranged) -> usize {
    response.kvs.len() + rest.as_ref().map_or(0, |(rest, _)| rest.count())
}

fn size((response, rest): &Ranged) -> usize {
    response.encoded_len() + rest.as_ref().map_or(0, |(rest, _)| rest.encoded_len())
}

/// The operations of both branches; `None` for one that is not a range.
fn ranges(request: &pb::TxnRequest) -> impl Iterator<Item = Option<&pb::RangeRequest>> {
    request.success.iter().chain(&request.failure).map(|op| match &op.request {
        Some(OpRequest::RequestRange(range)) => Some(range),
        _ => None,
    })
}

/// Whether a read-only transaction may return stale data: it has reads, and all are serializable.
/// TXN-10.
fn is_serializable(request: &pb::TxnRequest) -> bool {
    let mut ranges = ranges(request).peekable();
    ranges.peek().is_some() && ranges.all(|range| range.is_some_and(|range| range.serializable))
}
