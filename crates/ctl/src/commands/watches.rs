//! Watches that share one stream, and continue at another member if theirs fails.
//!
//! If the stream breaks it is opened again, and each watch continues after the last revision that
//! it has seen, so that no event is missed or repeated. A frozen or isolated member does not break
//! the stream, so with several endpoints a silent member is pinged.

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

use super::failover::{Cluster, HEDGE_DELAY};
use super::{INTERNAL, UNAVAILABLE};
use crate::client::{Client, Duplex, RpcError};

/// Pause before a broken stream is opened again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time between pings, and how long the member may take before the others are asked.
const PING_EVERY: Duration = Duration::from_secs(2);
const PING_PATIENCE: Duration = Duration::from_secs(3);
/// The ID of a response that is not for one watch.
const NO_ID: i64 = -1;

struct Watch {
    /// Its `start_revision` is where the watch continues.
    request: WatchCreateRequest,
    /// Whether the server has confirmed it on this stream.
    is_created: bool,
    /// The last progress report, if no other response has followed it.
    progress: Option<Progress>,
}

#[derive(Clone, Copy)]
struct Progress {
    revision: i64,
    received: Duration,
}

pub(super) struct Watches<'a> {
    cluster: &'a Cluster<'a>,
    needs_leader: bool,
    /// The member that the stream leads to.
    client: Rc<dyn Client>,
    stream: Duplex<WatchRequest, WatchResponse>,
    /// Whether the stream must be opened again before reading.
    is_broken: bool,
    /// Resolves after the next ping.
    ping: LocalBoxFuture<'a, ()>,
    /// When the stream first failed for lack of a leader, if no response has arrived since.
    leaderless_since: Option<Duration>,
    /// The progress reports that the caller has requested and not received.
    awaited_reports: usize,
    watches: Vec<Watch>,
    last_id: i64,
}

