//! Checks whether the log belongs to the member's database, and is complete.
//!
//! The log and the database may be in different directories, and on different disks, so one of them
//! can be missing, an older copy, or another member's. If a log ends before the last applied entry,
//! openraft assumes that a snapshot has replaced the rest. It would continue without entries that
//! this member has acknowledged.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::super::snapshot;
use super::end_file::EndFile;
use super::{LogHost, LogOptions, LogOwner, LogStore, replay};
use crate::api::coraclepb as pb;
use crate::backend::Backend;
use crate::backend::applied::load_state;
use crate::error::{Corruption, Diagnosis, Fatal};
use crate::platform::Disk;
use crate::raft::types::LogId;
use crate::wal::{self, WalOptions};

/// The advice for the operator if there is no better copy of the log.
const FALLBACK_ADVICE: &str = "If it is lost, remove the member from the cluster, move its data \
    aside and add it again. For a cluster's only member, restore a backup with `coracle restore`, \
    or continue with the database alone after one start with --force-new-cluster";

/// A log that belongs to the member's database.
pub struct CheckedLog {
    pub log: LogStore,
    /// The evidence that the log has lost synced records. Only a recovery may continue from it.
    pub loss: Option<Fatal>,
}

/// A shared handle to the last durable index of a member's log.
#[derive(Clone, Default)]
pub struct DurableEnd {
    member_id: u64,
    index: Arc<AtomicU64>,
}

impl DurableEnd {
    pub(super) fn new(member_id: u64, last: Option<LogId>) -> DurableEnd {
        let end = DurableEnd { member_id, index: Arc::default() };
        end.set(last);
        end
    }

    pub(super) fn set(&self, last: Option<LogId>) {
        self.index.store(last.map_or(0, |last| last.index), Ordering::Release);
    }

    /// Stores in `state` how many of the applied entries are durable in this member's log.
    pub fn record(&self, state: &mut pb::AppliedState) {
        let applied = state.last_applied.map_or(0, |applied| applied.index);
        state.logged = self.index.load(Ordering::Acquire).min(applied);
        state.logged_by = self.member_id;
    }
}

/// Whether `disk` has no log, or an intact one that has never had an entry or a vote.
pub(crate) fn is_blank_log(disk: Arc<dyn Disk>, options: &WalOptions) -> bool {
    matches!(wal::exists_on(&*disk), Ok(false))
        || replay::open(disk, options.clone(), Default::default()).is_ok_and(|(_, replay)| {
            replay.base.vote.is_none() && replay.base.last.or(replay.base.purged).is_none()
        })
}

/// Fails if `disk` has no database, and its log has already been purged.
pub fn check_database(disk: Arc<dyn Disk>, options: &WalOptions) -> Result<(), Fatal> {
    if Backend::has_files(&*disk)? || !wal::exists_on(&*disk)? {
        return Ok(());
    }
    let (_, replay) = replay::open(disk.clone(), options.clone(), Default::default())?;
    match replay.base.purged {
        Some(purged) => Err(database_incomplete_error(&*disk, None, purged)),
        None => Ok(()),
    }
}

impl LogStore {
    /// Opens the log whose entries `backend` has applied. Fails if the log on the disk belongs to
    /// another database, or lacks entries.
    ///
    /// Entries missing from the end of the log are tolerated if `alone` is set, that is, if the
    /// member restarts as a single-member cluster. They are then returned as the loss.
    pub fn open_for_backend(
        backend: &Backend,
        host: LogHost,
        options: LogOptions,
        alone: bool,
    ) -> Result<CheckedLog, Fatal> {
        let state = load_state(backend)?;
        let applied = state.last_applied.map(LogId::from);
        // A restored database has applied entries of term 0, which never were in a log.
        let had_log = applied.is_some_and(|applied| applied.leader_id.term > 0);
        if had_log && !alone && !wal::exists_on(&*host.disk)? {
            return Err(Fatal::Incomplete(missing_log_explanation(&*host.disk).to_string()));
        }
        let owner = options.owner;
        let former_owner =
            options.former_cluster_id.map(|cluster_id| LogOwner { cluster_id, ..owner });
        let log = LogStore::open(host, options)?;
        let disk = &*log.shared.host.disk;
        let mut log_state = log.shared.state.lock();
        let (purged, last) = (log_state.index.purged(), log_state.index.last());
        let is_blank = log_state.vote.is_none() && last.is_none();
        let logged = if state.logged_by == owner.member_id { state.logged } else { 0 };
        let committed = log_state.committed.map_or(0, |committed| committed.index);
        let end = last.map_or(0, |last| last.index);
        let missing = (had_log && is_blank)
            .then(|| Fatal::Lost(Corruption::Log, missing_log_explanation(disk)));
        let is_mismatch = |applied: LogId| {
            let found = log_state.index.log_id(applied.index).or(purged);
            found.is_some_and(|found| found.index == applied.index && found != applied)
        };
        let found_owner = log_state.owner;
        if (found_owner != owner && Some(found_owner) != former_owner)
            || applied.is_some_and(is_mismatch)
        {
            return Err(foreign_log_error(disk));
        }
        let known = logged.max(committed);
        let loss = match missing.or((known > end).then(|| log_incomplete_error(disk, end, known))) {
            Some(loss) if !alone => return Err(loss),
            loss => loss,
        };
        // A vote is stored before the entries of its term, so no entry may have a higher term. With
        // `alone` the member votes again, so this bound does not apply.
        let voted = log_state.vote.filter(|_| !alone).map_or(u64::MAX, |it| it.leader_id.term);
        if let Some(entry) = log_state.index.term_out_of_order(voted) {
            return Err(term_order_error(disk, entry));
        }
        if log_state.lacks_entries() {
            log_state.committed = last;
            log_state.is_committed_dirty = true;
        }
        if let Some(purged) = purged.filter(|purged| Some(*purged) > applied) {
            return Err(database_incomplete_error(disk, applied, purged));
        }
        drop(log_state);
        let end_file = EndFile::new(log.shared.host.disk.clone(), found_owner);
        let loss = loss.or(end_file.check(log.shared.writer.lock().end()).err());
        Ok(CheckedLog { log, loss })
    }

