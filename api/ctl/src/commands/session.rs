//! Sessions and their keys in a wait queue, on which `lock` and `elect` are built.
//!
//! The protocol is that of etcd's `concurrency` package (CC-01 to CC-03): each session has a key
//! `name/<lease>`; the one with the lowest create revision holds the lock or leads.

use std::cell::Cell;
use std::future::{Future, pending};
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::compare::TargetUnion::CreateRevision;
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::request_op::Request as OpRequest;
use coracle_api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
    RangeResponse, ResponseOp, TxnRequest, WatchCreateRequest,
};
use coracle_api::go::quote;
use coracle_api::mvccpb::event::EventType;
use futures_util::future::{Either, LocalBoxFuture, select};
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{FutureExt, StreamExt};

use super::Failure;
use super::failover::{Attempt, FailoverClient, HEDGE_DELAY, attempt};
use super::renewal::{LeaseRenewer, LeaseValidity, Renewal, sleep_until};
use super::watches::Watches;
use crate::client::{Reply, RpcError};
use crate::format::Output;
use crate::key_range::prefix_range;

/// How often a waiter rereads the queue even though its watch has reported nothing. A member whose
/// disk hangs may respond to pings and keep-alives, but deliver no events.
const REREAD_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before a lock holder whose watch was rejected reads its key again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The TTL of a session's lease in seconds, Go's default.
pub(super) const DEFAULT_TTL: i64 = 60;

/// A lease that is renewed while [`Session::run`] or [`Session::step`] drives the session's work.
pub(super) struct Session<'a> {
    pub(super) cluster: &'a FailoverClient<'a>,
    lease: i64,
    validity: LeaseValidity,
    /// Whether [`SessionEvent::Overdue`] or [`SessionEvent::Expired`] was returned since the last
    /// keep-alive.
    is_expiry_reported: bool,
    renewals: LocalBoxStream<'a, Renewal>,
    /// Resolves on an interrupt or `SIGTERM`.
    shutdown_signal: LocalBoxFuture<'a, ()>,
}

/// Why [`Session::run`] returned. Each signal, expiry and outage is reported once.
pub(super) enum SessionEvent<T> {
    Done(T),
    Signalled,
    /// The cluster has reported that the lease has expired or was revoked.
    Expired,
    /// No keep-alive succeeded in time. Keep-alives continue if the session is run again.
    Overdue,
}

