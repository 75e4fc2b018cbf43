//! Counts each finished request, on the thread of its connection.
//!
//! A caller that repeats a prefix costs one hash and one lock that other threads rarely want.

use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle_api::console::{Counts, Deletion, Occurrence, OccurrenceKind, Sample, Timing, Who};
use coracle_core::api::etcdserverpb::{DeleteRangeResponse, LeaseGrantResponse, TxnResponse};
use coracle_core::auth::Caller;
use coracle_core::sync::Mutex;
use coracle_net::socket::Remote;

use super::events::occurrence;
use super::operations::{self, Kind, Operation, folder};
use super::tally::{Pair, Tally};
use super::{Recorder, port};

/// Threads beyond this number share their tables.
const SHARDS: usize = 16;
/// The length of each table.
const ROWS: usize = 256;

static THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static SHARD: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

/// A request that has ended.
pub(crate) struct Ended<'a> {
    pub(crate) path: &'static str,
    /// It was decoded before, which limits the depth of its transactions.
    pub(crate) request: &'a [u8],
    /// `None` if it has failed.
    pub(crate) answer: Option<&'a dyn Any>,
    pub(crate) size: usize,
    pub(crate) took: Duration,
    pub(crate) is_slow: bool,
    pub(crate) remote: &'a Remote,
    pub(crate) token: Option<&'a str>,
    pub(crate) by: &'a dyn Fn() -> Caller,
}

#[derive(Default)]
pub(super) struct Requests {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    /// Takes the rows of full shards.
    collected: Mutex<Tally>,
}

#[derive(Default)]
#[repr(align(128))]
struct Shard {
    sample: Sample,
    /// By the hash of the credentials and the prefix.
    rows: BTreeMap<u64, (Pair, Counts)>,
    /// By the hash of the credentials, because checking a signed token again is costly.
    users: BTreeMap<u64, Arc<Who>>,
}

impl Requests {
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
    pub(crate) fn count(&self, ended: &Ended<'_>) {
        let shard = &mut *self.requests.shards[SHARD.with(|shard| *shard)].lock();
        let (kind, mut all) = (Kind::of(ended.path), Counts::default());
        // The keys that a transaction deletes are one event.
        let mut deleted: Option<&[u8]> = None;
        let mut add = |key, counts: Counts| {
            let counts = match ended.answer {
                Some(_) => counts,
                // A refused transaction can have any number of operations, and counts once.
                None if all.failed > 0 => return,
                None => Counts { failed: 1, ..Counts::default() },
            };
            all.add(&counts);
            self.add(shard, ended, folder(key), Counts { port: port(ended.remote), ..counts });
        };
        let mut writes = false;
        if let Some(kind) = kind {
            let mut found = |Operation { key, counts, .. }| {
                writes |= counts.writes > 0;
                if counts.deleted_keys > 0 {
                    let both = key.iter().zip(deleted.unwrap_or(key));
                    deleted = Some(&key[..both.take_while(|(one, other)| one == other).count()]);
                }
                add(key, counts);
            };
            operations::visit(kind, ended.request, ended.answer, ended.size as u64, &mut found);
        } else {
            add(&[], Counts { others: 1, ..Counts::default() });
            if let Some(LeaseGrantResponse { id, .. }) =
                ended.answer.and_then(|it| it.downcast_ref())
            {
                let who = self.caller(shard, ended);
                self.holders.lock().hold_lease(*id, who, port(ended.remote));
            }
        }
        if let Some(prefix) = deleted.filter(|_| all.deleted_keys > 1) {
            self.note_deletion(&self.caller(shard, ended), prefix, all.deleted_keys, ended);
        }
        let (sample, micros) = (&mut shard.sample, ended.took.as_micros() as u64);
        sample.failed += all.failed;
        let timing = match kind {
            None => return sample.others += 1,
            Some(Kind::Put) => &mut sample.puts,
            Some(Kind::Delete) => &mut sample.deletes,
            Some(Kind::Txn) if writes => &mut sample.txns,
            Some(Kind::Txn | Kind::Range) => &mut sample.reads,
        };
        *timing = timing.plus(Timing { count: 1, micros });
        sample.longest_us = sample.longest_us.max(micros);
        sample.durations.note(micros);
        sample.slow += u64::from(ended.is_slow);
        sample.read_bytes += all.read_bytes;
        sample.written_bytes += all.written_bytes;
    }

    fn hash(&self, Ended { remote, token, .. }: &Ended<'_>, prefix: &[u8]) -> u64 {
        let mut hasher = self.requests.hasher.build_hasher();
        remote.address.map(|address| address.ip()).hash(&mut hasher);
        remote.common_name.as_deref().unwrap_or_default().hash(&mut hasher);
        token.unwrap_or_default().hash(&mut hasher);
        hasher.write(prefix);
        hasher.finish()
    }

    fn add(&self, shard: &mut Shard, ended: &Ended<'_>, prefix: &[u8], counts: Counts) {
        let hash = self.hash(ended, prefix);
        if let Some((_, known)) = shard.rows.get_mut(&hash) {
            return known.add(&counts);
        }
        if shard.rows.len() >= ROWS {
            self.requests.collected.lock().extend(take(&mut shard.rows).into_values());
        }
        let who = self.caller(shard, ended);
        shard.rows.insert(hash, ((prefix.into(), who), counts));
    }

    fn caller(&self, shard: &mut Shard, ended: &Ended<'_>) -> Arc<Who> {
        let hash = self.hash(ended, &[]);
        if let Some(known) = shard.users.get(&hash) {
            return known.clone();
        }
        let who = Arc::new(self.who(&(ended.by)(), ended.remote));
        // The user of other credentials changes when authentication is enabled.
        let is_anonymous = ended.token.is_none() && ended.remote.common_name.is_none();
        if is_anonymous || ended.token.is_some() && !who.user.is_empty() {
            if shard.users.len() >= ROWS {
                shard.users.clear();
            }
            shard.users.insert(hash, who.clone());
        }
        who
    }

    fn note_deletion(&self, who: &Who, prefix: &[u8], keys: u64, ended: &Ended<'_>) {
        let header = ended.answer.and_then(|answer| match answer.downcast_ref::<TxnResponse>() {
            Some(txn) => txn.header,
            None => answer.downcast_ref::<DeleteRangeResponse>()?.header,
        });
        let revision = header.map_or(0, |header| header.revision);
        self.history.lock().note(Occurrence {
            deletion: Some(Deletion { who: who.clone(), prefix: prefix.into(), keys, revision }),
            ..occurrence(OccurrenceKind::Deletion, format!("A request deleted {keys} keys"))
        });
    }
}
