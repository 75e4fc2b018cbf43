//! Requests whose responses can be long, mainly KV.Range and read-only transactions. They read the
//! local store, after a read index unless they are serializable. A long read proceeds in steps, and
//! yields to other requests in between.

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
    BUDGET_RETRY_INTERVAL, LARGEST_RESPONSE_BYTES, MAX_READ_ATTEMPTS, RANGE_STEP_BYTES,
    RESPONSE_BUDGET_WAIT,
};
use crate::mvcc::{RangeReader, View};
use crate::node::response::budget::{
    Reservation, budget_exhausted, too_large, write_response_evicted,
};
use crate::node::response::long::{LongResponse, RangeOutput, Response, ResponseEncoder};
use crate::platform::yield_now;
use crate::trace::Event;

/// The state shared by all ranges of one request.
#[derive(Default)]
struct ReadState {
    /// Whether the host can stream the response as a [`LongResponse`].
    is_chunked: bool,
    /// The memory used by the completed ranges, in bytes.
    bytes: usize,
    /// The request's share of the response budget. `None` as long as each range has needed only one
    /// step.
    reservation: Option<Reservation>,
    /// How long the request has waited for the response budget so far.
    waited: Duration,
    /// Whether the request must buffer values, which can take far more memory than the key index:
    /// it sorts by value or has several ranges.
    is_buffered: bool,
    /// The encoded length of the completed ranges, excluding the first step of each.
    length: u64,
}

impl ReadState {
    fn new(is_chunked: bool) -> ReadState {
        ReadState { is_chunked, ..ReadState::default() }
    }
}

impl KvService {
    /// KV.Range. KV-01 to KV-10.
    pub async fn range(
        &self,
        by: &Caller,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Error> {
        Ok(self.timed_range(by, &request, &mut ReadState::new(false)).await?.0)
    }

    /// [`KvService::range`] for a host that can stream a response in chunks.
    pub async fn range_chunked(
        &self,
        by: &Caller,
        request: pb::RangeRequest,
    ) -> Result<Response<pb::RangeResponse>, Error> {
        let mut read_state = ReadState::new(true);
        let output = self.timed_range(by, &request, &mut read_state).await?;
        Ok(match self.reservation_if_long(read_state, output.1.is_some()) {
            Some(reservation) => {
                Response::Long(self.long_response(ResponseEncoder::for_range(output), reservation))
            }
            None => Response::Whole(output.0),
        })
    }

    /// [`KvService::txn`] for a host that can stream a response in chunks.
    pub async fn txn_chunked(
        &self,
        by: &Caller,
        request: pb::TxnRequest,
    ) -> Result<Response<pb::TxnResponse>, Error> {
        if !apply::is_read_only(&request) {
            let response = self.write_txn(by, request, self.config.max_request_bytes).await?;
            return Ok(self.write_response(response, |response| {
                ResponseEncoder::for_txn(response, Vec::new())
            }));
        }
        let mut read_state = ReadState::new(true);
        let (response, ranges) = self.timed_txn(by, &request, &mut read_state).await?;
        let has_rest = ranges.iter().any(|(_, rest)| rest.is_some());
        Ok(match self.reservation_if_long(read_state, has_rest) {
            Some(reservation) => Response::Long(
                self.long_response(ResponseEncoder::for_txn(response, ranges), reservation),
            ),
            None => Response::Whole(with_ranges(response, ranges)),
        })
    }

    /// [`KvService::delete_range`] for a host that can stream a response in chunks.
    pub async fn delete_range_chunked(
        &self,
        by: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<Response<pb::DeleteRangeResponse>, Error> {
        Ok(self.write_response(
            self.write_delete_range(by, request).await?,
            ResponseEncoder::for_delete_range,
        ))
    }

    /// Wraps the response to a write, as a [`LongResponse`] if it exceeds `RANGE_STEP_BYTES`.
    fn write_response<T: Message>(
        &self,
        (response, reserved): (T, Option<Reservation>),
        encode: fn(T) -> ResponseEncoder,
    ) -> Response<T> {
        if response.encoded_len() <= RANGE_STEP_BYTES {
            return Response::Whole(response);
        }
        let reserved = reserved.unwrap_or_else(|| self.response_budget.reserve());
        let mut long = self.long_response(encode(response), reserved);
        long.eviction_error = write_response_evicted;
        Response::Long(long)
    }

    /// Executes a transaction for which [`apply::is_read_only`] holds.
    pub(super) async fn read_only_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        let (response, ranges) = self.timed_txn(by, request, &mut ReadState::new(false)).await?;
        Ok(with_ranges(response, ranges))
    }

    fn reservation_if_long(&self, read_state: ReadState, has_rest: bool) -> Option<Reservation> {
        let reservation =
            || read_state.reservation.unwrap_or_else(|| self.response_budget.reserve());
        (has_rest || read_state.bytes > RANGE_STEP_BYTES).then(reservation)
    }

    fn long_response(&self, encoder: ResponseEncoder, reserved: Reservation) -> Box<LongResponse> {
        Box::new(LongResponse::new(
            encoder,
            reserved,
            self.clock.clone(),
            self.failure_policy.clone(),
        ))
    }

    async fn timed_range(
        &self,
        by: &Caller,
        request: &pb::RangeRequest,
        read_state: &mut ReadState,
    ) -> Result<RangeOutput, Error> {
        validate::check_range(request)?;
        let begin = self.clock.now();
        let result = self.read_range(by, request, read_state).await;
        self.shared.slow.observe_read(
            self.clock.since(begin),
            "read-only range ",
            &result,
            |output| {
                let found = output.map(|output| {
                    format!(
                        "range_response_count:{} size:{}",
                        key_count(output),
                        encoded_size(output)
                    )
                });
                (loggable::range(request), found)
            },
        );
        result
    }

    async fn read_range(
        &self,
        by: &Caller,
        request: &pb::RangeRequest,
        read_state: &mut ReadState,
    ) -> Result<RangeOutput, Error> {
        if !request.serializable {
            self.router.linearize(request.revision).await?;
        }
        let who = self.authenticator.identify(by).await?;
        self.auth.check_read(&who, &KeyRange::new(&request.key, &request.range_end))?;
        let start = self.clock.now();
        self.store.count_ranges(1);
        let mut attempts = 1;
        let output = loop {
            match self.read_at(self.store.view(), request, read_state).await {
                // A concurrent compaction has removed the revision being read. Retry at the newest
                // one.
                Err(Error::Compacted) if request.revision <= 0 && attempts < MAX_READ_ATTEMPTS => {}
                output => break output,
            }
            attempts += 1;
        };
        self.metrics.observe_range(output.is_ok(), self.clock.since(start));
        let (mut response, rest) = output?;
        self.auth.check_unchanged(&who)?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        self.trace.emit(|| Event::Read { serializable: request.serializable, revision });
        response.header = Some(self.headers.at_revision(revision));
        Ok((response, rest))
    }

    /// Executes a read-only transaction, and logs it if it is slow. Returns the response and,
    /// separately, its ranges.
    async fn timed_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
        read_state: &mut ReadState,
    ) -> Result<(pb::TxnResponse, Vec<RangeOutput>), Error> {
        validate::check_txn(request, self.config.max_txn_ops)?;
        let begin = self.clock.now();
        let result = self.read_txn(by, request, read_state).await;
        self.shared.slow.observe_read(
            self.clock.since(begin),
            "read-only txn ",
            &result,
            |result| {
                let found = result.map(|(response, ranges)| {
                    let count = |output| format!("range_response_count:{}", key_count(output));
                    let counts = ranges.iter().map(count).collect::<Vec<_>>().join(" ");
                    let size =
                        response.encoded_len() + ranges.iter().map(encoded_size).sum::<usize>();
                    format!("responses:<{counts}> size:{size}")
                });
                (loggable::txn(request), found)
            },
        );
        result
    }

