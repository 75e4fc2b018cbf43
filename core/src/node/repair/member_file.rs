//! The member file: a copy of the metadata that a repair needs when the database is unreadable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::RepairPeers;
use crate::api::coraclepb as pb;
use crate::api::etcdserverpb::Member;
use crate::backend::{Backend, BackendOptions, Restorer, local_records};
use crate::cluster::{MemberIdentity, Members};
use crate::error::{Corruption, Diagnosis, Fatal};
use crate::lineage::LineageState;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::platform::Runtime;
use crate::platform::{Disk, PeerTarget, Platform, Worker, run_on_worker};
use crate::raft::storage::log::{LogOwner, StoppedLog};
use crate::{record_file, wal};

/// The name of the member file.
pub const MEMBER_FILE: &str = "members";

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::node) struct MemberFile {
    #[prost(message, required, tag = "1")]
    pub owner: LogOwner,
    #[prost(message, repeated, tag = "2")]
    pub others: Vec<Member>,
    #[prost(uint32, tag = "3")]
    pub protocol: u32,
    /// The database's member-local records, including the lease promise.
    #[prost(btree_map = "string, bytes", tag = "4")]
    own: BTreeMap<String, Vec<u8>>,
    /// Whether the database must stay in format 1.
    #[prost(bool, tag = "5")]
    is_one_file: bool,
    /// The member's lineage: the entries that it has applied, up to the first command of the last
    /// term.
    #[prost(message, required, tag = "6")]
    pub lineage: pb::Lineage,
}

impl MemberFile {
    pub(in crate::node) fn from_backend(
        identity: MemberIdentity,
        backend: &Backend,
        members: &Members,
    ) -> Result<MemberFile, Fatal> {
        let MemberIdentity { cluster_id, member_id } = identity;
        let mut own = local_records::read_all(backend)?;
        // Use the identity from the argument, because startup stores it in the backend only after
        // validating the log.
        own.retain(|(key, _)| key != local_records::IDENTITY_KEY);
        let own = own.into_iter().chain([identity.to_record()]);
        Ok(MemberFile {
            owner: LogOwner { cluster_id, member_id },
            others: members.list().into_iter().filter(|member| member.id != member_id).collect(),
            protocol: members.protocol.get(),
            own: own
                .map(|(key, value)| (String::from_utf8_lossy(&key).into(), value.into()))
                .collect(),
            is_one_file: backend.same_format_options().large_value_bytes == usize::MAX,
            lineage: LineageState::load(backend)?.record,
        })
    }

    pub(in crate::node) fn load(disk: &dyn Disk) -> Option<MemberFile> {
        record_file::read(disk, MEMBER_FILE)
    }

    /// Writes the file with the current `members`, unless it is already up to date.
    pub(in crate::node) fn store(
        mut self,
        members: &Members,
        disk: &dyn Disk,
    ) -> Result<(), Fatal> {
        let (stored, mut listed) = (MemberFile::load(disk), members.list());
        let is_listed = listed.extract_if(.., |it| it.id == self.owner.member_id).count() > 0;
        self.others = match &stored {
            // Keep the stored list: until a new member has applied its own addition, its member
            // table is empty or older than the list that it received when it joined.
            Some(stored) if !is_listed && stored.owner == self.owner => stored.others.clone(),
            _ => listed,
        };
        if stored.as_ref() == Some(&self) { Ok(()) } else { self.write(disk) }
    }

    pub(super) fn write(&self, disk: &dyn Disk) -> Result<(), Fatal> {
        record_file::ignore_disk_full(record_file::store(disk, MEMBER_FILE, self))
            .map_err(|source| Fatal::Io { action: "write", file: MEMBER_FILE.to_owned(), source })
    }

    /// Fails if this member once had a database or a log that is now missing.
    pub(in crate::node) fn check_files(
        &self,
        config: &NodeConfig,
        disk: Arc<dyn Disk>,
    ) -> Result<(), Fatal> {
        if !Backend::has_files(&*disk)? && !wal::exists_on(&*disk)? && self.others.is_empty() {
            return Err(Fatal::Incomplete(format!(
                "the database and the log of the member in {} are missing. Put them back, or \
                 restore a backup with `coracle restore`; to start an empty cluster instead, move \
                 the directory aside",
                disk.directory_of(MEMBER_FILE)
            )));
        }
        if self.others.is_empty() || config.force_new_cluster {
            return Ok(());
        }
        if !Backend::has_files(&*disk)? {
            let cause = format!("the database in {} is missing", disk.directory_of(MEMBER_FILE));
            let advice = "Put its newest copy back. If it is lost, remove the member from the \
                          cluster, move its data aside and add it again";
            return Err(Fatal::Lost(Corruption::Database, Diagnosis::new(cause, advice)));
        }
        self.log(config, disk).check_exists()
    }

    pub(super) fn log(&self, config: &NodeConfig, disk: Arc<dyn Disk>) -> StoppedLog {
        StoppedLog { disk, options: config.wal.clone(), owner: self.owner }
    }

    pub(super) fn peers(
        &self,
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        runtime: Runtime,
    ) -> RepairPeers {
        let target = |it: &Member| PeerTarget {
            id: it.id,
            urls: it.peer_ur_ls.clone(),
            protocol: self.protocol,
        };
        let targets = self.others.iter().map(target).collect();
        RepairPeers {
            platform: platform.clone(),
            targets,
            timeout: config.election_timeout * 2,
            summary: None,
            runtime,
        }
    }

    /// Starts restoring a new database with this member's identity and format.
    pub(super) fn restorer(
        &self,
        disk: Arc<dyn Disk>,
        mut options: BackendOptions,
    ) -> Result<Restorer, Fatal> {
        if self.is_one_file {
            options.large_value_bytes = usize::MAX;
        }
        let own = self.own.clone().into_iter().map(|(key, value)| (key.into(), value.into()));
        Ok(Restorer::create(disk, options)?.with_local_records(own.collect()))
    }
}

/// Keeps the member file up to date while the member runs.
#[derive(Clone)]
pub(in crate::node) struct MemberFileUpdater {
    pub identity: MemberIdentity,
    pub backend: Arc<Backend>,
    pub members: Arc<Members>,
    pub worker: Arc<dyn Worker>,
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub interval: Duration,
    pub runtime: Runtime,
}

impl MemberFileUpdater {
    pub(super) fn current(&self) -> Result<MemberFile, Fatal> {
        MemberFile::from_backend(self.identity, &self.backend, &self.members)
    }

    /// Rewrites the member file whenever it is outdated or corrupt.
    pub(in crate::node) async fn run(&self) {
        let platform = &self.failure_policy.platform;
        loop {
            *self.failure_policy.worker_alive_at.lock() = Some(self.failure_policy.clock.now());
            let changed = self.members.changed.notified();
            let _ = self.runtime.timeout(self.interval, changed).await;
            let (file, disk) = (self.current(), platform.disk());
            let members = self.members.clone();
            let store = move || file?.store(&members, &*disk);
            if let Err(fatal) = run_on_worker(&self.worker, store).await {
                return self.failure_policy.fail(fatal);
            }
        }
    }
}
