//! The first start on a data directory that etcd wrote: takes over etcd's state.
//!
//! The database is imported like a snapshot. The later entries of the log are translated with their
//! terms and indexes, and the vote is kept. So each member is converted independently, and Raft
//! continues as after a restart: it decides which of these entries are committed.
//!
//! 1. [`Takeover::prepare`] checks etcd's files, and imports the database into a staging directory
//!    next to them.
//! 2. The server waits until a majority of the members has completed step 1. etcd can still be
//!    restarted.
//! 3. [`Takeover::commit`] puts Coracle's files in place, and then replaces etcd's database by a
//!    placeholder. A restart before that repeats step 1, because etcd may have run meanwhile.

mod database;
mod last_applied;
mod leftovers;
mod log;
pub(super) mod members;
mod requests;
mod state;
mod trial_apply;
mod wal;

use std::fs::File;
use std::io;
use std::sync::Arc;

use coracle_core::api::coraclepb::Command;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::backend::Bucket;
use coracle_core::cluster::{MemberIdentity, Predecessor};
use coracle_core::error::Fatal;
use coracle_core::node::NodeConfig;
use coracle_core::platform::Disk;
use coracle_core::raft::storage::log::inherited::InheritedLog;
use coracle_core::snapshot::NewCluster;
use coracle_native::disk::NativeDisk;

use self::database::DatabaseMeta;
use self::last_applied::NewestRevision;
pub(super) use self::leftovers::keep_coracle_data;
use self::log::{ENTRY_CONF_CHANGE, EtcdWal};
use self::state::EtcdData;
use super::data_dir::{DataDir, rename};
use super::etcd_records::{HardState, LogEntry, Metadata};
use super::{Failure, restore};

/// Why a member cannot start in its data directory.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the data directory {}: {cause}", dir.display())]
pub struct TakeoverError {
    dir: std::path::PathBuf,
    cause: String,
}

/// Why a takeover is rejected. Each kind has its own remedy in the error message.
enum Rejection {
    Corrupt(String),
    /// The state cannot be converted until etcd has run once more.
    NeedsEtcdRun(String),
    Other(String),
}

impl Rejection {
    fn cause(&self) -> &str {
        let (Rejection::Corrupt(cause) | Rejection::NeedsEtcdRun(cause) | Rejection::Other(cause)) =
            self;
        cause
    }

    fn into_error(self, dir: &DataDir) -> TakeoverError {
        let remedy = match self {
            Rejection::Other(cause) => return TakeoverError { dir: dir.root.clone(), cause },
            Rejection::Corrupt(_) => "If etcd still starts on it, run etcd once more and stop it",
            Rejection::NeedsEtcdRun(_) => {
                "Start etcd on all members, put a key, and stop etcd again"
            }
        };
        let cause = format!(
            "it belongs to etcd and cannot be migrated as it is: {}. Nothing was changed. \
             {remedy}. If a majority already works without this member, remove it and add it \
             again with an empty directory. Its database alone, which may lack writes, can be \
             restored into another directory: `coracle utl snapshot restore {} --skip-hash-check`",
            self.cause(),
            dir.database().display()
        );
        TakeoverError { dir: dir.root.clone(), cause }
    }
}

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Rejection {
        Rejection::Other(failure.message)
    }
}

impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Rejection {
        Rejection::Other(error.to_string())
    }
}

impl From<Fatal> for Rejection {
    fn from(error: Fatal) -> Rejection {
        Rejection::Other(error.to_string())
    }
}

/// A prepared takeover. If it is dropped, the directory stays etcd's.
pub struct Takeover {
    dir: DataDir,
    /// A lock on etcd's database, which keeps etcd from starting.
    _lock: File,
    members: Vec<Member>,
    /// The log inherited from etcd, or `None` for a member that etcd's tools have just restored.
    log: Option<InheritedLog>,
}

impl Takeover {
    /// Prepares the takeover, or returns `None` if `dir` has no etcd data. `disk` is the same
    /// directory, already locked.
    pub fn prepare(
        dir: &DataDir,
        disk: Arc<dyn Disk>,
        node: &NodeConfig,
    ) -> Result<Option<Takeover>, TakeoverError> {
        Takeover::try_prepare(dir, disk, node).map_err(|rejection| rejection.into_error(dir))
    }

