//! Reads Raft's state from the files of a stopped member, for a migration to etcd and for the
//! operator.
//!
//! Committed entries are applied to the backend. Later entries must remain in the log, because the
//! other members may either have committed them or overwrite them.
//!
//! An entry's outcome depends only on the entries before it, so it can be computed before the
//! commit. The uncommitted entries are therefore applied in memory, to find those that fail: etcd
//! validates differently, and must not apply on one member a command that another member has
//! rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::EntryPayload;

use super::log::{CheckedLog, LogHost, LogOptions, LogOwner, LogStore};
use super::snapshot::{load_applied, load_first_term, store_applied};
use crate::api::coraclepb::Command;
use crate::api::etcdserverpb::Member;
use crate::apply::{ReplicatedState, decode};
use crate::backend::{Backend, BackendView};
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::limits::COMPACTION_BATCH;
use crate::platform::{Clock, Disk, Worker};
use crate::quota::Quota;
use crate::raft::types::{Entry, StoredMembership};
use crate::trace::Trace;
use crate::watch::WatchOptions;

/// Bytes of entries that are applied between two flushes.
const BATCH_BYTES: usize = 16 << 20;

/// The state that Raft requires a member to persist.
pub struct RaftState {
    pub term: u64,
    /// The member voted for in this term; 0 for none.
    pub vote: u64,
    /// The committed state.
    pub view: BackendView,
    /// The term and index of the last entry that the committed state contains.
    pub applied_term: u64,
    pub applied_index: u64,
    /// Raft's voters at the last applied entry.
    pub voters: BTreeSet<u64>,
    pub members: Vec<Member>,
    pub removed: Vec<u64>,
    /// The entries after the last applied one, each with its term.
    pub uncommitted: Vec<(u64, UncommittedEntry)>,
}

/// The content of an entry that is not known to be committed.
pub enum UncommittedEntry {
    /// The entry changes nothing.
    Blank,
    /// A command that succeeds if it is committed.
    Command(Box<Command>),
    Membership,
}

/// A stopped member after the committed entries of its log were applied.
pub struct ReplayedMember {
    /// The committed state.
    pub state: ReplicatedState,
    /// Raft's state, with `uncommitted` left empty.
    pub raft: RaftState,
    /// The last entry that the database contained before the replay.
    pub stored_index: u64,
    /// Whether the log has lost synced records at its end.
    pub has_lost_records: bool,
    uncommitted: Vec<Entry>,
}

impl ReplayedMember {
    pub fn last_index(&self) -> u64 {
        self.uncommitted.last().map_or(self.raft.applied_index, |entry| entry.log_id.index)
    }

    pub fn last_term(&self) -> u64 {
        self.uncommitted.last().map_or(self.raft.applied_term, |entry| entry.log_id.leader_id.term)
    }

    /// The number of entries that are not known to be committed.
    pub fn uncommitted_count(&self) -> usize {
        self.uncommitted.len()
    }

    /// Applies the remaining commands to [`ReplayedMember::state`], for a restore. They may have
    /// been acknowledged, and no other member may have them any more.
    pub fn apply_uncommitted(&mut self) -> Result<(), Fatal> {
        for entry in std::mem::take(&mut self.uncommitted) {
            trial_apply(&self.state, entry)?;
        }
        self.state.timeline.write();
        self.state.backend.flush()
    }
}

struct InlineWorker;

