//! One Lease.LeaseKeepAlive stream: its renewals run concurrently, and the responses are sent in
//! order. LEASE-05.
//!
//! A client library renews all its leases on one stream, and each renewal takes a round trip to a
//! majority. A renewal that must wait for the log delays the later responses, but not the later
//! renewals.
//!
//! If a renewal has waited a second for apply, a stream with one lease fails, as in etcd. On a
//! stream with several leases, the renewal is requeued instead. Failing that stream would endanger
//! the other leases: with authentication, a new stream needs a login, which also waits for apply.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::lease::{LeaseService, OnApplyTimeout};
use crate::api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::auth::Caller;
use crate::error::Error;

/// For each renewal that a stream may have in flight, this many responses may be queued behind an
/// earlier one.
const RESPONSES_PER_RENEWAL: usize = 16;

type RenewalResult = Result<LeaseKeepAliveResponse, Error>;

pub struct NodeKeepAlive<'a> {
    service: &'a LeaseService,
    caller: &'a Caller,
    running: FuturesUnordered<BoxFuture<'a, CompletedRenewal>>,
    /// One slot per pending request, in request order.
    slots: VecDeque<ResponseSlot>,
    first_lease: Option<i64>,
    has_several_leases: bool,
    /// The number of slots completed so far.
    completed: u64,
    is_input_closed: bool,
    /// This stream's contribution to [`RenewalCounts::renewals`].
    counted_renewals: usize,
}

/// Counts the renewals in flight across all keep-alive streams of a member.
#[derive(Default)]
pub(in crate::node) struct RenewalCounts {
    /// The number of streams with at least one renewal in flight.
    streams: AtomicUsize,
    renewals: AtomicUsize,
}

struct ResponseSlot {
    lease: i64,
    /// The renewal's result; `None` while it is in flight.
    result: Option<RenewalResult>,
}

struct CompletedRenewal {
    /// The sequence number of the request within its stream.
    sequence: u64,
    result: RenewalResult,
}

/// The outcome of one call to [`NodeKeepAlive::next`].
#[derive(Debug, PartialEq)]
pub enum KeepAliveStep {
    /// A request, or the end of the request stream, was consumed.
    RequestRead,
    /// A response that the host must send.
    Respond(LeaseKeepAliveResponse),
    /// The client has closed its side of the stream, and all responses have been sent.
    End,
}

impl LeaseService {
    /// Opens a keep-alive stream.
    pub(in crate::node) fn keep_alive<'a>(&'a self, caller: &'a Caller) -> NodeKeepAlive<'a> {
        NodeKeepAlive {
            service: self,
            caller,
            running: FuturesUnordered::new(),
            slots: VecDeque::new(),
            first_lease: None,
            has_several_leases: false,
            completed: 0,
            is_input_closed: false,
            counted_renewals: 0,
        }
    }
}

impl NodeKeepAlive<'_> {
    /// Waits for the next response, or for the client's next `request`, which is `None` once the
    /// client has closed its side. The `request` future may be dropped before it completes. An
    /// error is returned after all earlier responses, and closes the stream.
    pub async fn next(
        &mut self,
        request: impl Future<Output = Option<Result<LeaseKeepAliveRequest, Error>>>,
    ) -> Result<KeepAliveStep, Error> {
        let mut request = pin!(request);
        poll_fn(|cx| match self.poll_response(cx) {
            Poll::Pending if self.has_capacity() => request.as_mut().poll(cx).map(|request| {
                self.accept_request(request);
                Ok(KeepAliveStep::RequestRead)
            }),
            polled => polled,
        })
        .await
    }

    /// Whether every request has been responded to.
    pub fn is_idle(&self) -> bool {
        self.slots.is_empty()
    }

    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<KeepAliveStep, Error>> {
        loop {
            while let Poll::Ready(Some(CompletedRenewal { sequence, result })) =
                self.running.poll_next_unpin(cx)
            {
                self.slots[(sequence - self.completed) as usize].result = Some(result);
            }
            assert!(self.running.len() <= self.slots.len(), "each renewal has a slot");
            self.update_counts(self.running.len());
            let first = self.slots.pop_front_if(|first| first.result.is_some());
            let Some(ResponseSlot { lease, result: Some(result) }) = first else { break };
            self.completed += 1;
            if self.slots.is_empty() {
                self.slots.shrink_to(RESPONSES_PER_RENEWAL);
            }
            if !self.has_several_leases || result != Err(Error::TimeoutWaitAppliedIndex) {
                return Poll::Ready(result.map(KeepAliveStep::Respond));
            }
            // Requeue the renewal unless a later request for the same lease is pending, so that
            // retries do not pile up.
            if self.slots.iter().all(|later| later.lease != lease) {
                self.accept_request(Some(Ok(LeaseKeepAliveRequest { id: lease })));
            }
        }
        match self.is_input_closed && self.is_idle() {
            true => Poll::Ready(Ok(KeepAliveStep::End)),
            false => Poll::Pending,
        }
    }

    /// Whether this stream may start another renewal. Streams with renewals in flight share the
    /// member's limit equally, and each may always have one.
    fn has_capacity(&self) -> bool {
        let RenewalCounts { streams, renewals } = &self.service.renewal_counts;
        let limit = self.service.config.limits.max_in_flight_renewals;
        let share = (limit / streams.load(Relaxed).max(1)).max(1);
        let may_overlap = self.running.len() < share && renewals.load(Relaxed) < limit;
        !self.is_input_closed
            && (self.running.is_empty() || may_overlap)
            && self.slots.len() < share * RESPONSES_PER_RENEWAL
    }

    fn accept_request(&mut self, request: Option<Result<LeaseKeepAliveRequest, Error>>) {
        match request {
            Some(Ok(request)) => {
                let (service, by) = (self.service, self.caller);
                let sequence = self.completed + self.slots.len() as u64;
                self.slots.push_back(ResponseSlot { lease: request.id, result: None });
                self.has_several_leases |=
                    *self.first_lease.get_or_insert(request.id) != request.id;
                let behind = if self.has_several_leases {
                    OnApplyTimeout::Fail
                } else {
                    OnApplyTimeout::Retry
                };
                self.running.push(Box::pin(async move {
                    CompletedRenewal { sequence, result: service.renew(by, request, behind).await }
                }));
            }
            Some(Err(error)) => {
                self.slots.push_back(ResponseSlot { lease: 0, result: Some(Err(error)) });
                self.is_input_closed = true;
            }
            None => self.is_input_closed = true,
        }
    }

    fn update_counts(&mut self, running: usize) {
        let RenewalCounts { streams, renewals } = &self.service.renewal_counts;
        let former = std::mem::replace(&mut self.counted_renewals, running);
        if former != running {
            // If the count fell, the wrapping addition subtracts.
            renewals.fetch_add(running.wrapping_sub(former), Relaxed);
            streams.fetch_add(running.min(1).wrapping_sub(former.min(1)), Relaxed);
        }
    }
}

impl Drop for NodeKeepAlive<'_> {
    fn drop(&mut self) {
        self.update_counts(0);
    }
}