    async fn read_txn(
        &self,
        by: &Caller,
        request: &pb::TxnRequest,
        read_state: &mut ReadState,
    ) -> Result<(pb::TxnResponse, Vec<RangeOutput>), Error> {
        if !is_serializable(request) {
            self.router.linearize(0).await?;
        }
        let who = self.authenticator.identify(by).await?;
        self.authenticator.authorizer(&who).check_txn(request)?;
        let is_newest =
            range_ops(request).all(|range| range.is_some_and(|range| range.revision == 0));
        let mut attempts = 1;
        let result = loop {
            match self.read_txn_at(self.store.view(), request, read_state).await {
                Err(Error::Compacted) if is_newest && attempts < MAX_READ_ATTEMPTS => {
                    (read_state.bytes, read_state.length) = (0, 0)
                }
                result => break result?,
            }
            attempts += 1;
        };
        self.auth.check_unchanged(&who)?;
        Ok(result)
    }

    async fn read_txn_at(
        &self,
        view: View<'_>,
        request: &pb::TxnRequest,
        read_state: &mut ReadState,
    ) -> Result<(pb::TxnResponse, Vec<RangeOutput>), Error> {
        let passed = self.count_passing_compares(view, &request.compare).await?;
        let succeeded = passed == request.compare.len();
        let requests = self.failure_policy.or_stop(apply::read_only_ranges(
            &self.store,
            view,
            request,
            passed,
        ))??;
        read_state.is_buffered = requests.len() > 1;
        let mut ranges = Vec::with_capacity(requests.len());
        for request in requests {
            let follows_range = !ranges.is_empty() && !request.range_end.is_empty();
            if read_state.bytes > RANGE_STEP_BYTES || follows_range {
                Box::pin(self.yield_and_reserve(read_state, None)).await?;
            }
            ranges.push(self.read_at(view, request, read_state).await?);
        }
        let header = Some(self.headers.at_revision(view.revision()));
        Ok((pb::TxnResponse { header, succeeded, responses: Vec::new() }, ranges))
    }

