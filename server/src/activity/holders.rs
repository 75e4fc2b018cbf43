//! Tracks which clients hold watches on this member, and which grant and renew leases through it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use coracle_api::console::{CallerId, Clients, Data, GetClients, LeaseInfo, WatchInfo};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_net::socket::RemoteInfo;

use super::operations::shared_prefix;
use super::{FinishedRequest, Recorder, matches_filter, now_ms, port};

/// Maximum number of tracked watches, and of tracked leases. A stream's first watch is still
/// tracked up to 1.5 times this limit.
const MAX_TRACKED: usize = 5_000;
/// Maximum length of each list in a response, and of the list of slow watches in a report.
const MAX_LISTED: usize = 50;
const MAX_SLOW_LISTED: usize = 3;
/// A stream is slow when it has been behind for this long.
const SLOW_SECONDS: u64 = 5;

static NEXT_STREAM_NUMBER: AtomicU64 = AtomicU64::new(0);

#[derive(Default)]
pub(super) struct HolderRegistry {
    /// Keyed by stream number and watch ID.
    watches: BTreeMap<(u64, i64), TrackedWatch>,
    /// By lease ID: the holder, its port, and the time of the last grant or renewal.
    leases: BTreeMap<i64, (Arc<CallerId>, u16, u64)>,
}

struct TrackedWatch {
    caller: Arc<CallerId>,
    port: u16,
    key: Data,
    is_range: bool,
    progress: Arc<StreamProgress>,
    lag_seconds: u64,
}

/// A watch stream's delivery progress, which the stream updates without a lock.
#[derive(Default)]
struct StreamProgress {
    sent_bytes: AtomicU64,
    /// The revision of the last event that the stream sent.
    revision: AtomicI64,
    /// Whether the stream has blocked on its client since it was last idle.
    is_waiting: AtomicBool,
}

impl TrackedWatch {
    fn to_console(&self) -> WatchInfo {
        WatchInfo {
            who: CallerId::clone(&self.caller),
            port: self.port,
            key: self.key.clone(),
            is_range: self.is_range,
            sent_bytes: self.progress.sent_bytes.load(Relaxed),
            behind_seconds: if self.is_slow() { self.lag_seconds } else { 0 },
        }
    }

    fn is_slow(&self) -> bool {
        self.lag_seconds >= SLOW_SECONDS
    }
}

impl HolderRegistry {
    pub(super) fn record_grant(&mut self, id: i64, who: Arc<CallerId>, port: u16) {
        self.record_lease(MAX_TRACKED, id, who, port);
    }

    fn record_lease(&mut self, capacity: usize, id: i64, who: Arc<CallerId>, port: u16) {
        if self.leases.len() < capacity || self.leases.contains_key(&id) {
            self.leases.insert(id, (who, port, now_ms()));
        }
    }

    /// Updates each watch's lag and forgets expired leases. Called every second, with the store's
    /// revision of a second ago.
    pub(super) fn tick(&mut self, member: &Node, revision: i64) {
        for TrackedWatch { progress, lag_seconds, .. } in self.watches.values_mut() {
            let is_behind =
                progress.is_waiting.load(Relaxed) && progress.revision.load(Relaxed) < revision;
            *lag_seconds = if is_behind { *lag_seconds + 1 } else { 0 };
        }
        self.leases.retain(|id, _| member.inspector().has_lease(*id));
    }

    /// The holder of the lease with this ID in hexadecimal.
    pub(super) fn lease_holder(&self, id: &str) -> Option<LeaseInfo> {
        let (who, port, at_ms) = self.leases.get(&(u64::from_str_radix(id, 16).ok()? as i64))?;
        Some(LeaseInfo {
            id: id.into(),
            who: CallerId::clone(who),
            port: *port,
            at_ms: *at_ms,
            key: None,
        })
    }

    pub(super) fn slow_watches(&self) -> Vec<WatchInfo> {
        self.watches
            .values()
            .filter(|it| it.is_slow())
            .take(MAX_SLOW_LISTED)
            .map(TrackedWatch::to_console)
            .collect()
    }

    pub(super) fn list(&self, member: &Node, query: &GetClients, clients: &mut Clients) {
        let overlaps = |it: &TrackedWatch| {
            it.key.starts_with(&query.prefix) || it.is_range && query.prefix.starts_with(&it.key)
        };
        let mut watches: Vec<_> = self
            .watches
            .values()
            .filter(|it| matches_filter(&query.who, &it.caller) && overlaps(it))
            .collect();
        watches
            .sort_by_cached_key(|it| Reverse((it.is_slow(), it.progress.sent_bytes.load(Relaxed))));
        clients.has_more_watches = watches.len() > MAX_LISTED || self.watches.len() >= MAX_TRACKED;
        clients.watches =
            watches.into_iter().take(MAX_LISTED).map(TrackedWatch::to_console).collect();

        let held = self.leases.iter().filter(|(_, (who, ..))| matches_filter(&query.who, who));
        let mut leases = held.filter_map(|(&number, (who, port, at_ms))| {
            let id = Some(format!("{number:016x}")).filter(|id| id.contains(&query.lease))?;
            let key = member
                .inspector()
                .peek_lease_key(number)
                .map(|it| Data::from(shared_prefix(&it, &[])));
            let fits = key.as_deref().unwrap_or_default().starts_with(&query.prefix);
            fits.then(|| LeaseInfo {
                id,
                who: CallerId::clone(who),
                port: *port,
                at_ms: *at_ms,
                key,
            })
        });
        clients.leases = leases.by_ref().take(MAX_LISTED).collect();
        clients.has_more_leases = leases.next().is_some() || self.leases.len() >= MAX_TRACKED;
    }
}

