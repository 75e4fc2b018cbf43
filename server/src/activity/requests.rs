//! Counts each finished request, on the thread of its connection.
//!
//! Counting a known caller and prefix costs one hash and one rarely contended lock.

use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle_api::console::{
    CallerId, Deletion, RequestCounts, Sample, TimelineEvent, TimelineEventKind, Timing,
};
use coracle_core::api::etcdserverpb::{DeleteRangeResponse, LeaseGrantResponse, TxnResponse};
use coracle_core::auth::Caller;
use coracle_core::sync::Mutex;
use coracle_net::socket::RemoteInfo;

use super::events::event_now;
use super::operations::{self, KvMethod, KvOperation, parent_prefix};
use super::tally::{PrefixAndCaller, Tally};
use super::{Recorder, port};

/// Number of shards. If there are more threads, some share a shard.
const SHARDS: usize = 16;
/// Maximum number of rows in each table of a shard.
const MAX_ROWS: usize = 256;

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static SHARD: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

/// A finished request and its outcome.
pub(crate) struct FinishedRequest<'a> {
    pub(crate) path: &'static str,
    /// The encoded request. It has already been decoded once, which bounds its transaction nesting.
    pub(crate) request: &'a [u8],
    /// The response, or `None` if the request failed.
    pub(crate) response: Option<&'a dyn Any>,
    pub(crate) response_bytes: usize,
    pub(crate) duration: Duration,
    pub(crate) is_slow: bool,
    pub(crate) remote: &'a RemoteInfo,
    pub(crate) token: Option<&'a str>,
    pub(crate) credentials: &'a dyn Fn() -> Caller,
}

#[derive(Default)]
pub(super) struct RequestCounters {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    /// Receives the rows flushed from full shards.
    collected: Mutex<Tally>,
}

#[derive(Default)]
#[repr(align(128))]
struct Shard {
    sample: Sample,
    /// Counts, keyed by the hash of the credentials and the prefix.
    rows: BTreeMap<u64, (PrefixAndCaller, RequestCounts)>,
    /// Caches callers by the hash of their credentials, because verifying a signed token is costly.
    caller_cache: BTreeMap<u64, Arc<CallerId>>,
}

impl RequestCounters {
    /// Returns what was counted since the last call.
    pub(super) fn take(&self) -> (Sample, Tally) {
        let mut sample = Sample::default();
        for shard in &self.shards {
            let mut shard = shard.lock();
            sample.add(&take(&mut shard.sample));
            let rows = take(&mut shard.rows);
            drop(shard);
            self.collected.lock().extend(rows.into_values());
        }
        (sample, take(&mut self.collected.lock()))
    }
}

impl Recorder {
    pub(crate) fn count_request(&self, finished: &FinishedRequest<'_>) {
        let shard = &mut *self.requests.shards[SHARD.with(|shard| *shard)].lock();
        let (kind, mut all) = (KvMethod::from_path(finished.path), RequestCounts::default());
        // All deletions of a transaction are recorded as one event.
        let mut deleted: Option<&[u8]> = None;
        let mut add = |key, counts: RequestCounts| {
            let counts = match finished.response {
                Some(_) => counts,
                // A rejected transaction counts once, however many operations it has.
                None if all.failed > 0 => return,
                None => RequestCounts { failed: 1, ..RequestCounts::default() },
            };
            all.add(&counts);
            self.add(
                shard,
                finished,
                parent_prefix(key),
                RequestCounts { port: port(finished.remote), ..counts },
            );
        };
        let mut writes = false;
        if let Some(kind) = kind {
            let mut on_operation = |KvOperation { key, counts, .. }| {
                writes |= counts.writes > 0;
                if counts.deleted_keys > 0 {
                    let both = key.iter().zip(deleted.unwrap_or(key));
                    deleted = Some(&key[..both.take_while(|(one, other)| one == other).count()]);
                }
                add(key, counts);
            };
            operations::visit(
                kind,
                finished.request,
                finished.response,
                finished.response_bytes as u64,
                &mut on_operation,
            );
        } else {
            add(&[], RequestCounts { others: 1, ..RequestCounts::default() });
            if let Some(LeaseGrantResponse { id, .. }) =
                finished.response.and_then(|it| it.downcast_ref())
            {
                let who = self.caller(shard, finished);
                self.holders.lock().record_grant(*id, who, port(finished.remote));
            }
        }
        if let Some(prefix) = deleted.filter(|_| all.deleted_keys > 1) {
            self.record_deletion(&self.caller(shard, finished), prefix, all.deleted_keys, finished);
        }
        let (sample, micros) = (&mut shard.sample, finished.duration.as_micros() as u64);
        sample.failed += all.failed;
        let timing = match kind {
            None => return sample.others += 1,
            Some(KvMethod::Put) => &mut sample.puts,
            Some(KvMethod::Delete) => &mut sample.deletes,
            Some(KvMethod::Txn) if writes => &mut sample.txns,
            Some(KvMethod::Txn | KvMethod::Range) => &mut sample.reads,
        };
        *timing = timing.plus(Timing { count: 1, micros });
        sample.longest_us = sample.longest_us.max(micros);
        sample.durations.record(micros);
        sample.slow += u64::from(finished.is_slow);
        sample.read_bytes += all.read_bytes;
        sample.written_bytes += all.written_bytes;
    }