impl<'a> Session<'a> {
    /// Starts a session by granting a lease of `ttl` seconds. As in Go, a non-positive `ttl`
    /// selects the default. From then on, the session handles interrupts.
    pub(super) async fn start(
        cluster: &'a FailoverClient<'a>,
        ttl: i64,
        renewals_per_ttl: u32,
    ) -> Result<Session<'a>, Failure> {
        let context = cluster.context;
        let ttl = if ttl > 0 { ttl } else { DEFAULT_TTL };
        context.handles_interrupts.set(true);
        let environment = context.environment;
        let signalled = select(environment.interrupted(), environment.terminated());
        let mut shutdown_signal: LocalBoxFuture<'a, ()> = Box::pin(async { drop(signalled.await) });
        let grant = Box::pin(async {
            cluster
                .call(&|client| {
                    Box::pin(async move {
                        let since = environment.now();
                        let lease = client.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await?;
                        // The cluster may round a short TTL up.
                        Ok((lease.id, LeaseValidity::new(since, lease.ttl.max(ttl))))
                    })
                })
                .await
        });
        let (lease, validity) = match select(grant, &mut shutdown_signal).await {
            Either::Left((granted, _)) => granted?,
            Either::Right(_) => return Err(canceled_error()),
        };
        let renewals = LeaseRenewer::new(cluster, lease, Some(validity)).renewals(renewals_per_ttl);
        Ok(Session {
            cluster,
            lease,
            validity,
            is_expiry_reported: false,
            renewals,
            shutdown_signal,
        })
    }

    pub(super) fn validity(&self) -> LeaseValidity {
        self.validity
    }

    /// Consumes a signal that has arrived but was not reported, because work completed at the same
    /// time. Returns whether there was one.
    pub(super) fn take_signal(&mut self) -> bool {
        let is_signalled = (&mut self.shutdown_signal).now_or_never().is_some();
        if is_signalled {
            self.shutdown_signal = Box::pin(pending());
        }
        is_signalled
    }

    /// Drives `work` and the keep-alives until the work completes, a signal arrives, or the lease
    /// may have expired.
    pub(super) async fn run<T>(&mut self, work: impl Future<Output = T>) -> SessionEvent<T> {
        let mut work = Box::pin(work);
        loop {
            if let Some(ended) = self.step(100, &mut work).await {
                return ended;
            }
        }
    }

    /// Prints the acquired key, and holds it until a signal. Fails with `expired` once the key is
    /// gone, or its lease may have expired.
    pub(super) async fn hold(
        &mut self,
        entry: &QueueEntry<'_>,
        acquisition: Acquisition,
        expired: Failure,
    ) -> Result<(), Failure> {
        let (context, deleted) =
            (self.cluster.context, entry.wait_for_deletion(acquisition.next_revision()));
        context.show(&Output::Get(acquisition.key))?;
        if let SessionEvent::Signalled = self.run(deleted).await {
            entry.dequeue().await?;
            return Ok(());
        }
        let hint =
            format!("{} is lost: it was deleted, or its lease was not renewed", quote(&entry.key));
        Err(expired.with_hint(context.environment.invocation(), hint))
    }

    /// Like [`Session::run`], but returns `None` after each keep-alive. A keep-alive is overdue
    /// after `percent` of the TTL.
    pub(super) async fn step<T>(
        &mut self,
        percent: u32,
        work: impl Future<Output = T> + Unpin,
    ) -> Option<SessionEvent<T>> {
        let environment = self.cluster.context.environment;
        let overdue = match self.is_expiry_reported {
            true => Box::pin(pending()),
            false => sleep_until(environment, self.validity.at_percent(percent)),
        };
        // Poll the timer first: if this process was paused, a finished job does not prove that the
        // lease is still valid.
        let lease = select(&mut self.shutdown_signal, self.renewals.next());
        let event = match select(overdue, select(work, lease)).await {
            Either::Left(_) => Either::Left(SessionEvent::Overdue),
            Either::Right((Either::Left((done, _)), _)) => return Some(SessionEvent::Done(done)),
            Either::Right((Either::Right((lease, _)), _)) => match lease {
                Either::Left(_) => Either::Left(SessionEvent::Signalled),
                Either::Right((None, _)) => Either::Left(SessionEvent::Expired),
                Either::Right((Some(renewal), _)) => Either::Right(renewal),
            },
        };
        match &event {
            Either::Left(SessionEvent::Signalled) => self.shutdown_signal = Box::pin(pending()),
            Either::Left(SessionEvent::Expired) => {
                (self.renewals, self.is_expiry_reported) = (stream::pending().boxed_local(), true);
            }
            Either::Left(_) => self.is_expiry_reported = true,
            Either::Right(renewal) => {
                (self.validity, self.is_expiry_reported) = (renewal.validity, false)
            }
        }
        match event {
            Either::Left(ended) => Some(ended),
            Either::Right(_) => None,
        }
    }

    /// Creates the session's key in the wait queue `name`.
    pub(super) async fn enqueue(
        &self,
        name: &[u8],
        value: &[u8],
    ) -> Result<QueueEntry<'a>, Failure> {
        let sign = if self.lease < 0 { "-" } else { "" };
        let own = format!("/{sign}{:x}", self.lease.unsigned_abs());
        let key = [name, own.as_bytes()].concat();
        let put = PutRequest {
            key: key.clone().into(),
            value: value.to_vec().into(),
            lease: self.lease,
            ..PutRequest::default()
        };
        let get = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
        let request = TxnRequest {
            compare: vec![Compare::equal(key.clone(), CreateRevision(0))],
            success: vec![OpRequest::RequestPut(put).into()],
            failure: vec![OpRequest::RequestRange(get).into()],
        };
        let attempts = Cell::new(0);
        let response = self
            .cluster
            .call(&|client| {
                attempts.update(|count| count + 1);
                let request = request.clone();
                Box::pin(async move { client.txn(request).await })
            })
            .await?;
        let revision = response.header.unwrap_or_default().revision;
        let found = response.responses.into_iter().next().and_then(ResponseOp::into_first_kv);
        Ok(QueueEntry {
            cluster: self.cluster,
            prefix: [name, b"/"].concat(),
            key,
            revision: found.map_or(revision, |kv| kv.create_revision),
            ttl: self.validity.ttl,
            lease_to_revoke: (attempts.get() > 1).then_some(self.lease),
        })
    }
}

