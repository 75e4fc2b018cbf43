//! Finds the state of a stopped etcd in its files, as etcd does at its start.

use std::fs::{self, File, TryLockError};

use coracle_core::api::coraclepb::MemberPublish;
use coracle_core::node::NodeConfig;
use prost::Message;

use super::Refusal;
use super::database::EtcdDatabase;
use super::log::{CHANGE, Log};
use super::members::Table;
use super::requests::v2_publication;
use crate::utl::data_dir::{DataDir, files};
use crate::utl::etcd_records::{LogEntry, LogSnapshot, SnapFile, Snapshot};

/// The files of a stopped etcd.
pub(super) struct EtcdData {
    /// Keeps etcd from opening the database.
    pub(super) lock: File,
    pub(super) database: EtcdDatabase,
    pub(super) log: Log,
    /// The newest snapshot that etcd could start from, and the members in it.
    snapshot: LogSnapshot,
    snapshot_table: Table,
}

impl EtcdData {
    pub(super) fn open(dir: &DataDir) -> Result<EtcdData, Refusal> {
        let lock = File::open(dir.database())?;
        // Where locks fail for another reason, etcd cannot run either.
        if let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
            return Err(Refusal::Other("etcd is still running on it; stop etcd first".to_owned()));
        }
        let mut database = EtcdDatabase::open(&dir.database()).map_err(Refusal::Damaged)?;
        // The names begin with a sequence number of fixed width.
        let paths = files(&dir.wal, |name| name.ends_with(".wal") && name.len() == 37)?;
        let log = Log::read(&paths, database.facts.applied).map_err(Refusal::Damaged)?;
        let usable = log.snapshots.iter().rev().find_map(|snapshot| {
            let table = if database.facts.is_since_3_6 {
                Table::default()
            } else {
                members_in(dir, snapshot)?
            };
            Some((snapshot.clone(), table))
        });
        let (snapshot, snapshot_table) = usable.unwrap_or_default();
        // etcd was killed while it installed its leader's database.
        let received = dir.snap.join(format!("{:016x}.snap.db", snapshot.index));
        if snapshot.index > database.facts.applied && received.exists() {
            database = EtcdDatabase::open(&received).map_err(Refusal::Damaged)?;
        }
        Ok(EtcdData { lock, database, log, snapshot, snapshot_table })
    }

    /// Whether an etcd that refused to start created the database, without content.
    pub(super) fn is_empty(&self) -> bool {
        let facts = &self.database.facts;
        facts.applied == 0
            && facts.table.members.is_empty()
            && self.log.entries.is_empty()
            && self.log.state.term == 0
    }

    /// The members, if etcd's `snapshot restore` has made these files and no leader has added to
    /// them.
    pub(super) fn restored_members(&self) -> Option<Table> {
        let Log { entries, snapshots, .. } = &self.log;
        let mut table = Table::default();
        for entry in entries {
            table.apply(Some(entry).filter(|entry| entry.kind == CHANGE)?, |_, _| true)?;
        }
        (entries.first()?.index == 1 && snapshots.last()?.index == entries.last()?.index)
            .then_some(table)
    }

    /// The term of the database's last entry, and the entries after it.
    pub(super) fn tail(&self) -> Result<(u64, &[LogEntry]), Refusal> {
        let (facts, state, LogSnapshot { index, term, .. }) =
            (&self.database.facts, &self.log.state, &self.snapshot);
        let entries = self.log.after(*index, *term).map_err(Refusal::Damaged)?;
        if state.commit > index + entries.len() as u64 {
            return Err(Refusal::Damaged(format!(
                "neither its log nor an intact *.snap file has the committed entry {}",
                state.commit
            )));
        }
        let Some(contained) = facts.applied.checked_sub(*index) else {
            return Err(Refusal::Damaged(format!(
                "its database is older than its last snapshot, and {index:016x}.snap.db is missing"
            )));
        };
        let logged = entries
            .split_at_checked(contained as usize)
            .map(|(before, after)| (before.last().map_or(*term, |last| last.term), after));
        match (logged, facts.term()) {
            (Some(logged), stored)
                if facts.applied <= state.commit || stored.is_none_or(|term| term == logged.0) =>
            {
                Ok(logged)
            }
            // A follower can apply committed entries before it has logged them.
            (_, Some(term)) if term <= state.term => {
                tracing::warn!(
                    index = facts.applied,
                    "etcd's database has entries that its log lacks"
                );
                Ok((term, &[]))
            }
            _ => Err(Refusal::Damaged(
                "its log is older than its database; check --wal-dir".to_owned(),
            )),
        }
    }

    /// The members after the entry `commit`.
    pub(super) fn members(&self, commit: u64, node: &NodeConfig) -> Result<Table, Refusal> {
        let facts = &self.database.facts;
        let (mut table, entries) = match facts.is_since_3_6 {
            true => (facts.table.clone(), self.tail()?.1),
            false => (
                self.snapshot_table.clone(),
                self.log
                    .after(self.snapshot.index, self.snapshot.term)
                    .map_err(Refusal::Damaged)?,
            ),
        };
        for entry in entries.iter().filter(|entry| entry.kind == CHANGE && entry.index <= commit) {
            let admits_learner = |id, learners| {
                facts.table.knows(id)
                    || (entry.index > facts.applied && learners < node.max_learners)
            };
            table.apply(entry, admits_learner).ok_or_else(|| {
                Refusal::Damaged(format!("entry {} is not a valid membership change", entry.index))
            })?;
        }
        let last = (facts.applied, self.tail()?.0);
        let is_logged = self.snapshot.index == facts.applied
            || entries.iter().any(|entry| (entry.index, entry.term) == last);
        let roles = |table: &Table| {
            Vec::from_iter(table.members.values().map(|member| (member.id, member.is_learner)))
        };
        if !is_logged && !facts.is_since_3_6 && roles(&table) != roles(&facts.table) {
            return Err(Refusal::Unsettled(
                "its database is ahead of its log and lists different members".to_owned(),
            ));
        }
        // etcd 3.5.1 does not write the client URLs that members publish into its database.
        let stored = facts.table.members.values().filter(|it| {
            table.members.get(&it.id).is_some_and(|known| known.client_ur_ls.is_empty())
        });
        let stored: Vec<_> = stored
            .map(|it| MemberPublish {
                id: it.id,
                name: it.name.clone(),
                client_urls: it.client_ur_ls.clone(),
            })
            .collect();
        let applied =
            entries.iter().filter(|entry| entry.kind != CHANGE && entry.index <= facts.applied);
        for published in
            stored.into_iter().chain(applied.filter_map(|entry| v2_publication(&entry.data)))
        {
            if let Some(member) = table.members.get_mut(&published.id) {
                (member.name, member.client_ur_ls) = (published.name, published.client_urls);
            }
        }
        Ok(table)
    }
}

/// The members in the file of `snapshot`; `None` if it is missing or damaged.
fn members_in(dir: &DataDir, LogSnapshot { index, term, .. }: &LogSnapshot) -> Option<Table> {
    let bytes = fs::read(dir.snap.join(format!("{term:016x}-{index:016x}.snap"))).ok()?;
    let file = SnapFile::decode(&bytes[..])
        .ok()
        .filter(|file| file.crc == crc32c::crc32c(&file.snapshot))?;
    let snapshot = Snapshot::decode(file.snapshot).ok()?;
    let (mut table, raft) = (Table::of_v2_store(&snapshot.data)?, snapshot.metadata?.conf_state?);
    table.correct(&raft);
    Some(table)
}
