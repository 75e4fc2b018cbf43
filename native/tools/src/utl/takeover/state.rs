//! Recovers the state of a stopped etcd from its files, as etcd does at startup.

use std::fs::{self, File, TryLockError};

use coracle_core::api::coraclepb::MemberPublish;
use coracle_core::node::NodeConfig;
use prost::Message;

use super::Rejection;
use super::database::EtcdDatabase;
use super::log::{ENTRY_CONF_CHANGE, EtcdWal};
use super::members::MemberTable;
use super::requests::parse_v2_publish;
use crate::utl::data_dir::{DataDir, list_files};
use crate::utl::etcd_records::{LogEntry, LogSnapshot, SnapFile, Snapshot};

/// The files of a stopped etcd.
pub(super) struct EtcdData {
    /// A shared lock that keeps etcd from opening the database.
    pub(super) lock: File,
    pub(super) database: EtcdDatabase,
    pub(super) log: EtcdWal,
    /// The newest snapshot that etcd could start from, and the members in it.
    snapshot: LogSnapshot,
    snapshot_table: MemberTable,
}

impl EtcdData {
    pub(super) fn open(dir: &DataDir) -> Result<EtcdData, Rejection> {
        let lock = File::open(dir.database())?;
        // Ignore other locking errors: on such a file system, etcd cannot be running either.
        if let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
            return Err(Rejection::Other(
                "etcd is still running on it; stop etcd first".to_owned(),
            ));
        }
        let mut database = EtcdDatabase::open(&dir.database()).map_err(Rejection::Corrupt)?;
        // The names begin with a sequence number of fixed width.
        let paths = list_files(&dir.wal, |name| name.ends_with(".wal") && name.len() == 37)?;
        let log = EtcdWal::read(&paths, database.meta.applied_index).map_err(Rejection::Corrupt)?;
        let usable = log.snapshots.iter().rev().find_map(|snapshot| {
            let table = if database.meta.is_since_3_6 {
                MemberTable::default()
            } else {
                read_snapshot_members(dir, snapshot)?
            };
            Some((snapshot.clone(), table))
        });
        let (snapshot, snapshot_table) = usable.unwrap_or_default();
        // If this file exists, etcd was killed while installing a snapshot from its leader.
        let received = dir.snap.join(format!("{:016x}.snap.db", snapshot.index));
        if snapshot.index > database.meta.applied_index && received.exists() {
            database = EtcdDatabase::open(&received).map_err(Rejection::Corrupt)?;
        }
        Ok(EtcdData { lock, database, log, snapshot, snapshot_table })
    }

    /// Whether the database is empty, as left by an etcd that failed to start.
    pub(super) fn is_empty(&self) -> bool {
        let meta = &self.database.meta;
        meta.applied_index == 0
            && meta.member_table.members.is_empty()
            && self.log.entries.is_empty()
            && self.log.state.term == 0
    }

    /// Returns the members if these files come from etcd's `snapshot restore` and no leader has
    /// appended entries since.
    pub(super) fn restored_members(&self) -> Option<MemberTable> {
        let EtcdWal { entries, snapshots, .. } = &self.log;
        let mut table = MemberTable::default();
        for entry in entries {
            table
                .apply(Some(entry).filter(|entry| entry.kind == ENTRY_CONF_CHANGE)?, |_, _| true)?;
        }
        (entries.first()?.index == 1 && snapshots.last()?.index == entries.last()?.index)
            .then_some(table)
    }

    /// The term of the database's last entry, and the entries after it.
    pub(super) fn tail(&self) -> Result<(u64, &[LogEntry]), Rejection> {
        let (meta, state, LogSnapshot { index, term, .. }) =
            (&self.database.meta, &self.log.state, &self.snapshot);
        let entries = self.log.entries_after(*index, *term).map_err(Rejection::Corrupt)?;
        if state.commit > index + entries.len() as u64 {
            return Err(Rejection::Corrupt(format!(
                "neither its log nor an intact *.snap file has the committed entry {}",
                state.commit
            )));
        }
        let Some(contained) = meta.applied_index.checked_sub(*index) else {
            return Err(Rejection::Corrupt(format!(
                "its database is older than its last snapshot, and {index:016x}.snap.db is missing"
            )));
        };
        let logged = entries
            .split_at_checked(contained as usize)
            .map(|(before, after)| (before.last().map_or(*term, |last| last.term), after));
        match (logged, meta.term()) {
            (Some(logged), stored)
                if meta.applied_index <= state.commit
                    || stored.is_none_or(|term| term == logged.0) =>
            {
                Ok(logged)
            }
            // A follower can apply committed entries before it has logged them.
            (_, Some(term)) if term <= state.term => {
                tracing::warn!(
                    index = meta.applied_index,
                    "etcd's database has entries that its log lacks"
                );
                Ok((term, &[]))
            }
            _ => Err(Rejection::Corrupt(
                "its log is older than its database; check --wal-dir".to_owned(),
            )),
        }
    }

    /// The member table as of the log index `commit`.
    pub(super) fn members(&self, commit: u64, node: &NodeConfig) -> Result<MemberTable, Rejection> {
        let meta = &self.database.meta;
        let (mut table, entries) = match meta.is_since_3_6 {
            true => (meta.member_table.clone(), self.tail()?.1),
            false => (
                self.snapshot_table.clone(),
                self.log
                    .entries_after(self.snapshot.index, self.snapshot.term)
                    .map_err(Rejection::Corrupt)?,
            ),
        };
        for entry in
            entries.iter().filter(|entry| entry.kind == ENTRY_CONF_CHANGE && entry.index <= commit)
        {
            let admits_learner = |id, learners| {
                meta.member_table.is_member_or_removed(id)
                    || (entry.index > meta.applied_index && learners < node.max_learners)
            };
            table.apply(entry, admits_learner).ok_or_else(|| {
                Rejection::Corrupt(format!(
                    "entry {} is not a valid membership change",
                    entry.index
                ))
            })?;
        }
        let last = (meta.applied_index, self.tail()?.0);
        let is_logged = self.snapshot.index == meta.applied_index
            || entries.iter().any(|entry| (entry.index, entry.term) == last);
        let roles = |table: &MemberTable| {
            Vec::from_iter(table.members.values().map(|member| (member.id, member.is_learner)))
        };
        if !is_logged && !meta.is_since_3_6 && roles(&table) != roles(&meta.member_table) {
            return Err(Rejection::NeedsEtcdRun(
                "its database is ahead of its log and lists different members".to_owned(),
            ));
        }
        // etcd 3.5.1 does not write the client URLs that members publish into its database.
        let stored = meta.member_table.members.values().filter(|it| {
            table.members.get(&it.id).is_some_and(|known| known.client_ur_ls.is_empty())
        });
        let stored: Vec<_> = stored
            .map(|it| MemberPublish {
                id: it.id,
                name: it.name.clone(),
                client_urls: it.client_ur_ls.clone(),
            })
            .collect();
        let applied = entries
            .iter()
            .filter(|entry| entry.kind != ENTRY_CONF_CHANGE && entry.index <= meta.applied_index);
        for published in
            stored.into_iter().chain(applied.filter_map(|entry| parse_v2_publish(&entry.data)))
        {
            if let Some(member) = table.members.get_mut(&published.id) {
                (member.name, member.client_ur_ls) = (published.name, published.client_urls);
            }
        }
        Ok(table)
    }
}

/// The members in the file of `snapshot`; `None` if it is missing or corrupt.
fn read_snapshot_members(
    dir: &DataDir,
    LogSnapshot { index, term, .. }: &LogSnapshot,
) -> Option<MemberTable> {
    let bytes = fs::read(dir.snap.join(format!("{term:016x}-{index:016x}.snap"))).ok()?;
    let file = SnapFile::decode(&bytes[..])
        .ok()
        .filter(|file| file.crc == crc32c::crc32c(&file.snapshot))?;
    let snapshot = Snapshot::decode(file.snapshot).ok()?;
    let (mut table, raft) =
        (MemberTable::from_v2_store(&snapshot.data)?, snapshot.metadata?.conf_state?);
    table.apply_conf_state(&raft);
    Some(table)
}