/// A session's key in a queue.
pub(super) struct QueueEntry<'a> {
    cluster: &'a FailoverClient<'a>,
    /// The prefix of all keys in the queue.
    prefix: Vec<u8>,
    pub(super) key: Vec<u8>,
    /// The key's create revision, which is its position in the queue and its fencing token.
    pub(super) revision: i64,
    ttl: Duration,
    /// Set if the request that creates the key was sent more than once. A delayed duplicate could
    /// recreate the key after its deletion, unless the lease is revoked.
    lease_to_revoke: Option<i64>,
}

/// The outcome of [`QueueEntry::wait`].
pub(super) enum WaitOutcome {
    /// The key is first in the queue.
    Acquired(Acquisition),
    KeyDeleted,
    TimedOut,
}

pub(super) struct Acquisition {
    /// The range response for the key.
    pub(super) key: RangeResponse,
    /// A revision that is at least the key's create revision, and below that of every later holder.
    /// It is the current one if no other session is waiting.
    pub(super) revision: i64,
}

impl Acquisition {
    /// The first revision at which the key may have been deleted.
    pub(super) fn next_revision(&self) -> i64 {
        self.key.header.unwrap_or_default().revision + 1
    }
}

/// The outcome of [`QueueEntry::dequeue`].
pub(super) enum Dequeued {
    /// The key existed until now, as far as is known.
    Released,
    AlreadyGone,
}

