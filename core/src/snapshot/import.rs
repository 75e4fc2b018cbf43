//! Imports an etcd snapshot as a new member's backend.
//!
//! As in etcd's restore, the import keeps every revision, the compactions, leases, users, roles and
//! alarms. The members, the cluster and the Raft log are new. The log starts after one placeholder
//! entry per member, and those entries are not stored. A member that joins later is therefore sent
//! a snapshot, instead of replaying a log that lacks the restored state.
//!
//! Unlike in etcd, Raft continues with the snapshot's term, because clients such as Patroni reject
//! a member whose term has decreased.

use std::collections::BTreeMap;
use std::sync::Arc;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use prost::Message;

use super::{SOURCE_CLUSTER_ID, TERM};
use crate::api::coraclepb as pb;
use crate::api::etcdserverpb::{AlarmMember, Member};
use crate::api::mvccpb::KeyValue;
use crate::backend::applied::applied_record;
use crate::backend::write_checksum::mix;
use crate::backend::{BackendOptions, Bucket, Restorer};
use crate::cluster::{
    MemberIdentity, Predecessor, alarm_key, bootstrap_members, cluster_id, local_member,
    member_record, restored_cluster_id,
};
use crate::error::Fatal;
use crate::mvcc::{FINISHED_COMPACTION_KEY, Revision, SCHEDULED_COMPACTION_KEY};
use crate::platform::Disk;
use crate::raft::storage::snapshot::first_term_record;
use crate::recovery::{MAX_REVISION, RecoveryMark, RevisionChoice};
use crate::standby;
use crate::timeline::TIMES_PREFIX;

/// Buckets that describe the snapshot's own cluster, or that are not needed.
const SKIPPED_BUCKETS: [&str; 4] = ["cluster", "members", "members_removed", "meta"];

/// Why a snapshot cannot be imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The snapshot contains something that etcd cannot have written.
    #[error("the bucket {bucket} holds {detail}")]
    Entry { bucket: String, detail: String },
    #[error("{0}")]
    Cluster(String),
    #[error(transparent)]
    Disk(#[from] Fatal),
}

/// The cluster of a restored member.
pub struct NewCluster {
    /// All members with their IDs.
    members: Vec<Member>,
    /// The ID of the restored member.
    own_id: u64,
    /// The mark with which the state starts, unless no client can have seen a later state.
    pub recovery: Option<RecoveryMark>,
    /// Whether the cluster ID is also derived from the data. This prevents members of the former
    /// cluster, and members restored from other data, from joining.
    pub id_from_data: bool,
    /// The cluster that this one continues, if the member takes over a whole data directory.
    pub predecessor: Option<Predecessor>,
    /// The members that were removed from the predecessor cluster. `--initial-cluster` may still
    /// name them.
    pub removed: Vec<u64>,
}

impl NewCluster {
    /// The cluster of `members` with their existing IDs; `own_id` is one of them.
    pub fn from_members(members: Vec<Member>, own_id: u64) -> NewCluster {
        NewCluster {
            members,
            own_id,
            recovery: None,
            id_from_data: false,
            predecessor: None,
            removed: Vec::new(),
        }
    }

    /// The cluster of the `initial` members (name and peer URL), with the member called `name` and
    /// its `advertised` peer URLs. Fails with etcd's errors if these do not match.
    pub fn new(
        initial: &[(String, String)],
        token: &str,
        name: &str,
        advertised: &[String],
    ) -> Result<NewCluster, ImportError> {
        let members = bootstrap_members(initial, token);
        let own = local_member(&members, name, advertised).map_err(ImportError::Cluster)?.id;
        Ok(NewCluster::from_members(members, own))
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }
}

const SMALL_BUFFER_BYTES: usize = 1 << 20;

/// An import in progress. If it is dropped before [`Import::finish`], the backend's file is
/// removed.
pub struct Import {
    restorer: Restorer,
    /// The newest revision seen.
    latest_revision: i64,
    /// The term of the last applied entry; 0 in a snapshot of etcd 3.4.
    term: u64,
    /// The sum of the checksums of all keys, leases, users and roles, and of [`SOURCE_CLUSTER_ID`].
    /// Every release must compute the same value, because the members of a cluster may be restored
    /// by different releases.
    checksum: u64,
    /// Unknown buckets with the number of their entries.
    unknown_buckets: BTreeMap<String, u64>,
    /// The cluster that saved the snapshot; 0 for etcd.
    source_cluster_id: u64,
    /// The record of the standby that saved the snapshot.
    standby_record: Option<Bytes>,
    /// The keys of the alarms with which standbys have fenced the snapshot's cluster.
    fences: Vec<Bytes>,
}

impl Import {
    /// Starts an import into a new backend on an empty `disk`. For `large_value_bytes`, see
    /// [`BackendOptions`].
    pub fn create(disk: Arc<dyn Disk>, large_value_bytes: usize) -> Result<Import, Fatal> {
        Import::with_options(disk, BackendOptions { large_value_bytes, ..BackendOptions::DEFAULT })
    }

