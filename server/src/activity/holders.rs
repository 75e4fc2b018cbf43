//! Who holds the watches of this member, and who grants and renews leases through it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use coracle_api::console::{Clients, Data, GetClients, HeldLease, HeldWatch, Who};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_net::socket::Remote;

use super::operations::shared_prefix;
use super::{Ended, Recorder, matches, now_ms, port};

/// The most watches that are recorded, and the most leases. Each stream's first watch is recorded
/// until there are half as many again.
const HELD: usize = 5_000;
/// The length of each list in an answer, and of the slow watches in a report.
const LISTED: usize = 50;
const SLOW_LISTED: usize = 3;
/// A stream is slow when it has been behind for this long.
const SLOW_SECONDS: u64 = 5;

static STREAMS: AtomicU64 = AtomicU64::new(0);

#[derive(Default)]
pub(super) struct Holders {
    /// By the number of the stream and the watch's ID.
    watches: BTreeMap<(u64, i64), Watch>,
    /// With the caller's port and the time.
    leases: BTreeMap<i64, (Arc<Who>, u16, u64)>,
}

struct Watch {
    who: Arc<Who>,
    port: u16,
    key: Data,
    is_range: bool,
    flow: Arc<Flow>,
    behind_seconds: u64,
}

/// What a stream updates without a lock.
#[derive(Default)]
struct Flow {
    sent_bytes: AtomicU64,
    /// That of the last event that it has sent.
    revision: AtomicI64,
    /// Whether it has had to wait for its client since it last had nothing to send.
    is_waiting: AtomicBool,
}

impl Watch {
    fn shown(&self) -> HeldWatch {
        HeldWatch {
            who: Who::clone(&self.who),
            port: self.port,
            key: self.key.clone(),
            is_range: self.is_range,
            sent_bytes: self.flow.sent_bytes.load(Relaxed),
            behind_seconds: if self.is_slow() { self.behind_seconds } else { 0 },
        }
    }

    fn is_slow(&self) -> bool {
        self.behind_seconds >= SLOW_SECONDS
    }
}

impl Holders {
    pub(super) fn hold_lease(&mut self, id: i64, who: Arc<Who>, port: u16) {
        self.record_lease(HELD, id, who, port);
    }

    fn record_lease(&mut self, room: usize, id: i64, who: Arc<Who>, port: u16) {
        if self.leases.len() < room || self.leases.contains_key(&id) {
            self.leases.insert(id, (who, port, now_ms()));
        }
    }

    /// Called each second, with the store's revision a second ago.
    pub(super) fn tick(&mut self, member: &Node, revision: i64) {
        for Watch { flow, behind_seconds, .. } in self.watches.values_mut() {
            let is_behind = flow.is_waiting.load(Relaxed) && flow.revision.load(Relaxed) < revision;
            *behind_seconds = if is_behind { *behind_seconds + 1 } else { 0 };
        }
        self.leases.retain(|id, _| member.inspector().has_lease(*id));
    }

    /// The holder of the lease with this ID in hexadecimal.
    pub(super) fn of_lease(&self, id: &str) -> Option<HeldLease> {
        let (who, port, at_ms) = self.leases.get(&(u64::from_str_radix(id, 16).ok()? as i64))?;
        Some(HeldLease {
            id: id.into(),
            who: Who::clone(who),
            port: *port,
            at_ms: *at_ms,
            key: None,
        })
    }

    pub(super) fn slow_watches(&self) -> Vec<HeldWatch> {
        self.watches
            .values()
            .filter(|it| it.is_slow())
            .take(SLOW_LISTED)
            .map(Watch::shown)
            .collect()
    }

    pub(super) fn list(&self, member: &Node, asked: &GetClients, clients: &mut Clients) {
        let overlaps = |it: &Watch| {
            it.key.starts_with(&asked.prefix) || it.is_range && asked.prefix.starts_with(&it.key)
        };
        let mut watches: Vec<_> = self
            .watches
            .values()
            .filter(|it| matches(&asked.who, &it.who) && overlaps(it))
            .collect();
        watches.sort_by_cached_key(|it| Reverse((it.is_slow(), it.flow.sent_bytes.load(Relaxed))));
        clients.has_more_watches = watches.len() > LISTED || self.watches.len() >= HELD;
        clients.watches = watches.into_iter().take(LISTED).map(Watch::shown).collect();

        let held = self.leases.iter().filter(|(_, (who, ..))| matches(&asked.who, who));
        let mut leases = held.filter_map(|(&number, (who, port, at_ms))| {
            let id = Some(format!("{number:016x}")).filter(|id| id.contains(&asked.lease))?;
            let key = member
                .inspector()
                .look_at_key_of_lease(number)
                .map(|it| Data::from(shared_prefix(&it, &[])));
            let fits = key.as_deref().unwrap_or_default().starts_with(&asked.prefix);
            fits.then(|| HeldLease { id, who: Who::clone(who), port: *port, at_ms: *at_ms, key })
        });
        clients.leases = leases.by_ref().take(LISTED).collect();
        clients.has_more_leases = leases.next().is_some() || self.leases.len() >= HELD;
    }
}

