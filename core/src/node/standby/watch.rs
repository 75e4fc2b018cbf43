//! Watches of all keys at the primary.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;

use super::client::{Endpoint, Failure, Responses};
use super::context::{Context, Problem};
use super::probe::Member;
use crate::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::error::Code;
use crate::platform::yield_now;
use crate::standby::assembler::revision_of;
use crate::standby::fragments::Fragments;

/// Once a watcher has fallen behind, etcd sends it this many revisions per 100 ms.
pub(super) const ETCD_BATCH: i64 = 1_000;
/// A watch that delivers a batch this quickly is limited by etcd, not by the link or the standby.
const MAX_BATCH_TIME: Duration = Duration::from_millis(200);
/// How many watches wait for their turn. Each buffers up to its flow-control window.
const MAX_WAITING_WATCHES: usize = 4;
/// How long the primary may take for a response from its history. A large revision takes seconds.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// A timeout that never ends an idle watch.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24 * 365);
/// Bounds the responses that one check for compactions covers.
const MAX_CHECKED_BYTES: usize = 16 << 20;

/// The member of the primary that is watched.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    endpoint: Endpoint<'a>,
    is_etcd: bool,
    drops_compacted_deletes: bool,
}

impl<'a> Source<'a> {
    pub(super) fn new(member: &Member<'a>) -> Source<'a> {
        Source {
            endpoint: member.endpoint,
            is_etcd: member.coracle.is_none(),
            drops_compacted_deletes: member.drops_compacted_deletes(),
        }
    }
}

pub(super) struct Watch<'a> {
    source: Source<'a>,
    responses: Responses<'a, WatchResponse>,
    fragments: Fragments,
    /// The revision at which a watch of the history begins, and which the standby has already.
    overlap: Option<i64>,
    /// The primary's revision when the watch was created.
    created_at: i64,
    /// Whether no compaction has affected `fragments`, and later responses of which that holds.
    is_checked: bool,
    checked: VecDeque<Result<Bytes, Failure>>,
}

impl<'a> Watch<'a> {
    /// Opens a watch that begins at `overlap`, or else after the primary's current revision.
    pub(super) async fn open(
        source: Source<'a>,
        overlap: Option<i64>,
    ) -> Result<Watch<'a>, Problem> {
        let mut responses = source.endpoint.watch(WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: overlap.unwrap_or(0),
            // etcd's own fragments are too slow; see `Fragments`.
            fragment: !source.is_etcd,
            ..<_>::default()
        });
        let created = responses.expect_next().await?;
        source.endpoint.check_not_canceled(&created)?;
        responses.set_timeout(if overlap.is_some() { HISTORY_TIMEOUT } else { IDLE_TIMEOUT });
        let created_at = created.header.unwrap_or_default().revision;
        let (fragments, checked) = Default::default();
        Ok(Watch { source, responses, fragments, overlap, created_at, is_checked: false, checked })
    }

    pub(super) async fn next(&mut self, context: &Context) -> Result<WatchResponse, Problem> {
        if self.fragments.is_empty() {
            self.is_checked = !self.checked.is_empty() || !self.source.drops_compacted_deletes;
            let received = match self.checked.pop_front() {
                Some(checked) => checked,
                None => self.responses.expect_encoded().await,
            };
            if received.as_ref().is_err_and(|failure| failure.has_code(Code::OutOfRange)) {
                context.progress.lock().needs_snapshot = true;
                return Err(Problem::Restart("a watch response exceeds its bound"));
            }
            self.fragments = Fragments::new(received?);
        } else {
            yield_now().await;
        }
        let invalid = |error| Problem::Retry(format!("the primary's watch is invalid: {error}"));
        let mut response = self.fragments.next().map_err(invalid)?;
        self.source.endpoint.check_not_canceled(&response)?;
        if self.overlap.is_none() {
            // etcd 3.7 reads the revision of its confirmation after the watch has begun.
            response.events.retain(|event| revision_of(event) > self.created_at);
        }
        if !self.is_checked {
            self.check_not_compacted(&response).await?;
        }
        Ok(response)
    }

    /// Fails if an old etcd may have left deletes out of `response`, because it has read it from
    /// its history. The round trip also covers the responses that have arrived already.
    async fn check_not_compacted(&mut self, response: &WatchResponse) -> Result<(), Problem> {
        let current = response.header.unwrap_or_default().revision;
        let mut revisions = response.events.iter().map(revision_of);
        let first = match self.overlap {
            Some(overlap) => revisions.find(|revision| *revision > overlap),
            None => revisions.next().filter(|first| *first < current),
        };
        let Some(first) = first else { return Ok(()) };
        let mut bytes = 0;
        while bytes < MAX_CHECKED_BYTES
            && let Some(received) = self.responses.expect_encoded().now_or_never()
        {
            bytes += received.as_ref().map_or(MAX_CHECKED_BYTES, Bytes::len);
            self.checked.push_back(received);
        }
        self.is_checked = true;
        match self.source.endpoint.compaction_after(first - 1).await? {
            Some(_) => Err(Problem::Restart("the primary has compacted past the standby")),
            None => Ok(()),
        }
    }
}