    /// The number of leading `compares` that succeed.
    async fn count_passing_compares(
        &self,
        view: View<'_>,
        compares: &[pb::Compare],
    ) -> Result<usize, Error> {
        let (mut passed, mut comparison) = (0, apply::CompareEvaluator::default());
        while let Some(compare) = compares.get(passed) {
            match self.failure_policy.or_stop(comparison.step(&view, compare))?? {
                Some(true) => (passed, comparison) = (passed + 1, Default::default()),
                Some(false) => break,
                None => {}
            }
            if passed < compares.len() {
                yield_now().await;
            }
        }
        Ok(passed)
    }

    /// Reads one range in steps.
    async fn read_at(
        &self,
        view: View<'_>,
        request: &pb::RangeRequest,
        read_state: &mut ReadState,
    ) -> Result<RangeOutput, Error> {
        let mut reader = RangeReader::new(view, request)?;
        read_state.is_buffered |= request.sort_target() == SortTarget::Value;
        while !self.failure_policy.or_stop(reader.step(&self.store, request))?? {
            if read_state.is_chunked {
                reader.encode_rest(request, || self.backend.client_view());
            }
            // Boxed, so that the future of a short read stays small.
            Box::pin(self.yield_and_reserve(read_state, Some(&mut reader))).await?;
        }
        read_state.bytes += reader.bytes();
        let output = reader.finish(request);
        read_state.length += output.1.as_ref().map_or(0, |(rest, _)| rest.encoded_len() as u64);
        if read_state.length > LARGEST_RESPONSE_BYTES as u64 {
            return Err(too_large(LARGEST_RESPONSE_BYTES));
        }
        Ok(output)
    }

    /// Yields to other requests, and waits until the response budget allows more memory. A `reader`
    /// that can leave its values on disk does that instead of waiting.
    async fn yield_and_reserve(
        &self,
        read_state: &mut ReadState,
        reader: Option<&mut RangeReader>,
    ) -> Result<(), Error> {
        yield_now().await;
        let reserved = read_state.reservation.get_or_insert_with(|| self.response_budget.reserve());
        let bytes = read_state.bytes + reader.as_ref().map_or(0, |reader| reader.bytes());
        let limits = &self.config.limits;
        let buffered = limits.buffered_read_bytes.filter(|_| read_state.is_buffered);
        let largest = limits.max_response_bytes.min(buffered.unwrap_or(usize::MAX));
        if bytes > largest {
            return Err(too_large(largest));
        }
        if reserved.has_headroom(bytes) || reader.is_some_and(RangeReader::reread_small_values) {
            return Ok(());
        }
        let begin = self.clock.now();
        while !reserved.try_grow(bytes, self.clock.now()) {
            if read_state.waited + self.clock.since(begin) > RESPONSE_BUDGET_WAIT {
                return Err(budget_exhausted());
            }
            self.runtime.sleep(BUDGET_RETRY_INTERVAL).await;
        }
        read_state.waited += self.clock.since(begin);
        Ok(())
    }
}

fn with_ranges(response: pb::TxnResponse, ranges: Vec<RangeOutput>) -> pb::TxnResponse {
    let op = |(range, _): RangeOutput| pb::ResponseOp {
        response: Some(OpResponse::ResponseRange(range)),
    };
    pb::TxnResponse { responses: ranges.into_iter().map(op).collect(), ..response }
}

fn key_count((response, rest): &RangeOutput) -> usize {
    response.kvs.len() + rest.as_ref().map_or(0, |(rest, _)| rest.count())
}

fn encoded_size((response, rest): &RangeOutput) -> usize {
    response.encoded_len() + rest.as_ref().map_or(0, |(rest, _)| rest.encoded_len())
}

/// The operations of both branches; `None` for one that is not a range.
fn range_ops(request: &pb::TxnRequest) -> impl Iterator<Item = Option<&pb::RangeRequest>> {
    request.success.iter().chain(&request.failure).map(|op| match &op.request {
        Some(OpRequest::RequestRange(range)) => Some(range),
        _ => None,
    })
}

/// Whether a read-only transaction may return stale data: it has reads, and all are serializable.
/// TXN-10.
fn is_serializable(request: &pb::TxnRequest) -> bool {
    let mut ranges = range_ops(request).peekable();
    ranges.peek().is_some() && ranges.all(|range| range.is_some_and(|range| range.serializable))
}
