//! One stream of Lease.LeaseKeepAlive: its renewals overlap, and are answered in order. LEASE-05.
//!
//! A client library renews all its leases on one stream, and each renewal takes a round trip to a
//! majority. One that must wait for the log delays the later answers, but not the later renewals.
//!
//! If it has waited a second for apply, a stream with one lease fails, as in etcd. On a stream with
//! several, the renewal moves to the end of the queue instead. The other leases must not depend on
//! a new stream, which with authentication needs a login, and so waits for apply too.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::lease::{LeaderBehind, LeaseService};
use crate::api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::auth::Caller;
use crate::error::Error;

/// For each renewal that a stream may have under way, this many answers may wait behind an earlier
/// one.
const ANSWERS_PER_RENEWAL: usize = 16;

type Answer = Result<LeaseKeepAliveResponse, Error>;

pub struct NodeKeepAlive<'a> {
    service: &'a LeaseService,
    by: &'a Caller,
    running: FuturesUnordered<BoxFuture<'a, Renewed>>,
    /// One for each unanswered request, in their order.
    answers: VecDeque<Slot>,
    first_lease: Option<i64>,
    has_several_leases: bool,
    /// How many answers were returned.
    answered: u64,
    has_last_request: bool,
    /// Its part of [`Renewing::renewals`].
    counted: usize,
}

/// What all streams of a member have under way.
#[derive(Default)]
pub(in crate::node) struct Renewing {
    /// Those that have any.
    streams: AtomicUsize,
    renewals: AtomicUsize,
}

struct Slot {
    lease: i64,
    /// `None` while the renewal is running.
    answer: Option<Answer>,
}

struct Renewed {
    /// The number of its request.
    number: u64,
    answer: Answer,
}

/// What [`NodeKeepAlive::next`] has done.
#[derive(Debug, PartialEq)]
pub enum KeepAliveStep {
    /// It has taken the request, or the end of the requests.
    Read,
    /// The host must send this.
    Answer(LeaseKeepAliveResponse),
    /// The client has finished its side, and has all answers.
    End,
}

impl LeaseService {
    /// Opens a stream of renewals.
    pub(in crate::node) fn keep_alive<'a>(&'a self, by: &'a Caller) -> NodeKeepAlive<'a> {
        NodeKeepAlive {
            service: self,
            by,
            running: FuturesUnordered::new(),
            answers: VecDeque::new(),
            first_lease: None,
            has_several_leases: false,
            answered: 0,
            has_last_request: false,
            counted: 0,
        }
    }
}

impl NodeKeepAlive<'_> {
    /// Waits for the next answer, or for the client's next `request`, which is `None` at the end of
    /// its side. That future may be dropped unfinished. An error comes after all earlier answers,
    /// and ends the stream.
    pub async fn next(
        &mut self,
        request: impl Future<Output = Option<Result<LeaseKeepAliveRequest, Error>>>,
    ) -> Result<KeepAliveStep, Error> {
        let mut request = pin!(request);
        poll_fn(|cx| match self.poll_answer(cx) {
            Poll::Pending if self.has_room() => request.as_mut().poll(cx).map(|request| {
                self.take(request);
                Ok(KeepAliveStep::Read)
            }),
            polled => polled,
        })
        .await
    }

    /// Whether every request has its answer.
    pub fn is_idle(&self) -> bool {
        self.answers.is_empty()
    }

    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Result<KeepAliveStep, Error>> {
        loop {
            while let Poll::Ready(Some(Renewed { number, answer })) =
                self.running.poll_next_unpin(cx)
            {
                self.answers[(number - self.answered) as usize].answer = Some(answer);
            }
            assert!(self.running.len() <= self.answers.len(), "each renewal has a slot");
            self.count(self.running.len());
            let first = self.answers.pop_front_if(|first| first.answer.is_some());
            let Some(Slot { lease, answer: Some(answer) }) = first else { break };
            self.answered += 1;
            if self.answers.is_empty() {
                self.answers.shrink_to(ANSWERS_PER_RENEWAL);
            }
            if !self.has_several_leases || answer != Err(Error::TimeoutWaitAppliedIndex) {
                return Poll::Ready(answer.map(KeepAliveStep::Answer));
            }
            // A later request for the same lease takes its place, so that retries do not pile up.
            if self.answers.iter().all(|later| later.lease != lease) {
                self.take(Some(Ok(LeaseKeepAliveRequest { id: lease })));
            }
        }
        match self.has_last_request && self.is_idle() {
            true => Poll::Ready(Ok(KeepAliveStep::End)),
            false => Poll::Pending,
        }
    }

    /// The streams with running renewals share the member's limit equally. Each may have one.
    fn has_room(&self) -> bool {
        let Renewing { streams, renewals } = &self.service.renewing;
        let limit = self.service.config.limits.overlapping_renewals;
        let share = (limit / streams.load(Relaxed).max(1)).max(1);
        let may_overlap = self.running.len() < share && renewals.load(Relaxed) < limit;
        !self.has_last_request
            && (self.running.is_empty() || may_overlap)
            && self.answers.len() < share * ANSWERS_PER_RENEWAL
    }

    fn take(&mut self, request: Option<Result<LeaseKeepAliveRequest, Error>>) {
        match request {
            Some(Ok(request)) => {
                let (service, by) = (self.service, self.by);
                let number = self.answered + self.answers.len() as u64;
                self.answers.push_back(Slot { lease: request.id, answer: None });
                self.has_several_leases |=
                    *self.first_lease.get_or_insert(request.id) != request.id;
                let behind = if self.has_several_leases {
                    LeaderBehind::Report
                } else {
                    LeaderBehind::Retry
                };
                self.running.push(Box::pin(async move {
                    Renewed { number, answer: service.renew(by, request, behind).await }
                }));
            }
            Some(Err(error)) => {
                self.answers.push_back(Slot { lease: 0, answer: Some(Err(error)) });
                self.has_last_request = true;
            }
            None => self.has_last_request = true,
        }
    }

    fn count(&mut self, running: usize) {
        let Renewing { streams, renewals } = &self.service.renewing;
        let former = std::mem::replace(&mut self.counted, running);
        if former != running {
            // Adding a wrapped difference subtracts.
            renewals.fetch_add(running.wrapping_sub(former), Relaxed);
            streams.fetch_add(running.min(1).wrapping_sub(former.min(1)), Relaxed);
        }
    }
}

impl Drop for NodeKeepAlive<'_> {
    fn drop(&mut self) {
        self.count(0);
    }
}