impl Worker for InlineWorker {
    fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Like [`replay`], but also determines the outcomes of the uncommitted entries.
pub fn recover(
    disk: Arc<dyn Disk>,
    backend: Backend,
    own: MemberIdentity,
) -> Result<RaftState, Fatal> {
    let ReplayedMember { state, mut raft, uncommitted, has_lost_records, .. } =
        replay(disk, backend, own)?;
    if has_lost_records {
        let text = "the log has lost synced records, so etcd would reuse their revisions; run \
                    `coracle restore` on this directory, and start the member once";
        return Err(Fatal::Incomplete(text.to_owned()));
    }
    // Until the compaction is finished, etcd would start at the revision before a raise.
    if state.recoveries.last().is_some_and(|it| it.revision == state.store.current_revision()) {
        while state.store.compact_step(COMPACTION_BATCH)? {}
        state.backend.flush()?;
        raft.view = state.backend.view()?;
    }
    // This backend batch is never ended, so none of the trial writes becomes durable.
    let _trial = state.backend.batch();
    for entry in uncommitted {
        raft.uncommitted.push((entry.log_id.leader_id.term, trial_apply(&state, entry)?));
    }
    Ok(raft)
}

/// A host for the log on `disk` that needs no running node: it works on the calling thread.
fn inline_log_host(disk: Arc<dyn Disk>) -> LogHost {
    LogHost {
        reader: None,
        disk,
        worker: Arc::new(InlineWorker),
        clock: Clock::stopped(),
        // No handler is needed, because the failing call also returns the error.
        on_fatal: Arc::new(|_| ()),
        trace: Trace::default(),
    }
}

/// Applies the committed entries of the log on `disk` to `backend`, as at startup.
pub fn replay(
    disk: Arc<dyn Disk>,
    backend: Backend,
    own: MemberIdentity,
) -> Result<ReplayedMember, Fatal> {
    replay_log(disk, backend, own, false)
}

/// Like [`replay`], but reads what remains of a log that has lost its end. Only a restore may
/// continue from the result, because it raises the revision.
pub fn replay_remains(
    disk: Arc<dyn Disk>,
    backend: Backend,
    own: MemberIdentity,
) -> Result<ReplayedMember, Fatal> {
    replay_log(disk, backend, own, true)
}

fn replay_log(
    disk: Arc<dyn Disk>,
    backend: Backend,
    own: MemberIdentity,
    tolerates_loss: bool,
) -> Result<ReplayedMember, Fatal> {
    let backend = &Arc::new(backend);
    let members = Arc::new(Members::open(backend.clone())?);
    let host = inline_log_host(disk);
    let owner = LogOwner { cluster_id: own.cluster_id, member_id: own.member_id };
    let options = LogOptions { owner, ..LogOptions::default() };
    let CheckedLog { log, loss } =
        LogStore::open_for_backend(backend, host, options, tolerates_loss)?;
    // No peer of an only member has a better copy, so the rest of its log is worth reading.
    let has_lost_records = report_loss(loss, tolerates_loss || members.list().len() == 1)?;
    let (vote, committed) = log.hard_state();
    let state = ReplicatedState::open(
        backend.clone(),
        members.clone(),
        Quota::new(-1),
        WatchOptions::default(),
    )?;
    let (mut applied, mut membership) = load_applied(backend)?;
    let stored_index = applied.map_or(0, |id| id.index);
    let mut uncommitted = Vec::new();
    loop {
        let next = applied.map_or(0, |id| id.index + 1) + uncommitted.len() as u64;
        let entries = log.reader().read(next.., BATCH_BYTES);
        let entries = entries.map_err(|source| Fatal::Io {
            action: "read",
            file: "the log".into(),
            source,
        })?;
        if entries.is_empty() {
            break;
        }
        let batch = backend.batch();
        for entry in entries {
            let is_committed =
                Some(entry.log_id) <= committed || is_only_voter(own, &entry, &membership);
            if !is_committed || !uncommitted.is_empty() {
                uncommitted.push(entry);
                continue;
            }
            applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(new) => membership = StoredMembership::new(applied, new),
                EntryPayload::Normal(command) => {
                    _ = state.apply_checked(
                        entry.log_id.index,
                        state.check_permissions(decode(command.0), false),
                    )?
                }
            }
        }
        let position = state.timeline.write();
        store_applied(backend, applied, &membership, &log.durable_end(), position, None);
        batch.end();
        backend.flush()?;
    }
    let raft = RaftState {
        term: load_first_term(backend)?.max(vote.map_or(0, |vote| vote.leader_id.term)),
        vote: vote.map_or(0, |vote| vote.leader_id.voted_for),
        view: backend.view()?,
        applied_term: applied.map_or(0, |id| id.leader_id.term),
        applied_index: applied.map_or(0, |id| id.index),
        voters: membership.membership().voter_ids().collect(),
        members: members.list(),
        removed: members.removed_ids(),
        uncommitted: Vec::new(),
    };
    Ok(ReplayedMember { state, raft, stored_index, has_lost_records, uncommitted })
}

/// Returns whether there is a `loss`, or fails with it unless it `is_tolerated`.
fn report_loss(loss: Option<Fatal>, is_tolerated: bool) -> Result<bool, Fatal> {
    match loss {
        Some(_) if is_tolerated => {
            crate::log!(error, "the log has lost synced records at its end; writes may be missing");
            Ok(true)
        }
        Some(loss) => Err(loss),
        None => Ok(false),
    }
}

/// Whether this member is the only voter at `entry`, so that no leader can replace the entry.
fn is_only_voter(own: MemberIdentity, entry: &Entry, before: &StoredMembership) -> bool {
    let membership = match &entry.payload {
        EntryPayload::Membership(new) => new,
        _ => before.membership(),
    };
    membership.voter_ids().eq([own.member_id])
}

fn trial_apply(state: &ReplicatedState, entry: Entry) -> Result<UncommittedEntry, Fatal> {
    Ok(match entry.payload {
        EntryPayload::Blank => UncommittedEntry::Blank,
        EntryPayload::Membership(_) => UncommittedEntry::Membership,
        EntryPayload::Normal(command) => {
            let permitted = state.check_permissions(decode(command.0.clone()), false);
            let (_, _, outcome) = state.apply_checked(entry.log_id.index, permitted)?;
            let command = outcome.and_then(|_| decode(command.0));
            command.map_or(UncommittedEntry::Blank, |command| {
                UncommittedEntry::Command(Box::new(command))
            })
        }
    })
}