    /// As [`Import::create`], within the memory that `options` allow.
    pub fn with_options(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Import, Fatal> {
        Restorer::create(disk, options).map(Import::from_restorer)
    }

    /// Starts an import into a native member's backend. An import appends in key order and reads
    /// nothing back, so small buffers are enough.
    pub fn with_small_buffers(disk: Arc<dyn Disk>) -> Result<Import, Fatal> {
        let options = BackendOptions { cache_bytes: SMALL_BUFFER_BYTES, ..BackendOptions::DEFAULT };
        Import::with_options(disk, options)
    }

    fn from_restorer(restorer: Restorer) -> Import {
        Import {
            restorer,
            latest_revision: 1,
            term: 0,
            checksum: 0,
            unknown_buckets: BTreeMap::new(),
            source_cluster_id: 0,
            standby_record: None,
            fences: Vec::new(),
        }
    }

    /// Adds an entry from the snapshot's bucket `name`.
    pub fn add_entry(&mut self, name: &str, key: Bytes, value: Bytes) -> Result<(), ImportError> {
        let failed = |detail| ImportError::Entry { bucket: name.to_owned(), detail };
        let bucket = Bucket::ALL.into_iter().find(|bucket| bucket.name() == name);
        match bucket {
            Some(Bucket::Key) => {
                let change = check_key_record(&key, &value).map_err(failed)?;
                self.latest_revision = self.latest_revision.max(change.main);
            }
            Some(Bucket::Lease) => check_lease(&key, &value).map_err(failed)?,
            Some(Bucket::Alarm) => {
                let alarm = AlarmMember::decode(key).map_err(|error| failed(error.to_string()))?;
                let key = alarm_key((alarm.alarm, alarm.member_id));
                match standby::fence::is_fence(alarm.member_id) {
                    true => self.fences.push(key),
                    false => self.restorer.put(Bucket::Alarm, key, Bytes::new())?,
                }
                return Ok(());
            }
            Some(Bucket::Meta) if is_compaction_key(&key) => {
                let compacted = check_revision(&value).map_err(failed)?;
                self.latest_revision = self.latest_revision.max(compacted.main);
            }
            Some(Bucket::Meta) if key == TERM => {
                let term = value[..].try_into().map(u64::from_be_bytes).ok();
                let term = term.filter(|term| *term <= MAX_REVISION as u64);
                self.term = term.ok_or_else(|| failed(format!("the term {}", hex(&value))))?;
                return Ok(());
            }
            // Include the source cluster's ID in the checksum. Restoring unchanged data to the same
            // members must yield a new cluster ID, because the index, and with etcd 3.4 the term,
            // starts over.
            Some(Bucket::Meta) if key == SOURCE_CLUSTER_ID => {
                self.add_to_checksum(&key, &value);
                self.source_cluster_id = value[..].try_into().map_or(0, u64::from_be_bytes);
                return Ok(());
            }
            Some(Bucket::Meta) if key == standby::RECORD_KEY => {
                pb::StandbyRecord::decode(value.clone()).map_err(|it| failed(it.to_string()))?;
                self.standby_record = Some(value);
                return Ok(());
            }
            Some(Bucket::Meta) if key.starts_with(TIMES_PREFIX) => {}
            _ if SKIPPED_BUCKETS.contains(&name) => return Ok(()),
            Some(_) => {}
            None => {
                *self.unknown_buckets.entry(name.to_owned()).or_default() += 1;
                return Ok(());
            }
        }
        if let Some(bucket) = bucket {
            self.put_record(bucket, key, value)?;
        }
        Ok(())
    }

    pub(crate) fn put_record(
        &mut self,
        bucket: Bucket,
        key: Bytes,
        value: Bytes,
    ) -> Result<(), Fatal> {
        if matches!(bucket, Bucket::Key | Bucket::Lease | Bucket::AuthUsers | Bucket::AuthRoles) {
            self.add_to_checksum(&key, &value);
        }
        self.restorer.put(bucket, key, value)
    }

    fn add_to_checksum(&mut self, key: &[u8], value: &[u8]) {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(key), value);
        self.checksum = self.checksum.wrapping_add(checksum.into());
    }

    /// Buckets that were not imported because they are unknown, with the number of their entries.
    pub fn unknown_buckets(&self) -> &BTreeMap<String, u64> {
        &self.unknown_buckets
    }

