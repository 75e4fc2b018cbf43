//! The first start on a data directory that etcd wrote: takes over etcd's state.
//!
//! An etcd member's state is its database (`member/snap/db`) and any later entries of its log. The
//! database is imported like a snapshot. Entries of etcd's log cannot be applied here. So a log
//! that is ahead of the database, as after a crash, is refused: it may contain acknowledged writes.
//! A member of a larger cluster is accepted only if all members were restored from one snapshot and
//! have not been started since, because only then do they all have the same state.
//!
//! The members and voters are taken from the log: until 3.5.19, etcd does not record in its
//! database that a learner was promoted, and databases may still contain removed members.
//!
//! The cluster keeps its ID, its term and its index. etcd's files are moved aside afterwards.

use std::fs::{File, TryLockError};
use std::sync::Arc;

use coracle_bolt::Database;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::backend::{Backend, BackendOptions, Bucket};
use coracle_core::cluster::MemberIdentity;
use coracle_core::mvcc::{Revision, Store};
use coracle_core::node::NodeConfig;
use coracle_core::platform::Disk;
use coracle_core::snapshot::{NewCluster, Predecessor};
use serde::Deserialize;

use super::data_dir::DataDir;
use super::etcd_log::Log;
use super::snapshot_file::{self, Positioned};
use super::{Failure, restore};

/// Why a member cannot start in its data directory.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the data directory {}: {cause}", dir.display())]
pub struct AdoptError {
    dir: std::path::PathBuf,
    cause: String,
}

/// If etcd's data is in `dir`, makes it the state of our member on `disk`.
pub fn adopt(dir: &DataDir, disk: Arc<dyn Disk>, node: &NodeConfig) -> Result<(), AdoptError> {
    let adopted = if dir.converted_database().exists() {
        Err(Failure::error("`coracle utl to-etcd` was interrupted; run it again"))
    } else if dir.has_etcds_database() {
        replace_etcd(dir, disk, node)
    } else {
        reject_incomplete(dir)
    };
    adopted.map_err(|failure| AdoptError { dir: dir.root.clone(), cause: failure.message })
}

/// Fails if the directory belongs to a member whose data is missing: it would start empty.
fn reject_incomplete(dir: &DataDir) -> Result<(), Failure> {
    if !dir.own_files()?.is_empty() {
        Ok(())
    } else if !dir.etcds_raft_files()?.is_empty() {
        Err(Failure::error(
            "it has etcd's log or Raft snapshots, but not its database member/snap/db. Put the \
             database back, or remove the folders of the data and the log to start without data",
        ))
    } else if dir.database().exists() {
        Err(Failure::error(
            "member/snap/db is only a placeholder, and the files with the data (member/snap/db-* \
             and wal-*) are missing. Put them back, or remove the directory to start without data",
        ))
    } else {
        Ok(())
    }
}

/// The files of a stopped etcd.
struct EtcdData {
    /// Keeps etcd from opening the database.
    _lock: File,
    database: Database<Positioned>,
    applied: u64,
    members: Vec<Member>,
    log: Log,
}

impl EtcdData {
    fn open(dir: &DataDir) -> Result<EtcdData, Failure> {
        let path = dir.database().to_string_lossy().into_owned();
        let lock = snapshot_file::open_file(&path)?;
        // Where locks fail for another reason, etcd cannot run either.
        if let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
            return Err(Failure::error("etcd still runs on it; stop etcd first"));
        }
        let database = snapshot_file::open(&path)
            .map_err(|failure| Failure::error(format!("{path}: {}", failure.message)))?;
        let (applied, members) = applied_and_members(&database)?;
        let log = Log::read(&dir.wal, applied)
            .map_err(|error| Failure::error(format!("{}: {error}", dir.wal.display())))?;
        Ok(EtcdData { _lock: lock, database, applied, members, log })
    }

    /// Whether an etcd that refused to start created the database, without content.
    fn is_empty(&self) -> bool {
        let has_entries = !self.log.changes.is_empty() || !self.log.unapplied.is_empty();
        self.applied == 0 && self.members.is_empty() && !has_entries
    }

    /// Whether `backend` has etcd's last change of a key, or has compacted that revision.
    fn is_contained_in(&self, backend: &Arc<Backend>) -> Result<bool, Failure> {
        let mut last = None;
        snapshot_file::for_each(&self.database, |bucket, entry| {
            if bucket == Bucket::Key.name() {
                last = entry;
            }
            Ok(())
        })?;
        let has_last = match last {
            None => true,
            Some((key, value)) => match backend.get(Bucket::Key, &key)? {
                Some(own) => own == value,
                None => {
                    let compacted = Store::open(backend.clone())?.0.compact_revision();
                    Revision::from_stored_key(&key).is_some_and(|it| it.main <= compacted)
                }
            },
        };
        Ok(has_last && self.log.unapplied.is_empty())
    }
}