    fn hash(
        &self,
        FinishedRequest { remote, token, .. }: &FinishedRequest<'_>,
        prefix: &[u8],
    ) -> u64 {
        let mut hasher = self.requests.hasher.build_hasher();
        remote.address.map(|address| address.ip()).hash(&mut hasher);
        remote.common_name.as_deref().unwrap_or_default().hash(&mut hasher);
        token.unwrap_or_default().hash(&mut hasher);
        hasher.write(prefix);
        hasher.finish()
    }

    fn add(
        &self,
        shard: &mut Shard,
        finished: &FinishedRequest<'_>,
        prefix: &[u8],
        counts: RequestCounts,
    ) {
        let hash = self.hash(finished, prefix);
        if let Some((_, known)) = shard.rows.get_mut(&hash) {
            return known.add(&counts);
        }
        if shard.rows.len() >= MAX_ROWS {
            self.requests.collected.lock().extend(take(&mut shard.rows).into_values());
        }
        let who = self.caller(shard, finished);
        shard.rows.insert(hash, ((prefix.into(), who), counts));
    }

    fn caller(&self, shard: &mut Shard, finished: &FinishedRequest<'_>) -> Arc<CallerId> {
        let hash = self.hash(finished, &[]);
        if let Some(known) = shard.caller_cache.get(&hash) {
            return known.clone();
        }
        let who = Arc::new(self.identify_caller(&(finished.credentials)(), finished.remote));
        // Cache only anonymous callers and tokens that resolved to a user. Other credentials may
        // map to a different user once authentication is enabled.
        let is_anonymous = finished.token.is_none() && finished.remote.common_name.is_none();
        if is_anonymous || finished.token.is_some() && !who.user.is_empty() {
            if shard.caller_cache.len() >= MAX_ROWS {
                shard.caller_cache.clear();
            }
            shard.caller_cache.insert(hash, who.clone());
        }
        who
    }

    fn record_deletion(
        &self,
        who: &CallerId,
        prefix: &[u8],
        keys: u64,
        finished: &FinishedRequest<'_>,
    ) {
        let header =
            finished.response.and_then(|response| match response.downcast_ref::<TxnResponse>() {
                Some(txn) => txn.header,
                None => response.downcast_ref::<DeleteRangeResponse>()?.header,
            });
        let revision = header.map_or(0, |header| header.revision);
        let (who, prefix) = (who.clone(), prefix.into());
        self.history.lock().add_event(TimelineEvent {
            deletion: Some(Deletion { who, prefix, keys, revision, is_restored: false }),
            ..event_now(TimelineEventKind::Deletion, format!("A request deleted {keys} keys"))
        });
    }
}