impl QueueEntry<'_> {
    /// Waits until the key is first in the queue. `max_wait` limits the wait for its predecessors;
    /// the range requests that look them up may take up to `--command-timeout` longer.
    pub(super) async fn wait(&self, max_wait: Option<Duration>) -> Result<WaitOutcome, Failure> {
        let (context, waiting) = (self.cluster.context, Box::pin(self.wait_in_queue(max_wait)));
        let timeout = context.parsed.duration("command-timeout");
        Ok(match max_wait {
            Some(max_wait) => {
                context.with_timeout(max_wait.saturating_add(timeout), waiting).await?
            }
            None => waiting.await?,
        })
    }

    async fn wait_in_queue(&self, max_wait: Option<Duration>) -> Result<WaitOutcome, RpcError> {
        let environment = self.cluster.context.environment;
        let deadline = max_wait.map(|max_wait| environment.now().saturating_add(max_wait));
        let (key, range_end) = prefix_range(&self.prefix);
        let before = RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit: 1,
            sort_order: SortOrder::Descend.into(),
            sort_target: SortTarget::Create.into(),
            max_create_revision: self.revision - 1,
            ..RangeRequest::default()
        };
        loop {
            let response = self.cluster.call_with_retry(attempt!(range, before)).await?;
            let read_at = response.header.unwrap_or_default().revision;
            let own = self.read().await?;
            if !self.is_present_in(&own) {
                return Ok(WaitOutcome::KeyDeleted);
            }
            let Some(predecessor) = response.kvs.into_iter().next() else {
                // The count ignores the filter, and so covers the whole queue.
                let revision = if response.count == 1 { read_at } else { self.revision };
                return Ok(WaitOutcome::Acquired(Acquisition { key: own, revision }));
            };
            let now = environment.now();
            if deadline.is_some_and(|deadline| now >= deadline) {
                return Ok(WaitOutcome::TimedOut);
            }
            let reread = self.cluster.has_alternatives().then(|| now + REREAD_INTERVAL);
            let limit = match deadline.into_iter().chain(reread).min() {
                Some(limit) => sleep_until(environment, limit),
                None => Box::pin(pending()),
            };
            let deleted = pin!(self.watch_deletion(Some(predecessor.key), read_at + 1));
            if let Either::Left((deleted, _)) = select(deleted, limit).await {
                deleted?;
            }
        }
    }

    async fn read(&self) -> Result<RangeResponse, RpcError> {
        let get = RangeRequest { key: self.key.clone().into(), ..RangeRequest::default() };
        self.cluster.call_with_retry(attempt!(range, get)).await
    }

    fn is_present_in(&self, read: &RangeResponse) -> bool {
        read.kvs.first().is_some_and(|kv| kv.create_revision == self.revision)
    }

    /// Resolves when the key is known to have been deleted, at `start_revision` or later.
    pub(super) async fn wait_for_deletion(&self, mut start_revision: i64) {
        while self.watch_deletion(None, start_revision).await != Ok(true) {
            match self.read().await {
                Ok(own) if !self.is_present_in(&own) => return,
                Ok(own) => start_revision = own.header.unwrap_or_default().revision + 1,
                Err(_) => {}
            }
            self.cluster.context.environment.sleep(RETRY_DELAY).await;
        }
    }

    /// Waits for the deletion of this key or of `predecessor`. Returns false if a watch was
    /// cancelled first: a compaction may have hidden the event, so the caller must read again.
    async fn watch_deletion(
        &self,
        predecessor: Option<Bytes>,
        start_revision: i64,
    ) -> Result<bool, RpcError> {
        let mut watches = Watches::open_without_leader(self.cluster);
        for key in predecessor.into_iter().chain([self.key.clone().into()]) {
            watches.add(WatchCreateRequest { key, start_revision, ..<_>::default() });
        }
        loop {
            let reply = watches.next().await?;
            let is_deleted = reply.events.iter().any(|event| event.r#type() == EventType::Delete);
            if is_deleted || reply.canceled {
                return Ok(is_deleted);
            }
            watches.advance(&reply);
        }
    }

    /// Deletes the key, so that the next waiter need not wait for the lease to expire. If the
    /// cluster is unavailable for a whole TTL, only prints a warning, because lease expiry then
    /// deletes the key.
    pub(super) async fn dequeue(&self) -> Result<Dequeued, RpcError> {
        let context = self.cluster.context;
        let limit = self.ttl.max(context.parsed.duration("command-timeout"));
        match select(self.delete(), context.environment.sleep(limit)).await {
            Either::Left((deleted, _)) => return deleted,
            Either::Right(_) => context.eprint(&format!(
                "Warning: could not delete {} ({}); it stays until its lease expires",
                String::from_utf8_lossy(&self.key),
                self.cluster.last_error()
            )),
        }
        Ok(Dequeued::Released)
    }

    /// Makes a best-effort attempt to delete the key after a failure, with a timeout so that the
    /// user sees the failure soon.
    pub(super) async fn dequeue_best_effort(&self) {
        let _ = self.cluster.context.with_command_timeout(self.delete()).await;
    }

    fn delete(&self) -> Reply<'_, Dequeued> {
        Box::pin(async {
            if let Some(id) = self.lease_to_revoke {
                let revoke = LeaseRevokeRequest { id };
                return match self.cluster.hedge(HEDGE_DELAY, attempt!(lease_revoke, revoke)).await {
                    Err(error) if !error.is(Error::LeaseNotFound) => Err(error),
                    _ => Ok(Dequeued::Released),
                };
            }
            let delete = DeleteRangeRequest { key: self.key.clone().into(), ..Default::default() };
            let request = TxnRequest {
                compare: vec![Compare::equal(self.key.clone(), CreateRevision(self.revision))],
                success: vec![OpRequest::RequestDeleteRange(delete).into()],
                failure: Vec::new(),
            };
            let attempts = Cell::new(0);
            let attempt: Attempt<'_, '_, _> = &|client| {
                attempts.update(|count| count + 1);
                let request = request.clone();
                Box::pin(async move { client.txn(request).await })
            };
            let response = self.cluster.hedge(HEDGE_DELAY, attempt).await?;
            // After a retry, an earlier attempt may have deleted the key.
            let was_gone = !response.succeeded && attempts.get() == 1;
            Ok(if was_gone { Dequeued::AlreadyGone } else { Dequeued::Released })
        })
    }
}

/// Go's `context canceled` error.
pub(super) fn canceled_error() -> Failure {
    Failure::error("context canceled")
}

/// Builds a request for the first key in the wait queue `name`.
pub(super) fn first_key_request(name: &[u8]) -> RangeRequest {
    let (key, range_end) = prefix_range(&[name, b"/"].concat());
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}