impl<'a> Watches<'a> {
    /// Opens a stream that fails if no endpoint has a leader.
    pub(super) fn open(cluster: &'a Cluster<'a>) -> Watches<'a> {
        Watches::over(cluster, true)
    }

    /// Opens a stream that waits until there is a leader again.
    pub(super) fn open_without_leader(cluster: &'a Cluster<'a>) -> Watches<'a> {
        Watches::over(cluster, false)
    }

    fn over(cluster: &'a Cluster<'a>, needs_leader: bool) -> Watches<'a> {
        let client = cluster.client();
        Watches {
            cluster,
            needs_leader,
            stream: open_stream(&*client, needs_leader),
            client,
            is_broken: false,
            ping: next_ping(cluster),
            leaderless_since: None,
            awaited_reports: 0,
            watches: Vec::new(),
            last_id: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Forgets all watches, after an error of [`Watches::next`].
    pub(super) fn clear(&mut self) {
        self.watches.clear();
    }

    /// Adds a watch, and returns its ID. The client chooses the IDs, so that responses need not be
    /// matched to requests by their order.
    pub(super) fn follow(&mut self, mut request: WatchCreateRequest) -> i64 {
        self.last_id += 1;
        request.watch_id = self.last_id;
        self.send(RequestUnion::CreateRequest(request.clone()));
        self.watches.push(Watch { request, is_created: false, progress: None });
        self.last_id
    }

    pub(super) fn request_progress(&mut self) {
        if !self.watches.is_empty() {
            self.awaited_reports += 1;
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    fn send(&self, request: RequestUnion) {
        // Fails if the stream has ended, which the next read notices.
        let _ = self.stream.requests.send(WatchRequest { request_union: Some(request) });
    }

    /// The next response, which the caller passes to [`Watches::settle`]; an error ends all
    /// watches. Waits while the stream is interrupted or nothing is watched. May be dropped and
    /// called again.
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
                    self.after_ping();
                    continue;
                }
            };
            match reply {
                Some(Ok(response)) => {
                    self.leaderless_since = None;
                    if !self.takes_report(&response) {
                        return Ok(response);
                    }
                }
                Some(Err(error)) if self.is_final(&error) => return Err(error),
                _ => self.is_broken = true,
            }
        }
    }

    fn now(&self) -> Duration {
        self.cluster.context.environment.now()
    }

    fn after_ping(&mut self) {
        self.ping = next_ping(self.cluster);
        self.is_broken = !self.cluster.is_current(&self.client);
        // Otherwise a watch of a quiet key would resume at a revision that is long compacted.
        if !self.is_broken && self.cluster.has_alternatives() {
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    /// Consumes a progress report that the caller has not requested. Before 3.5.13, etcd's report
    /// may overtake events, so it counts only when the next one arrives without any in between.
    fn takes_report(&mut self, reply: &WatchResponse) -> bool {
        if reply.watch_id != NO_ID || reply.created || reply.canceled {
            return false;
        }
        if self.awaited_reports > 0 || !self.cluster.has_alternatives() {
            self.awaited_reports = self.awaited_reports.saturating_sub(1);
            return false;
        }
        let revision = reply.header.unwrap_or_default().revision;
        let report = Progress { revision, received: self.now() };
        for watch in self.watches.iter_mut().filter(|watch| watch.is_created) {
            match watch.progress {
                Some(last) if report.received < last.received + PING_EVERY / 2 => continue,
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

    fn is_final(&mut self, error: &RpcError) -> bool {
        let has_alternatives = self.cluster.has_alternatives();
        if self.needs_leader && error.is(Error::NoLeader) {
            let now = self.now();
            let patience = self.cluster.context.parsed.duration("command-timeout");
            let since = *self.leaderless_since.get_or_insert(now);
            return !has_alternatives || now - since >= patience;
        }
        let may_move = has_alternatives && error.is(Error::NotSupportedForLearner);
        !matches!(error.code, UNAVAILABLE | INTERNAL) && !may_move
    }

    async fn reopen(&mut self) -> Result<(), RpcError> {
        let environment = self.cluster.context.environment;
        environment.sleep(RETRY_PAUSE).await;
        if self.cluster.has_alternatives() {
            let found = Box::pin(self.cluster.find_member(HEDGE_DELAY));
            // Without a member that has a leader, the current one's error decides.
            match select(found, environment.sleep(PING_PATIENCE)).await {
                Either::Left((Err(error), _)) if error.is(Error::NotSupportedForLearner) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        self.client = self.cluster.client();
        self.stream = open_stream(&*self.client, self.needs_leader);
        (self.is_broken, self.awaited_reports) = (false, 0);
        self.ping = next_ping(self.cluster);
        for index in 0..self.watches.len() {
            let watch = &mut self.watches[index];
            (watch.is_created, watch.progress) = (false, None);
            let request = watch.request.clone();
            self.send(RequestUnion::CreateRequest(request));
        }
        Ok(())
    }

    /// Records where the watches of `reply` continue, and removes those that it cancels.
    pub(super) fn settle(&mut self, reply: &WatchResponse) {
        let ids = self.addressees(reply);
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

    /// The IDs of the watches that a response is for. Without an ID it reports progress, for every
    /// watch, or rejects the oldest watch that has no response yet.
    pub(super) fn addressees(&self, reply: &WatchResponse) -> Vec<i64> {
        let rejected = self.watches.iter().find(|watch| !watch.is_created);
        let is_for = |id: &i64| match (reply.watch_id, reply.created) {
            (NO_ID, true) => rejected.is_some_and(|watch| watch.request.watch_id == *id),
            (NO_ID, false) => true,
            (addressee, _) => addressee == *id,
        };
        self.watches.iter().map(|watch| watch.request.watch_id).filter(is_for).collect()
    }
}

fn open_stream(client: &dyn Client, needs_leader: bool) -> Duplex<WatchRequest, WatchResponse> {
    if needs_leader { client.watch() } else { client.watch_without_leader() }
}

/// With a sole endpoint it only pauses: a keep-alive may have moved to a new connection.
fn next_ping<'a>(cluster: &'a Cluster<'a>) -> LocalBoxFuture<'a, ()> {
    if !cluster.hedges() {
        return Box::pin(pending());
    }
    Box::pin(async move {
        cluster.context.environment.sleep(PING_EVERY).await;
        if cluster.has_alternatives() {
            // An error that lasts also ends the stream.
            let _ = cluster.find_member(PING_PATIENCE).await;
        }
    })
}

/// The revision from which a watch continues after `reply`.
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
