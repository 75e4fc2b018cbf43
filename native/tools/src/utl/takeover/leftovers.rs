//! Handles data directories that have an incomplete set of etcd's or Coracle's files, or the files
//! of both.

use std::sync::Arc;

use coracle_core::api::coraclepb::command::Request;
use coracle_core::backend::applied::load_state;
use coracle_core::backend::{Backend, BackendOptions, Bucket};
use coracle_core::cluster::MemberIdentity;
use coracle_core::mvcc::{Revision, Store};
use coracle_core::node::NodeConfig;
use coracle_core::platform::Disk;
use coracle_core::raft::storage::snapshot::load_first_term;

use super::log::ENTRY_NORMAL;
use super::requests::translate;
use super::state::EtcdData;
use crate::utl::{DataDir, Failure, snapshot_file};

/// Fails if the directory belongs to a member whose data is missing, because that member would
/// otherwise start empty.
pub(super) fn reject_incomplete(dir: &DataDir) -> Result<(), Failure> {
    dir.check_no_unfinished_restore()?;
    if !dir.coracle_files()?.is_empty() {
        Ok(())
    } else if !dir.etcd_raft_files()?.is_empty() {
        Err(Failure::error(
            "it has etcd's log or Raft snapshots, but not its database member/snap/db. Put the \
             database back, or remove the data and WAL directories to start without data",
        ))
    } else if dir.database().exists() {
        Err(Failure::error(
            "member/snap/db is only a placeholder, and the files with the data (member/snap/db-* \
             and wal-*) are missing. Put them back, or remove the directory to start without \
             data",
        ))
    } else {
        Ok(())
    }
}

/// Resolves a directory that has both etcd's and Coracle's databases, as left by a migration before
/// 0.3.0 or by a backup copied over it. Returns false if Coracle's database never belonged to a
/// member.
pub(in crate::utl) fn keep_coracle_data(
    dir: &DataDir,
    disk: Arc<dyn Disk>,
) -> Result<bool, Failure> {
    if dir.staging_dir().exists() {
        return Ok(false);
    }
    // A file this small, without a WAL, cannot be an etcd database; it is a corrupt placeholder.
    if dir.database().metadata()?.len() < 4096 && dir.etcd_raft_files()?.is_empty() {
        return Ok(dir.lock_out_etcd().map(|()| true)?);
    }
    let choice = |cause: &str| {
        Failure::error(format!(
            "it has data from both etcd and Coracle, and {cause}. To continue with Coracle's, move \
             {} out of the directory; to continue with etcd's, move {snap}/db-*, {snap}/values-* \
             and {}/wal-* out",
            dir.database().display(),
            dir.wal.display(),
            snap = dir.snap.display()
        ))
    };
    let etcd = EtcdData::open(dir)
        .map_err(|rejection| choice(&format!("etcd's cannot be read ({})", rejection.cause())))?;
    let backend = Arc::new(Backend::open(disk, BackendOptions::default())?);
    let is_member = MemberIdentity::load(&backend)?.is_some();
    let is_contained = etcd.is_contained_in(&backend)?;
    backend.close()?;
    if is_member {
        if !is_contained {
            return Err(choice("etcd's has writes that Coracle's lacks"));
        }
        dir.lock_out_etcd()?;
    }
    Ok(is_member)
}

impl EtcdData {
    /// Whether `backend` contains etcd's latest key change, or has compacted that revision.
    fn is_contained_in(&self, backend: &Arc<Backend>) -> Result<bool, Failure> {
        let mut last = None;
        snapshot_file::for_each_entry(&self.database.file, |bucket, entry| {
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
        let node = NodeConfig::single("", "");
        let last_write = self.log.entries.iter().rfind(|entry| {
            let request = translate(&entry.data, &node).map(|command| command?.request);
            entry.kind == ENTRY_NORMAL
                && entry.index > self.database.meta.applied_index
                && !matches!(request, Ok(None | Some(Request::MemberPublish(_))))
        });
        // If etcd ran after the takeover, its writes have a later term.
        let (term, applied) = (
            load_first_term(backend)?,
            load_state(backend)?.last_applied.unwrap_or_default().index,
        );
        let is_same_cluster = MemberIdentity::load(backend)?.map(|own| own.cluster_id)
            == self.log.owner.as_ref().map(|owner| owner.cluster_id);
        Ok(has_last
            && last_write.is_none_or(|entry| {
                is_same_cluster && entry.term <= term && entry.index <= applied
            }))
    }
}