    fn try_prepare(
        dir: &DataDir,
        disk: Arc<dyn Disk>,
        node: &NodeConfig,
    ) -> Result<Option<Takeover>, Rejection> {
        if dir.converted_database().exists() {
            return Err(Rejection::Other(
                "`coracle utl to-etcd` was interrupted; run it again".to_owned(),
            ));
        }
        if !dir.has_etcd_database() {
            leftovers::reject_incomplete(dir)?;
            return Ok(dir.remove_staging().map(|()| None)?);
        }
        if dir.has_coracle_database()? && keep_coracle_data(dir, disk)? {
            return Ok(None);
        }
        let etcd = EtcdData::open(dir)?;
        if etcd.is_empty() {
            let files = [dir.etcd_raft_files()?, vec![dir.database()]].concat();
            return Ok(dir.quarantine(&files, "former-etcd").map(|()| None)?);
        }
        let (cluster, log) = match etcd.restored_members() {
            Some(table) => (restored_cluster(table.members.into_values().collect(), node)?, None),
            None => {
                inherit_cluster_and_log(&etcd, node).map(|(cluster, log)| (cluster, Some(log)))?
            }
        };
        tracing::info!(path = %dir.database().display(), "taking over the state of etcd");
        // Any Coracle files are left over from a start that failed or was interrupted.
        dir.quarantine_coracle_files()?;
        dir.remove_staging()?;
        let mut takeover = Takeover {
            dir: dir.clone(),
            _lock: etcd.lock,
            members: cluster.members().to_vec(),
            log,
        };
        let staged = Arc::new(NativeDisk::open(&dir.staging_dir(), true)?);
        let mut newest = NewestRevision::default();
        let imported =
            restore::import(&etcd.database.file, staged.clone(), &cluster, &mut |bucket, entry| {
                if bucket == Bucket::Key.name() {
                    newest.add_record(&entry.key, &entry.value);
                }
                Ok(())
            });
        imported.map_err(|failure| {
            Rejection::Corrupt(format!("its database cannot be copied ({})", failure.message))
        })?;
        if let Some(log) = &mut takeover.log {
            let kept = (log.base.index - etcd.database.meta.applied_index) as usize;
            let reapplied =
                last_applied::command_to_reapply(&etcd.log, &etcd.database.meta, &newest, node);
            trial_apply::run(staged, &etcd.database.meta, reapplied, &mut log.entries, kept)?;
            log.entries.drain(..kept);
            prepend_applied(log, &etcd.log, &etcd.database.meta, node);
        }
        Ok(Some(takeover))
    }

    /// This member's identity and the members of its existing cluster; `None` if it bootstraps a
    /// new cluster.
    pub fn cluster(&self) -> Option<(MemberIdentity, &[Member])> {
        let InheritedLog { member_id, base, .. } = self.log.as_ref()?;
        Some((MemberIdentity { member_id: *member_id, cluster_id: base.cluster_id }, &self.members))
    }

    /// Commits the takeover, which makes the directory Coracle's. Only `to-etcd` can reverse it.
    pub fn commit(mut self, disk: Arc<dyn Disk>, node: &NodeConfig) -> Result<(), TakeoverError> {
        self.try_commit(disk, node).map_err(|rejection| rejection.into_error(&self.dir))
    }

    fn try_commit(&mut self, disk: Arc<dyn Disk>, node: &NodeConfig) -> Result<(), Rejection> {
        if let Some(log) = self.log.take() {
            log.write(disk, node.wal.clone())?;
        }
        for path in DataDir::new(&self.dir.staging_dir(), None).coracle_files()? {
            rename(&path, &self.dir.snap.join(path.file_name().unwrap_or_default()))?;
        }
        self.dir.lock_out_etcd()?;
        tracing::info!(path = %self.dir.database().display(),
            "took over the state of etcd; `coracle utl to-etcd` gives the directory back to \
             etcd");
        Ok(self.dir.remove_staging()?)
    }
}

impl Drop for Takeover {
    fn drop(&mut self) {
        // After a failed commit, the staging directory must stay: it marks Coracle's files as not
        // current.
        if self.dir.coracle_files().is_ok_and(|files| files.is_empty()) {
            // If this fails, the next start removes it.
            _ = self.dir.remove_staging();
        }
    }
}