    /// Completes the backend for a member of `cluster`, and makes it durable.
    pub fn finish(mut self, cluster: &NewCluster) -> Result<(), ImportError> {
        let choice = cluster.recovery.and_then(|mark| mark.choice);
        if let Some(RevisionChoice::BumpRevision(amount)) = choice
            && self.latest_revision.saturating_add_unsigned(amount) > MAX_REVISION
        {
            return Err(ImportError::Cluster(format!("the revision cannot grow by {amount}")));
        }
        let cluster_id = match cluster.id_from_data {
            true => restored_cluster_id(&cluster.members, with_choice(self.checksum, choice)),
            false => cluster_id(&cluster.members),
        };
        let index = cluster.members.len() as u64;
        let new = Predecessor { cluster_id, term: self.term, index, index_term: 0 };
        let Predecessor { cluster_id, term, index, index_term } =
            cluster.predecessor.unwrap_or(new);
        let (name, record) = first_term_record(term.max(self.term));
        self.restorer.put(Bucket::Meta, name, record)?;
        // An etcd that was restored from a standby's snapshot keeps the record, but is no standby.
        if let Some(record) = self.standby_record.take().filter(|_| cluster.predecessor.is_none()) {
            self.restorer.put(Bucket::Meta, standby::RECORD_KEY, record)?;
        }
        // A fence belongs to a cluster, not to its data.
        for key in self.fences.drain(..).filter(|_| cluster.predecessor.is_some()) {
            self.restorer.put(Bucket::Alarm, key, Bytes::new())?;
        }
        let own = MemberIdentity { member_id: cluster.own_id, cluster_id };
        let (name, record) = own.to_record();
        self.restorer.put(Bucket::Meta, name, record)?;
        let (name, record) =
            applied_record(&initial_applied_state(&cluster.members, index_term, index));
        self.restorer.put(Bucket::Meta, name, record)?;
        for member in &cluster.members {
            let (key, record) = member_record(member);
            self.restorer.put(Bucket::Members, key, record)?;
        }
        for id in &cluster.removed {
            let key = Bytes::copy_from_slice(&id.to_be_bytes());
            self.restorer.put(Bucket::MembersRemoved, key, Bytes::new())?;
        }
        if let Some(mut mark) = cluster.recovery {
            mark.id = cluster_id;
            let source = mark.source.get_or_insert_default();
            if source.cluster_id == 0 {
                source.cluster_id = self.source_cluster_id;
            }
            for (bucket, key, value) in mark.records() {
                self.restorer.put(bucket, key, value)?;
            }
        }
        Ok(self.restorer.complete()?)
    }
}

/// Mixes the operator's `choice` into the `origin` of a cluster ID, so that members that were
/// restored with different choices reject each other.
pub(super) fn with_choice(origin: u64, choice: Option<RevisionChoice>) -> u64 {
    match choice {
        None => origin,
        Some(RevisionChoice::BumpRevision(amount)) => mix(origin, amount),
        Some(RevisionChoice::NewRevision(revision)) => mix(!origin, revision.cast_unsigned()),
    }
}

fn is_compaction_key(key: &[u8]) -> bool {
    key == SCHEDULED_COMPACTION_KEY || key == FINISHED_COMPACTION_KEY
}

fn check_key_record(key: &[u8], value: &Bytes) -> Result<Revision, String> {
    let change = check_revision(key)?;
    let kv =
        KeyValue::decode(value.clone()).map_err(|error| format!("at {change} no key: {error}"))?;
    if !(0..=change.main).contains(&kv.create_revision) || !(0..=MAX_REVISION).contains(&kv.version)
    {
        return Err(format!("at {change} a key of no possible history"));
    }
    Ok(change)
}

/// Checks that `key` is a valid revision, and returns it.
fn check_revision(key: &[u8]) -> Result<Revision, String> {
    Revision::from_stored_key(key)
        .filter(|change| (1..=MAX_REVISION).contains(&change.main))
        .ok_or_else(|| format!("{}, which is not a revision", hex(key)))
}

fn check_lease(key: &[u8], value: &Bytes) -> Result<(), String> {
    let lease = pb::LeaseRecord::decode(value.clone())
        .map_err(|error| format!("at {} no lease: {error}", hex(key)))?;
    if key != lease.id.to_be_bytes() {
        return Err(format!("at {} the lease {:x}", hex(key), lease.id));
    }
    Ok(())
}

/// The applied state up to the entry `index` of `term`, which is 0 after a restore.
fn initial_applied_state(members: &[Member], term: u64, index: u64) -> pb::AppliedState {
    let voters = members.iter().filter(|member| !member.is_learner).map(|member| member.id);
    let log_id = |index| Some(pb::LogId { term, node_id: 0, index });
    pb::AppliedState {
        last_applied: log_id(index),
        membership: Some(pb::Membership {
            // After a takeover, date the membership at `index`, so that a lagging member accepts a
            // later membership from a snapshot.
            log_id: log_id(if term == 0 { 0 } else { index }),
            configs: vec![pb::VoterSet { voters: voters.collect() }],
            nodes: members.iter().map(|member| member.id).collect(),
        }),
        ..pb::AppliedState::default()
    }
}
