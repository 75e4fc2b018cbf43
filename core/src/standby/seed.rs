//! Reads a snapshot of the primary, checks that it continues the standby's history, and yields the
//! changes that the standby lacks.
//!
//! The first seed and a reseed are the same: the standby keeps what it has, and appends the rest.
//! If the primary has compacted past the standby, the snapshot lacks the deletes in between, so the
//! keys that it no longer has get tombstones, which the same compaction then removes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coracle_bolt::{CursorPosition, Database, Entry, ReadAt, ReadError};
use prost::Message;

use super::assembler::ENTRY_BYTES;
use crate::api::coraclepb::standby_stop::Cause;
use crate::api::coraclepb::{GrantedLease, LeaseRecord, StandbyStop, StoredChange};
use crate::api::mvccpb::KeyValue;
use crate::auth::StoredAuth;
use crate::backend::{Backend, Bucket, Contents, Entries, VisitFn};
use crate::error::Fatal;
use crate::mvcc::{Revision, SCHEDULED_COMPACTION_KEY, Store};
use crate::platform::File;
use crate::recovery::MAX_REVISION;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SeedError {
    #[error("the primary's snapshot is invalid: {0}")]
    Invalid(String),
    #[error("{}", .0.describe())]
    Diverged(StandbyStop),
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

impl From<ReadError> for SeedError {
    fn from(error: ReadError) -> SeedError {
        SeedError::Invalid(error.to_string())
    }
}

struct SeedFile(Arc<dyn File>);

impl ReadAt for SeedFile {
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(offset, buffer)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

/// A snapshot in etcd's format. All methods block while they read it.
pub(crate) struct Seed {
    database: Database<SeedFile>,
    /// 0 if the primary was never compacted.
    pub compact_revision: i64,
    pub leases: Vec<GrantedLease>,
    pub auth: StoredAuth,
    /// Where the current pass over the key bucket continues.
    cursor: Option<CursorPosition>,
}

/// The snapshot's buckets other than that of the keys.
#[derive(Default)]
struct SmallBuckets(BTreeMap<Bucket, BTreeMap<Bytes, Bytes>>);

impl Contents for SmallBuckets {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        Ok(self.0.get(&bucket).and_then(|entries| entries.get(key)).cloned())
    }

    fn scan(&self, bucket: Bucket, from: &[u8], limit: usize, _: usize) -> Result<Entries, Fatal> {
        let entries = self.0.get(&bucket).into_iter().flatten().filter(|(key, _)| *key >= from);
        Ok(entries.take(limit).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn visit(&self, bucket: Bucket, visit: &mut VisitFn<'_>) -> Result<(), Fatal> {
        self.0.get(&bucket).into_iter().flatten().try_for_each(|(key, value)| visit(key, value))
    }
}

impl Seed {
    pub(crate) fn open(file: Arc<dyn File>) -> Result<Seed, SeedError> {
        let database = Database::open(SeedFile(file))?;
        let mut small = SmallBuckets::default();
        let needed =
            [Bucket::Meta, Bucket::Lease, Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles];
        for stored in database.buckets() {
            let Some(bucket) = needed.into_iter().find(|it| it.name().as_bytes() == stored.name())
            else {
                continue;
            };
            let mut entries = database.entries(stored)?;
            while let Some(Entry { key, value }) = entries.next()? {
                small.0.entry(bucket).or_default().insert(key, value);
            }
        }
        let compaction = small.get(Bucket::Meta, SCHEDULED_COMPACTION_KEY)?;
        let compaction = compaction.map(|stored| decode_revision(&stored)).transpose()?;
        let lease = |(_, stored): (Bytes, Bytes)| {
            let LeaseRecord { id, ttl, .. } = LeaseRecord::decode(stored).map_err(invalid)?;
            Ok::<_, SeedError>(GrantedLease { id, ttl })
        };
        Ok(Seed {
            database,
            compact_revision: compaction.map_or(0, |it| it.main),
            leases: Result::from_iter(small.all_entries(Bucket::Lease)?.into_iter().map(lease))?,
            auth: StoredAuth::load(&small).map_err(invalid)?,
            cursor: None,
        })
    }

    /// The next changes, at most `limit` and about [`ENTRY_BYTES`]. An empty page ends the pass,
    /// and the next call begins another.
    pub(crate) fn next_page(&mut self, limit: usize) -> Result<Vec<StoredChange>, SeedError> {
        let mut cursor = match self.cursor.take() {
            Some(position) => self.database.resume(position),
            None => {
                let mut buckets = self.database.buckets().iter();
                let keys = buckets.find(|it| it.name() == Bucket::Key.name().as_bytes());
                self.database.entries(keys.ok_or_else(|| invalid("it has no keys"))?)?
            }
        };
        let (mut page, mut bytes) = (Vec::new(), 0);
        while bytes < ENTRY_BYTES
            && page.len() < limit
            && let Some(Entry { key, value }) = cursor.next()?
        {
            bytes += key.len() + value.len();
            page.push(StoredChange { revision: key, key_value: value });
        }
        self.cursor = (!page.is_empty()).then(|| cursor.suspend());
        Ok(page)
    }
}

fn invalid(cause: impl ToString) -> SeedError {
    SeedError::Invalid(cause.to_string())
}

pub(crate) fn decode_revision(stored: &[u8]) -> Result<Revision, SeedError> {
    let change = Revision::from_stored_key(stored);
    change
        .filter(|it| (0..=MAX_REVISION).contains(&it.main))
        .ok_or_else(|| invalid("a bad revision"))
}

/// Compares a snapshot with a store that does not change meanwhile, except by compactions.
pub(crate) struct SeedCheck {
    store: Arc<Store>,
    backend: Arc<Backend>,
    /// The standby's revision.
    own_revision: i64,
    /// The snapshot's compact revision, and the revision that its changes so far reach.
    compact_revision: i64,
    pub revision: i64,
    /// The standby's live changes that the snapshot has, or supersedes before its compaction.
    covered: Vec<Revision>,
    /// The keys whose last change so far is one that the standby has replaced, or never had.
    outdated: BTreeSet<Bytes>,
    /// The first sub-revision that is free in the revision after the standby's.
    free_sub: u32,
    /// The last key that was searched for in the snapshot.
    searched: Option<Bytes>,
}

impl SeedCheck {
    pub(crate) fn new(store: Arc<Store>, backend: Arc<Backend>, seed: &Seed) -> SeedCheck {
        SeedCheck {
            own_revision: store.current_revision(),
            store,
            backend,
            compact_revision: seed.compact_revision,
            revision: seed.compact_revision.max(1),
            covered: Vec::new(),
            outdated: BTreeSet::new(),
            free_sub: 0,
            searched: None,
        }
    }

    /// Whether the standby would lose revisions that the primary has compacted.
    pub(crate) fn has_gap(&self) -> bool {
        self.compact_revision > self.own_revision
    }

    /// Checks the next change of the snapshot.
    pub(crate) fn add(&mut self, stored: &StoredChange) -> Result<(), SeedError> {
        let change = decode_revision(&stored.revision)?;
        let kv = KeyValue::decode(stored.key_value.clone()).map_err(invalid)?;
        if change.main > self.revision + 1 {
            return Err(invalid(format!("it lacks revision {}", self.revision + 1)));
        }
        self.revision = self.revision.max(change.main);
        if change.main == self.own_revision + 1 {
            self.free_sub = change.sub() + 1;
        }
        let (live, is_put) = (self.store.live_change(&kv.key), !change.is_tombstone());
        let is_live = live.is_some_and(|live| live.change == change);
        let is_new = change.main > self.own_revision;
        let continues = match is_new {
            // etcd raises the revision of a restored store by writing a record without a key.
            true if kv.key.is_empty() && self.own_revision > 1 => {
                let detail = format!("it was raised to {}", change.main);
                return Err(SeedError::Diverged(StandbyStop::new(Cause::RaisedRevision, detail)));
            }
            true if kv.key.is_empty() => true,
            // A key that is older than the standby's revision must be the standby's key.
            true if is_put && kv.create_revision <= self.own_revision => {
                live.is_some_and(|live| live.create_revision == kv.create_revision)
            }
            true => true,
            false => self.has_change(change, stored)?,
        };
        if !continues {
            return Err(SeedError::Diverged(StandbyStop::other_history(if is_new {
                kv.create_revision
            } else {
                change.main
            })));
        }
        if change.main <= self.own_revision.max(self.compact_revision) {
            self.covered.extend(live.filter(|_| is_live || is_new).map(|live| live.change));
            match is_put && !is_new && !is_live {
                true => self.outdated.insert(Bytes::copy_from_slice(&kv.key)),
                false => self.outdated.remove(&kv.key),
            };
        }
        Ok(())
    }

    /// Whether the standby has this change, or may have had it before a compaction.
    fn has_change(&self, change: Revision, stored: &StoredChange) -> Result<bool, Fatal> {
        Ok(match self.backend.get_uncached(&stored.revision)? {
            // Tombstones from a reseed have other sub-revisions than the primary's.
            _ if change.is_tombstone() && change.main <= self.compact_revision => true,
            Some(own) => own == stored.key_value,
            None => change.main <= self.store.compact_revision(),
        })
    }

    /// Must be called after the last change.
    pub(crate) fn finish(&mut self) -> Result<(), SeedError> {
        let stop = |cause, detail| Err(SeedError::Diverged(StandbyStop::new(cause, detail)));
        if self.revision < self.own_revision {
            let detail =
                format!("its revision fell from {} to {}", self.own_revision, self.revision);
            return stop(Cause::OlderState, detail);
        }
        if !self.outdated.is_empty() {
            let detail = format!("{} of its keys lack later changes", self.outdated.len());
            return stop(Cause::OtherHistory, detail);
        }
        self.covered.sort_unstable();
        Ok(())
    }

    /// Tombstones for the keys in the next slice of the store that the snapshot lacks; `None` after
    /// the last slice.
    pub(crate) fn next_tombstones(&mut self) -> Result<Option<Vec<StoredChange>>, SeedError> {
        let mut missing = Vec::new();
        self.searched = self.store.visit_live_keys(self.searched.as_deref(), &mut |key, change| {
            if self.covered.binary_search(&change).is_err() {
                missing.push(Bytes::copy_from_slice(key));
            }
        });
        if !missing.is_empty() && !self.has_gap() {
            let detail = "it lacks keys that it has not deleted".to_owned();
            return Err(SeedError::Diverged(StandbyStop::new(Cause::OtherHistory, detail)));
        }
        let subs = self.free_sub..;
        self.free_sub += missing.len() as u32;
        let changes = subs.map(|sub| Revision::tombstone(self.own_revision + 1, sub));
        let tombstones = changes.zip(missing).map(|(at, key)| StoredChange::tombstone(at, key));
        Ok(self.searched.is_some().then(|| tombstones.collect()))
    }
}