/// Derives from etcd's data the cluster that this member stays in, and the log entries that etcd's
/// database has not applied.
fn inherit_cluster_and_log(
    etcd: &EtcdData,
    node: &NodeConfig,
) -> Result<(NewCluster, InheritedLog), Rejection> {
    let Some(Metadata { member_id, cluster_id }) = etcd.log.owner else {
        return Err(Rejection::Corrupt("its log is missing; check --wal-dir".to_owned()));
    };
    let ((applied_term, tail), applied) = (etcd.tail()?, etcd.database.meta.applied_index);
    let HardState { term: voted_term, vote, commit } = etcd.log.state;
    let commit = commit.max(applied);
    let changes = || tail.iter().filter(|entry| entry.kind == ENTRY_CONF_CHANGE);
    // In etcd, a membership change takes effect when it is committed; in Coracle, as soon as it is
    // in the log.
    if changes().any(|entry| entry.index > commit) && !node.force_new_cluster {
        return Err(Rejection::NeedsEtcdRun("a membership change is pending".to_owned()));
    }
    let table = etcd.members(commit, node)?;
    if table.removed.contains(&member_id) {
        return Err(Rejection::Other(
            "it belongs to etcd and cannot be migrated: the member was removed from its cluster. \
             Add it again with an empty directory"
                .to_owned(),
        ));
    }
    if !table.members.contains_key(&member_id) {
        return Err(Rejection::NeedsEtcdRun(
            "the member has joined but has not caught up".to_owned(),
        ));
    }
    // Membership changes cannot be translated, so advance the database past the last one.
    let (index, index_term) = changes()
        .rfind(|entry| entry.index <= commit)
        .map_or((applied, applied_term), |entry| (entry.index, entry.term));
    // etcd writes entries to its WAL before the hard state with their term.
    let term = voted_term.max(tail.last().map_or(applied_term, |last| last.term));
    let (base, vote) = (
        Predecessor { cluster_id, term, index, index_term },
        if term == voted_term { vote } else { 0 },
    );
    let mut cluster = NewCluster::from_members(table.members.into_values().collect(), member_id);
    (cluster.removed, cluster.predecessor) = (Vec::from_iter(table.removed), Some(base));
    let entries = translate_entries(tail, etcd.database.meta.is_etcd_3_4(), node)?;
    Ok((cluster, InheritedLog { member_id, base, vote, commit, entries }))
}

/// Prepends already applied entries to `log`, so that a member that was stopped slightly earlier
/// needs no Raft snapshot. These entries cannot be trial-applied, so none may depend on a
/// permission or an alarm.
fn prepend_applied(
    log: &mut InheritedLog,
    etcd_wal: &EtcdWal,
    meta: &DatabaseMeta,
    node: &NodeConfig,
) {
    let (base, mut earlier) = (&mut log.base, Vec::new());
    let pairs = etcd_wal.entries[etcd_wal.stripped_count..].array_windows().rev();
    for [before, entry] in pairs.skip_while(|[_, entry]| entry.index > meta.applied_index) {
        if entry.kind == ENTRY_CONF_CHANGE
            || (entry.index, entry.term) != (base.index, base.index_term)
        {
            break;
        }
        let Ok(command) = requests::translate(&entry.data, node) else { break };
        if trial_apply::needs_trial(&command, meta) {
            break;
        }
        earlier.push((entry.term, command));
        (base.index, base.index_term) = (before.index, before.term);
    }
    log.entries.splice(..0, earlier.into_iter().rev());
}

fn translate_entries(
    tail: &[LogEntry],
    is_of_3_4: bool,
    node: &NodeConfig,
) -> Result<Vec<(u64, Option<Command>)>, Rejection> {
    let each = tail.iter().map(|LogEntry { kind, term, index, data }| {
        match if *kind == ENTRY_CONF_CHANGE { Ok(None) } else { requests::translate(data, node) } {
            Err(requests::UnknownRequest) => {
                Err(format!("entry {index} is only in its log, and has an unknown request"))
            }
            // With an alarm change in the tail, the outcome of the writes before it is unknown.
            Ok(Some(Command { request: Some(Request::Alarm(_)), .. })) if is_of_3_4 => {
                Err("etcd 3.4 does not record whether it has applied its last alarm change, so \
                     disarm any alarm"
                    .to_owned())
            }
            Ok(command) => Ok((*term, command)),
        }
    });
    each.collect::<Result<_, _>>().map_err(Rejection::NeedsEtcdRun)
}

/// The cluster of `members`, which were restored from one snapshot.
fn restored_cluster(members: Vec<Member>, node: &NodeConfig) -> Result<NewCluster, Failure> {
    let own = match &members[..] {
        [] => return Err(Failure::error("it does not contain any members")),
        [only] => only.id,
        several => {
            let named = several.iter().find(|member| member.name == node.name);
            let missing =
                || Failure::error(format!("none of its members is named {:?}", node.name));
            named.ok_or_else(missing)?.id
        }
    };
    let mut cluster = NewCluster::from_members(members, own);
    cluster.id_from_data = true;
    Ok(cluster)
}