    /// Whether `backend` has applied entries that this log lacks.
    pub(crate) fn ends_before(&self, backend: &Backend) -> Result<bool, Fatal> {
        Ok(self.last_log_id() < snapshot::load_applied(backend)?.0)
    }

    /// Records that this member has acknowledged `entry`, which is missing from the log, and
    /// returns the fatal error. The next start then fails, too.
    pub async fn record_missing_entry(&self, entry: pb::LogId) -> Fatal {
        let end = {
            let mut state = self.shared.state.lock();
            state.committed = Some(entry.into());
            state.is_committed_dirty = true;
            state.index.last().map_or(0, |last| last.index)
        };
        // The member stops even if this fails.
        let _: io::Result<()> = self.flush().await;
        log_incomplete_error(&*self.shared.host.disk, end, entry.index)
    }
}

pub(super) fn missing_log_explanation(disk: &dyn Disk) -> Diagnosis {
    let cause = format!(
        "there is no log in {}, and the database in {} was written from one",
        log_dir(disk),
        database_dir(disk)
    );
    let advice =
        format!("Is a disk not mounted? Check --wal-dir, or put the log back. {FALLBACK_ADVICE}");
    Diagnosis::new(cause, advice)
}

fn log_incomplete_error(disk: &dyn Disk, end: u64, known: u64) -> Fatal {
    let cause = format!(
        "the log in {} ends at entry {end}, and this member has acknowledged entry {known}",
        log_dir(disk)
    );
    let advice = format!(
        "Was the raft log corrupted, truncated, or lost? Put its newest copy back. \
         {FALLBACK_ADVICE}"
    );
    Fatal::Lost(Corruption::Log, Diagnosis::new(cause, advice))
}

fn term_order_error(disk: &dyn Disk, entry: u64) -> Fatal {
    let cause = format!("entry {entry} of the log in {} has an impossible term", log_dir(disk));
    let advice = format!("Put its newest intact copy back. {FALLBACK_ADVICE}");
    Fatal::Lost(Corruption::Log, Diagnosis::new(cause, advice))
}

pub(super) fn foreign_log_error(disk: &dyn Disk) -> Fatal {
    Fatal::Incomplete(format!(
        "the log in {} and the database in {} are not of the same member: check --wal-dir and \
         --data-dir",
        log_dir(disk),
        database_dir(disk)
    ))
}

fn database_incomplete_error(disk: &dyn Disk, applied: Option<LogId>, purged: LogId) -> Fatal {
    let found = match applied {
        Some(applied) => format!("ends at entry {}", applied.index),
        None => "is missing".to_owned(),
    };
    let cause = format!(
        "the database in {} {found}, and the log in {} begins after entry {}",
        database_dir(disk),
        log_dir(disk),
        purged.index
    );
    let advice = "Put the newest copy of the database back. If it is lost, remove the member from \
                  the cluster, move its data aside and add it again";
    Fatal::Lost(Corruption::Database, Diagnosis::new(cause, advice))
}

fn log_dir(disk: &dyn Disk) -> String {
    disk.directory_of("wal-")
}

fn database_dir(disk: &dyn Disk) -> String {
    disk.directory_of("db-")
}
