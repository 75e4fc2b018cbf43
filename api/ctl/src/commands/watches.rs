//! Watches that share one stream, and fail over to another member if the current one fails.
//!
//! If the stream breaks it is reopened, and each watch resumes after its last received revision, so
//! that no event is missed or repeated. A frozen or isolated member does not break the stream, so
//! with several endpoints the client pings the member to detect that.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use futures_util::StreamExt;
use futures_util::future::{Either, LocalBoxFuture, select};

use super::failover::{FailoverClient, HEDGE_DELAY};
use crate::client::{BidiStream, Client, RpcError};
use crate::codes::{INTERNAL, UNAVAILABLE};

/// Delay before a broken stream is reopened.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval between pings, and the timeout after which a ping is hedged to the other members.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The watch ID of a response that is not addressed to a single watch.
const NO_WATCH_ID: i64 = -1;

struct Watch {
    /// The create request. Its `start_revision` is where the watch resumes.
    request: WatchCreateRequest,
    /// Whether the server has confirmed the watch on the current stream.
    is_created: bool,
    /// The last progress notification, if no other response has followed it.
    progress: Option<Progress>,
}

#[derive(Clone, Copy)]
struct Progress {
    revision: i64,
    received_at: Duration,
}

pub(super) struct Watches<'a> {
    cluster: &'a FailoverClient<'a>,
    needs_leader: bool,
    /// The client of the member that serves the stream.
    client: Rc<dyn Client>,
    stream: BidiStream<WatchRequest, WatchResponse>,
    /// Whether the stream must be opened again before reading.
    is_broken: bool,
    /// Resolves after the next ping.
    ping: LocalBoxFuture<'a, ()>,
    /// When the stream first failed for lack of a leader, if no response has arrived since.
    leaderless_since: Option<Duration>,
    /// The number of progress notifications that the caller has requested but not yet received.
    pending_progress: usize,
    watches: Vec<Watch>,
    last_id: i64,
}