/// The client of a stream.
pub(crate) struct Holder {
    recorder: Arc<Recorder>,
    by: Caller,
    remote: Remote,
    /// Found after the first success, because a new token may not have reached this member before.
    who: Option<Arc<Who>>,
}

impl Holder {
    pub(crate) fn new(recorder: Arc<Recorder>, by: Caller, remote: Remote) -> Holder {
        Holder { recorder, by, remote, who: None }
    }

    fn who(&mut self) -> Arc<Who> {
        self.who.get_or_insert_with(|| self.recorder.who(&self.by, &self.remote).into()).clone()
    }

    pub(crate) fn renewed(&mut self, lease: i64) {
        let who = self.who();
        // Leaked leases are not renewed, and must leave room for those of locks.
        self.recorder.holders.lock().record_lease(HELD + HELD / 2, lease, who, port(&self.remote));
    }

    /// Counts a `RangeStream` that has sent `size` bytes. `took` excludes the sending.
    pub(crate) fn ranged(&self, request: &[u8], size: usize, took: Duration) {
        let Caller::Client(credentials) = &self.by else { return };
        self.recorder.count(&Ended {
            path: "/etcdserverpb.KV/RangeStream",
            request,
            answer: Some(&()),
            size,
            took,
            is_slow: false,
            remote: &self.remote,
            token: credentials.token.as_deref(),
            by: &|| self.by.clone(),
        });
    }
}

/// Follows the messages of a watch stream.
pub(crate) struct WatchHolder {
    holder: Holder,
    number: u64,
    flow: Arc<Flow>,
    /// The watches that wait for their first response. The stream stops reading requests while too
    /// many do.
    asked: VecDeque<(Data, bool)>,
}

impl WatchHolder {
    pub(crate) fn new(holder: Holder) -> WatchHolder {
        let number = STREAMS.fetch_add(1, Relaxed);
        WatchHolder { holder, number, flow: Arc::default(), asked: VecDeque::new() }
    }

    pub(crate) fn received(&mut self, request: &WatchRequest) {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            let key = shared_prefix(&create.key, &create.range_end);
            self.asked.push_back((key.into(), !create.range_end.is_empty()));
        }
    }

    pub(crate) fn sent(&mut self, response: &WatchResponse, sent_bytes: u64) {
        self.flow.sent_bytes.store(sent_bytes, Relaxed);
        if let Some(kv) = response.events.last().and_then(|event| event.kv.as_ref()) {
            self.flow.revision.store(kv.mod_revision, Relaxed);
        }
        let (id, own) = ((self.number, response.watch_id), self.ids());
        match (self.asked.pop_front_if(|_| response.created), response.canceled) {
            (None, true) => _ = self.holder.recorder.holders.lock().watches.remove(&id),
            (Some((key, is_range)), false) => {
                let (who, port, flow) =
                    (self.holder.who(), port(&self.holder.remote), self.flow.clone());
                let watches = &mut self.holder.recorder.holders.lock().watches;
                let is_first = watches.range(own).next().is_none();
                if watches.len() < if is_first { HELD + HELD / 2 } else { HELD } {
                    watches.insert(id, Watch { who, port, key, is_range, flow, behind_seconds: 0 });
                }
            }
            _ => {}
        }
    }

    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.flow.is_waiting.store(is_waiting, Relaxed);
    }

    fn ids(&self) -> std::ops::RangeInclusive<(u64, i64)> {
        (self.number, i64::MIN)..=(self.number, i64::MAX)
    }
}

impl Drop for WatchHolder {
    fn drop(&mut self) {
        self.holder
            .recorder
            .holders
            .lock()
            .watches
            .extract_if(self.ids(), |_, _| true)
            .for_each(drop);
    }
}