/// The client of a stream, to which the stream's activity is attributed.
pub(crate) struct StreamClient {
    recorder: Arc<Recorder>,
    credentials: Caller,
    remote: RemoteInfo,
    /// The caller's identity. It is resolved lazily after the first successful request, because
    /// until then this member may not know a new token.
    identity: Option<Arc<CallerId>>,
}

impl StreamClient {
    pub(crate) fn new(recorder: Arc<Recorder>, by: Caller, remote: RemoteInfo) -> StreamClient {
        StreamClient { recorder, credentials: by, remote, identity: None }
    }

    fn identity(&mut self) -> Arc<CallerId> {
        self.identity
            .get_or_insert_with(|| {
                self.recorder.identify_caller(&self.credentials, &self.remote).into()
            })
            .clone()
    }

    pub(crate) fn record_renewal(&mut self, lease: i64) {
        let who = self.identity();
        // Give renewed leases a higher limit, so that leaked leases, which are never renewed,
        // cannot crowd out those of locks.
        self.recorder.holders.lock().record_lease(
            MAX_TRACKED + MAX_TRACKED / 2,
            lease,
            who,
            port(&self.remote),
        );
    }

    /// Counts a `RangeStream` that has sent `size` bytes. `took` excludes the time spent sending.
    pub(crate) fn record_range_stream(
        &self,
        request: &[u8],
        response_bytes: usize,
        duration: Duration,
    ) {
        let Caller::Client(credentials) = &self.credentials else { return };
        self.recorder.count_request(&FinishedRequest {
            path: "/etcdserverpb.KV/RangeStream",
            request,
            response: Some(&()),
            response_bytes,
            duration,
            is_slow: false,
            remote: &self.remote,
            token: credentials.token.as_deref(),
            credentials: &|| self.credentials.clone(),
        });
    }
}

/// Tracks the watches of one stream by observing its requests and responses.
pub(crate) struct WatchTracker {
    client: StreamClient,
    stream_number: u64,
    progress: Arc<StreamProgress>,
    /// Create requests that await their response, as key and whether it is a range. The stream
    /// stops reading requests while too many are pending.
    pending_creates: VecDeque<(Data, bool)>,
}

impl WatchTracker {
    pub(crate) fn new(client: StreamClient) -> WatchTracker {
        let stream_number = NEXT_STREAM_NUMBER.fetch_add(1, Relaxed);
        WatchTracker {
            client,
            stream_number,
            progress: Arc::default(),
            pending_creates: VecDeque::new(),
        }
    }

    pub(crate) fn on_request(&mut self, request: &WatchRequest) {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            let key = shared_prefix(&create.key, &create.range_end);
            self.pending_creates.push_back((key.into(), !create.range_end.is_empty()));
        }
    }

    pub(crate) fn on_response(&mut self, response: &WatchResponse, sent_bytes: u64) {
        self.progress.sent_bytes.store(sent_bytes, Relaxed);
        if let Some(kv) = response.events.last().and_then(|event| event.kv.as_ref()) {
            self.progress.revision.store(kv.mod_revision, Relaxed);
        }
        let (id, own) = ((self.stream_number, response.watch_id), self.id_range());
        match (self.pending_creates.pop_front_if(|_| response.created), response.canceled) {
            (None, true) => _ = self.client.recorder.holders.lock().watches.remove(&id),
            (Some((key, is_range)), false) => {
                let (caller, port, progress) =
                    (self.client.identity(), port(&self.client.remote), self.progress.clone());
                let watches = &mut self.client.recorder.holders.lock().watches;
                let is_first = watches.range(own).next().is_none();
                if watches.len()
                    < if is_first { MAX_TRACKED + MAX_TRACKED / 2 } else { MAX_TRACKED }
                {
                    watches.insert(
                        id,
                        TrackedWatch { caller, port, key, is_range, progress, lag_seconds: 0 },
                    );
                }
            }
            _ => {}
        }
    }

    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.progress.is_waiting.store(is_waiting, Relaxed);
    }

    fn id_range(&self) -> std::ops::RangeInclusive<(u64, i64)> {
        (self.stream_number, i64::MIN)..=(self.stream_number, i64::MAX)
    }
}

impl Drop for WatchTracker {
    fn drop(&mut self) {
        self.client
            .recorder
            .holders
            .lock()
            .watches
            .extract_if(self.id_range(), |_, _| true)
            .for_each(drop);
    }
}