fn replace_etcd(dir: &DataDir, disk: Arc<dyn Disk>, node: &NodeConfig) -> Result<(), Failure> {
    if dir.has_own_database()? && keep_own_data(dir, disk.clone())? {
        return Ok(());
    }
    let etcd = EtcdData::open(dir)?;
    if etcd.is_empty() {
        let files = [dir.etcds_raft_files()?, vec![dir.database()]].concat();
        return Ok(dir.set_aside(&files, "former-etcd")?);
    }
    let path = dir.database();
    let cluster = successor(&etcd, node).map_err(|failure| {
        Failure::error(format!(
            "it is etcd's, and cannot be taken over as it is: {}. Its database alone, which may \
             lack writes, can be restored into another folder: \
             `etcdutl snapshot restore {} --skip-hash-check`",
            failure.message,
            path.display()
        ))
    })?;
    tracing::info!(path = %path.display(), "taking over the state of etcd");
    // These are left from a start that failed or was interrupted.
    dir.set_own_files_aside()?;
    restore::import(&etcd.database, disk, &cluster)?;
    dir.claim()?;
    tracing::info!(
        path = %path.display(),
        "took over the state of etcd; `coracle utl to-etcd` gives the directory back to etcd"
    );
    Ok(())
}

/// Decides about a directory with the databases of both programs, as an interrupted takeover and
/// earlier releases leave it. Returns false if Coracle's database never belonged to a member.
pub(super) fn keep_own_data(dir: &DataDir, disk: Arc<dyn Disk>) -> Result<bool, Failure> {
    let choice = |cause: &str| {
        Failure::error(format!(
            "it has data of both etcd and Coracle, and {cause}. To continue with Coracle's, move \
             {} out of the directory; to continue with etcd's, move {snap}/db-*, {snap}/values-* \
             and {}/wal-* out",
            dir.database().display(),
            dir.wal.display(),
            snap = dir.snap.display()
        ))
    };
    let etcd = EtcdData::open(dir)
        .map_err(|failure| choice(&format!("etcd's cannot be read ({})", failure.message)))?;
    let backend = Arc::new(Backend::open(disk, BackendOptions::default())?);
    let is_member = MemberIdentity::load(&backend)?.is_some();
    let is_contained = etcd.is_contained_in(&backend)?;
    backend.close()?;
    if is_member {
        if !is_contained {
            return Err(choice("etcd's has writes that Coracle's lacks"));
        }
        dir.claim()?;
    }
    Ok(is_member)
}