/// The revisions after the primary's current one, from a succession of watches.
///
/// A burst of writes makes etcd treat a watcher as lagging, and such a watcher never catches up
/// with more than 10,000 writes per second. Each watcher has that limit on its own, so a lagging
/// watch is read only up to where a newer one begins.
pub(super) struct Tail<'a> {
    current: Watch<'a>,
    waiting: VecDeque<Watch<'a>>,
    /// The last revision that was returned in full, and when.
    complete: i64,
    completed_at: Duration,
    /// The primary's revision, if the last response was a whole batch that came quickly.
    lags_behind: Option<i64>,
}

impl<'a> Tail<'a> {
    pub(super) async fn open(source: Source<'a>) -> Result<Tail<'a>, Problem> {
        let current = Watch::open(source, None).await?;
        let (complete, completed_at) = (current.created_at, Duration::ZERO);
        Ok(Tail { current, waiting: VecDeque::new(), complete, completed_at, lags_behind: None })
    }

    /// The revision after which the next response begins, unless the last one was a fragment.
    pub(super) fn revision(&self) -> i64 {
        self.complete
    }

    pub(super) async fn next(&mut self, context: &Context) -> Result<WatchResponse, Problem> {
        let newest = self.waiting.back().map_or(self.complete, |watch| watch.created_at);
        if self.lags_behind.take().is_some_and(|revision| revision > newest + ETCD_BATCH)
            && self.waiting.len() < MAX_WAITING_WATCHES
        {
            self.waiting.push_back(Watch::open(self.current.source, None).await?);
            self.completed_at = context.clock.now();
        }
        while let Some(next) = self.waiting.pop_front_if(|next| next.created_at <= self.complete) {
            // Only another cluster starts a new watch at an older revision.
            if next.created_at < self.complete {
                return Err(Problem::Restart("the primary's revision has fallen"));
            }
            self.current = next;
        }
        let mut response = self.current.next(context).await?;
        if let Some(next) = self.waiting.front() {
            let kept = response.events.partition_point(|it| revision_of(it) <= next.created_at);
            if kept < response.events.len() {
                response.events.truncate(kept);
                response.fragment = false;
                (self.complete, self.completed_at) = (next.created_at, context.clock.now());
                return Ok(response);
            }
        }
        if let Some(last) = response.events.last().map(revision_of).filter(|_| !response.fragment) {
            let is_quick = context.clock.since(self.completed_at) < MAX_BATCH_TIME;
            if self.current.source.is_etcd && is_quick && last - self.complete >= ETCD_BATCH {
                self.lags_behind = response.header.map(|header| header.revision);
            }
            (self.complete, self.completed_at) = (last, context.clock.now());
        }
        Ok(response)
    }
}