impl<'a> Watches<'a> {
    /// Opens a stream that fails if no endpoint has a leader.
    pub(super) fn open(cluster: &'a FailoverClient<'a>) -> Watches<'a> {
        Watches::new(cluster, true)
    }

    /// Opens a stream that waits until there is a leader again.
    pub(super) fn open_without_leader(cluster: &'a FailoverClient<'a>) -> Watches<'a> {
        Watches::new(cluster, false)
    }

    fn new(cluster: &'a FailoverClient<'a>, needs_leader: bool) -> Watches<'a> {
        let client = cluster.client();
        Watches {
            cluster,
            needs_leader,
            stream: open_stream(&*client, needs_leader),
            client,
            is_broken: false,
            ping: next_ping(cluster),
            leaderless_since: None,
            pending_progress: 0,
            watches: Vec::new(),
            last_id: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Removes all watches, after an error from [`Watches::next`].
    pub(super) fn clear(&mut self) {
        self.watches.clear();
    }

    /// Adds a watch, and returns its ID. The client chooses the IDs, so that responses need not be
    /// matched to requests by their order.
    pub(super) fn add(&mut self, mut request: WatchCreateRequest) -> i64 {
        self.last_id += 1;
        request.watch_id = self.last_id;
        self.send(RequestUnion::CreateRequest(request.clone()));
        self.watches.push(Watch { request, is_created: false, progress: None });
        self.last_id
    }

    pub(super) fn request_progress(&mut self) {
        if !self.watches.is_empty() {
            self.pending_progress += 1;
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    fn send(&self, request: RequestUnion) {
        // Fails if the stream has ended, which the next read notices.
        let _ = self.stream.requests.send(WatchRequest { request_union: Some(request) });
    }

    /// The next response, which the caller must pass to [`Watches::advance`]; an error ends all
    /// watches. Waits while the stream is interrupted or nothing is watched. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<WatchResponse, RpcError> {
        loop {
            if self.watches.is_empty() {
                pending::<()>().await;
            }
            if self.is_broken {
                self.reopen().await?;
            }
            let reply = match select(self.stream.replies.next(), &mut self.ping).await {
                Either::Left((reply, _)) => reply,
                Either::Right(_) => {
                    self.on_ping_complete();
                    continue;
                }
            };
            match reply {
                Some(Ok(response)) => {
                    self.leaderless_since = None;
                    if !self.consume_progress(&response) {
                        return Ok(response);
                    }
                }
                Some(Err(error)) if self.is_fatal(&error) => return Err(error),
                _ => self.is_broken = true,
            }
        }
    }

    fn now(&self) -> Duration {
        self.cluster.context.environment.now()
    }

    fn on_ping_complete(&mut self) {
        self.ping = next_ping(self.cluster);
        self.is_broken = !self.cluster.is_current(&self.client);
        // Request a progress notification. Otherwise a watch on an idle key could later try to
        // resume at a revision that has been compacted.
        if !self.is_broken && self.cluster.has_alternatives() {
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    /// Consumes a progress notification that the caller did not request. Before etcd 3.5.13, a
    /// notification can arrive ahead of earlier events, so it is trusted only once the next one
    /// arrives without events in between.
    fn consume_progress(&mut self, reply: &WatchResponse) -> bool {
        if reply.watch_id != NO_WATCH_ID || reply.created || reply.canceled {
            return false;
        }
        if self.pending_progress > 0 || !self.cluster.has_alternatives() {
            self.pending_progress = self.pending_progress.saturating_sub(1);
            return false;
        }
        let revision = reply.header.unwrap_or_default().revision;
        let report = Progress { revision, received_at: self.now() };
        for watch in self.watches.iter_mut().filter(|watch| watch.is_created) {
            match watch.progress {
                Some(last) if report.received_at < last.received_at + PING_INTERVAL / 2 => continue,
                Some(last) => {
                    let start = &mut watch.request.start_revision;
                    *start = (*start).max(last.revision + 1);
                }
                None => {}
            }
            watch.progress = Some(report);
        }
        true
    }

    fn is_fatal(&mut self, error: &RpcError) -> bool {
        let has_alternatives = self.cluster.has_alternatives();
        if self.needs_leader && error.is(Error::NoLeader) {
            let now = self.now();
            let timeout = self.cluster.context.parsed.duration("command-timeout");
            let since = *self.leaderless_since.get_or_insert(now);
            return !has_alternatives || now - since >= timeout;
        }
        let may_fail_over = has_alternatives && error.is(Error::NotSupportedForLearner);
        !matches!(error.code, UNAVAILABLE | INTERNAL) && !may_fail_over
    }

    async fn reopen(&mut self) -> Result<(), RpcError> {
        let environment = self.cluster.context.environment;
        environment.sleep(RETRY_DELAY).await;
        if self.cluster.has_alternatives() {
            let found = Box::pin(self.cluster.find_member(HEDGE_DELAY));
            // If no member that has a leader is found, reopen the stream on the current member; the
            // resulting error determines whether to retry.
            match select(found, environment.sleep(PING_TIMEOUT)).await {
                Either::Left((Err(error), _)) if error.is(Error::NotSupportedForLearner) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        self.client = self.cluster.client();
        self.stream = open_stream(&*self.client, self.needs_leader);
        (self.is_broken, self.pending_progress) = (false, 0);
        self.ping = next_ping(self.cluster);
        for index in 0..self.watches.len() {
            let watch = &mut self.watches[index];
            (watch.is_created, watch.progress) = (false, None);
            let request = watch.request.clone();
            self.send(RequestUnion::CreateRequest(request));
        }
        Ok(())
    }

    /// Advances the resume revision of the watches that `reply` addresses, and removes those that
    /// it cancels.
    pub(super) fn advance(&mut self, reply: &WatchResponse) {
        let ids = self.target_ids(reply);
        self.watches.retain_mut(|watch| {
            if !ids.contains(&watch.request.watch_id) {
                return true;
            }
            watch.is_created |= reply.created;
            watch.progress = None;
            if let Some(revision) = next_revision(reply, watch.request.start_revision) {
                watch.request.start_revision = revision;
            }
            !reply.canceled
        });
    }

    /// The IDs of the watches that a response addresses. A response without an ID either reports
    /// progress for every watch, or rejects the oldest unconfirmed watch.
    pub(super) fn target_ids(&self, reply: &WatchResponse) -> Vec<i64> {
        let rejected = self.watches.iter().find(|watch| !watch.is_created);
        let is_for = |id: &i64| match (reply.watch_id, reply.created) {
            (NO_WATCH_ID, true) => rejected.is_some_and(|watch| watch.request.watch_id == *id),
            (NO_WATCH_ID, false) => true,
            (target_id, _) => target_id == *id,
        };
        self.watches.iter().map(|watch| watch.request.watch_id).filter(is_for).collect()
    }
}

fn open_stream(client: &dyn Client, needs_leader: bool) -> BidiStream<WatchRequest, WatchResponse> {
    if needs_leader { client.watch() } else { client.watch_without_leader() }
}

/// Sleeps, then pings the current member. With a single endpoint it only sleeps, after which the
/// caller checks whether a keep-alive has switched to a new connection.
fn next_ping<'a>(cluster: &'a FailoverClient<'a>) -> LocalBoxFuture<'a, ()> {
    Box::pin(async move {
        cluster.context.environment.sleep(PING_INTERVAL).await;
        if cluster.has_alternatives() {
            // Ignore a failed ping: if the error persists, the watch stream fails too.
            let _ = cluster.find_member(PING_TIMEOUT).await;
        }
    })
}

/// The revision from which a watch resumes after `reply`.
fn next_revision(reply: &WatchResponse, start_revision: i64) -> Option<i64> {
    let revision = reply.header.unwrap_or_default().revision;
    if let Some(event) = reply.events.last() {
        return event.kv.as_ref().map(|kv| kv.mod_revision + 1);
    }
    if reply.canceled || reply.created && start_revision != 0 {
        return None;
    }
    // The watch was created at the current revision, or has seen everything up to this revision.
    Some(start_revision.max(revision + 1))
}