/// The cluster in which our member continues.
fn successor(etcd: &EtcdData, node: &NodeConfig) -> Result<NewCluster, Failure> {
    let log = &etcd.log;
    if !log.unapplied.is_empty() {
        return Err(Failure::error(
            "the last entries of its log are not in its database; start etcd and stop it (with \
             etcd 3.4, disarm any alarm and put a key before the stop)",
        ));
    }
    let Some(owner) = &log.owner else {
        return Err(Failure::error("its log is missing; check --wal-dir"));
    };
    if log.is_unstarted() {
        // For a restored member the log lists the new members, while the database of etcd 3.4 may
        // still have the former ones.
        let added = log.changes.iter().map(|(_, change)| member(&change.context));
        let mut restored = cluster(added.collect::<Result<_, _>>()?, node)?;
        restored.id_from_data = true;
        return Ok(restored);
    }
    let index = log.last;
    if index < etcd.applied {
        return Err(Failure::error("its log is older than its database; check --wal-dir"));
    }
    let members = log.correct(etcd.members.clone());
    let is_member = |id: u64| members.iter().any(|member| member.id == id);
    if !is_member(owner.member_id) {
        return Err(Failure::error("the member was removed from its cluster"));
    }
    if members.len() > 1 && !node.force_new_cluster {
        return Err(Failure::error(format!(
            "its cluster has {} members, whose data may differ. To move the cluster, save one \
             snapshot of it, and restore that for each member. If the other members already run \
             Coracle, remove this one from the cluster, and add it again with an empty directory",
            members.len()
        )));
    }
    let mut removed = removed_members(&etcd.database)?;
    removed.extend(etcd.members.iter().map(|member| member.id));
    removed.retain(|id| !is_member(*id));
    let mut same = NewCluster::of(members, owner.member_id);
    same.removed = removed;
    same.continues = Some(Predecessor { cluster_id: owner.cluster_id, term: log.term, index });
    Ok(same)
}

/// The index of the last entry in etcd's database, and its members.
fn applied_and_members(database: &Database<Positioned>) -> Result<(u64, Vec<Member>), Failure> {
    let (mut applied, mut members) = (0, Vec::new());
    for bucket in database.buckets() {
        let is_meta = match bucket.name() {
            b"meta" => true,
            b"members" => false,
            _ => continue,
        };
        let mut entries = database.entries(bucket).map_err(Failure::error)?;
        while let Some(entry) = entries.next().map_err(Failure::error)? {
            if !is_meta {
                members.push(member(&entry.value)?);
            } else if &entry.key[..] == b"consistent_index" {
                let index = entry.value[..].try_into().map(u64::from_be_bytes);
                applied = index.map_err(|_| {
                    Failure::error(format!("its consistent_index is {:02x?}", entry.value))
                })?;
            }
        }
    }
    Ok((applied, members))
}

/// The IDs in the bucket `members_removed`.
fn removed_members(database: &Database<Positioned>) -> Result<Vec<u64>, Failure> {
    let mut ids = Vec::new();
    for bucket in database.buckets() {
        if bucket.name() == b"members_removed" {
            let mut entries = database.entries(bucket).map_err(Failure::error)?;
            while let Some(entry) = entries.next().map_err(Failure::error)? {
                let id = u64::from_str_radix(&String::from_utf8_lossy(&entry.key), 16);
                ids.push(id.map_err(|error| Failure::error(format!("a removed member: {error}")))?);
            }
        }
    }
    Ok(ids)
}

/// The cluster of `members`, which were restored from one snapshot.
fn cluster(members: Vec<Member>, node: &NodeConfig) -> Result<NewCluster, Failure> {
    let own = match &members[..] {
        [] => return Err(Failure::error("it does not contain any members")),
        [only] => only.id,
        several => {
            let named = several.iter().find(|member| member.name == node.name);
            let missing = || Failure::error(format!("no member of it is called {:?}", node.name));
            named.ok_or_else(missing)?.id
        }
    };
    Ok(NewCluster::of(members, own))
}

/// A record in the bucket `members`, and the context of an entry that adds a member.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemberRecord {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default)]
    name: String,
    #[serde(default, rename = "clientURLs")]
    client_urls: Vec<String>,
    #[serde(default)]
    is_learner: bool,
}

fn member(json: &[u8]) -> Result<Member, Failure> {
    let record: MemberRecord = serde_json::from_slice(json)
        .map_err(|error| Failure::error(format!("it holds no record of a member: {error}")))?;
    Ok(Member {
        id: record.id,
        name: record.name,
        peer_ur_ls: record.peer_urls,
        client_ur_ls: record.client_urls,
        is_learner: record.is_learner,
    })
}
