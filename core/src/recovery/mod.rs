//! The one mechanism by which a cluster continues from an older state, as after a restore or
//! `--force-new-cluster`.
//!
//! Clients may have seen later revisions than such a state has. If those were handed out again,
//! watchers would miss changes and fencing tokens would repeat. So:
//!
//! 1. The tool or the starting member only stores a [`RecoveryMark`], and protocol 2. A member
//!    with a mark serves no keys, and passes the mark to its peers with each message.
//! 2. The leader proposes one [`RevisionRaise`], which raises the revision, compacts the history
//!    and clears the marks. Only the leader computes the [new revision](new_revision).
//!
//! The marks and the history of recoveries are in the `meta` bucket, which no hash covers, because
//! members learn of a mark at different times. No key depends on either record.

mod force;
mod new_revision;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use prost::Message;

pub use self::force::{ForceRejection, ForcedMember, PeerAnswer};
pub use self::new_revision::{MAX_REVISION, estimated_revision};
pub use crate::api::coraclepb::recovery_mark::Choice as RevisionChoice;
pub use crate::api::coraclepb::{RecoveryCause, RecoveryMark, RecoverySource, RevisionRaise};
use crate::api::coraclepb::{RecoveryHistory, RecoveryMarks};
use crate::backend::{Backend, Bucket, Contents};
use crate::cluster::protocol_record;
use crate::error::Fatal;
use crate::notify::Notify;
use crate::protocol;
use crate::sync::Mutex;

const MARKS_KEY: &[u8] = b"recovery marks";
const HISTORY_KEY: &[u8] = b"recoveries";
/// The length of the history, and the most marks that a member adopts from its peers.
const MAX_RECOVERIES: usize = 16;

/// A member's pending recovery marks, and its cluster's completed recoveries.
pub struct Recoveries {
    backend: Arc<Backend>,
    state: Mutex<RecoveryState>,
    /// Whether there is a mark. Every client request reads it.
    is_pending: AtomicBool,
    raised_revision: AtomicI64,
    /// Notified when the marks may have changed.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct RecoveryState {
    marks: Vec<RecoveryMark>,
    history: RecoveryHistory,
}

impl RecoveryState {
    fn is_completed(&self, mark: u64) -> bool {
        self.history.raises.iter().any(|raise| raise.marks.contains(&mark))
    }

    fn has_seen(&self, mark: u64) -> bool {
        self.is_completed(mark) || self.marks.iter().any(|known| known.id == mark)
    }
}

impl Recoveries {
    pub(crate) fn open(backend: Arc<Backend>) -> Result<Recoveries, Fatal> {
        let recoveries = Recoveries {
            backend,
            state: Mutex::default(),
            is_pending: AtomicBool::new(false),
            raised_revision: AtomicI64::new(0),
            changed: Notify::default(),
        };
        recoveries.reload().map(|()| recoveries)
    }

    /// Reads the records again, after a Raft snapshot has replaced the backend. The member keeps
    /// those of its own marks that the new state has not completed.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        let mut loaded = RecoveryState {
            marks: stored_marks(&*self.backend)?,
            history: read(&*self.backend, HISTORY_KEY)?,
        };
        let mut state = self.state.lock();
        state.marks.retain(|own| !loaded.has_seen(own.id));
        let has_own = !state.marks.is_empty();
        loaded.marks.append(&mut state.marks);
        *state = loaded;
        if has_own {
            self.write_marks(&state);
        }
        state.history.raises.iter().for_each(|raise| self.record_raised_revision(raise.revision));
        self.publish(&state);
        Ok(())
    }

    /// The revision of the last raise; 0 if there was none. A watch stream ends when this changes,
    /// because its client may have resumed from a revision that was lost.
    pub(crate) fn raised_revision(&self) -> i64 {
        self.raised_revision.load(Ordering::Acquire)
    }

    /// Must be called before watchers can see the raised `revision`.
    pub(crate) fn record_raised_revision(&self, revision: i64) {
        self.raised_revision.fetch_max(revision, Ordering::AcqRel);
    }

    /// Whether the state has a mark, so that the member must serve no keys.
    pub fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Acquire)
    }

    pub fn marks(&self) -> Vec<RecoveryMark> {
        if self.is_pending() { self.state.lock().marks.clone() } else { Vec::new() }
    }

    /// The last completed recovery of the cluster.
    pub fn last(&self) -> Option<RevisionRaise> {
        self.state.lock().history.raises.last().cloned()
    }

    /// Adds `mark`, or replaces the one with its ID. It is durable after the next flush.
    pub(crate) fn mark(&self, mark: RecoveryMark) {
        let mut state = self.state.lock();
        state.marks.retain(|known| known.id != mark.id);
        state.marks.push(mark);
        self.write_marks(&state);
    }

    /// The marks that the member's peers must adopt. A forced member has no peers, and its former
    /// ones must not continue its recovery.
    pub(crate) fn marks_for_peers(&self) -> Vec<RecoveryMark> {
        let mut marks = self.marks();
        marks.retain(|mark| mark.cause() != RecoveryCause::Force);
        marks
    }

    /// Adds those of a peer's `marks` that are new. `revision` is this member's current revision.
    pub(crate) fn adopt(&self, marks: &[RecoveryMark], revision: i64) {
        for mut mark in marks.iter().copied() {
            // Each member knows its own applied entries to be committed, whatever the copy lacks.
            if mark.cause() == RecoveryCause::Copy {
                mark.committed_revision = revision;
            }
            let mut state = self.state.lock();
            if !state.has_seen(mark.id) && state.marks.len() < MAX_RECOVERIES {
                state.marks.push(mark);
                self.write_marks(&state);
            } else if let Some(own) = state.marks.iter_mut().find(|own| own.id == mark.id)
                && own.highest_revision < mark.highest_revision
            {
                // The members of one restore have seen different old data.
                own.highest_revision = mark.highest_revision;
                self.write_marks(&state);
            }
        }
    }

    /// Records that `raise` was applied, and clears its marks.
    pub(crate) fn complete(&self, raise: RevisionRaise) {
        let mut state = self.state.lock();
        state.marks.retain(|mark| !raise.marks.contains(&mark.id));
        if !raise.marks.iter().all(|mark| state.is_completed(*mark)) {
            let raises = &mut state.history.raises;
            raises.push(raise);
            raises.drain(..raises.len().saturating_sub(MAX_RECOVERIES));
            let record = state.history.encode_to_vec().into();
            self.backend.put(Bucket::Meta, Bytes::from_static(HISTORY_KEY), record);
        }
        self.write_marks(&state);
    }

    fn write_marks(&self, state: &RecoveryState) {
        let (key, record) = marks_record(&state.marks);
        self.backend.put(Bucket::Meta, key, record);
        self.publish(state);
    }

    fn publish(&self, state: &RecoveryState) {
        self.is_pending.store(!state.marks.is_empty(), Ordering::Release);
        self.changed.notify();
    }
}

impl RecoveryCause {
    /// What has happened, as the end of a sentence that begins "the cluster".
    pub fn describe(self) -> &'static str {
        match self {
            RecoveryCause::Restore => "was restored",
            RecoveryCause::Force => "was forced to continue from one member",
            RecoveryCause::Copy => "continued from a copy of a data directory",
            RecoveryCause::Failover => "failed over from its primary",
        }
    }
}

impl RecoveryMark {
    /// The mark of a restore. Without a `choice`, the leader derives the revision from its clock.
    /// The import sets the ID.
    pub fn restore(choice: Option<RevisionChoice>) -> RecoveryMark {
        RecoveryMark { cause: RecoveryCause::Restore.into(), choice, ..RecoveryMark::default() }
    }

    /// The records that give a new state this mark.
    pub(crate) fn records(self) -> [(Bucket, Bytes, Bytes); 2] {
        let (key, record) = marks_record(&[self]);
        [(Bucket::Meta, key, record), protocol_record(protocol::RECOVERY)]
    }
}

/// The marks in a stored state.
pub fn stored_marks(contents: &dyn Contents) -> Result<Vec<RecoveryMark>, Fatal> {
    Ok(read::<RecoveryMarks>(contents, MARKS_KEY)?.marks)
}

fn marks_record(marks: &[RecoveryMark]) -> (Bytes, Bytes) {
    (Bytes::from_static(MARKS_KEY), RecoveryMarks { marks: marks.to_vec() }.encode_to_vec().into())
}

fn read<M: Message + Default>(contents: &dyn Contents, key: &[u8]) -> Result<M, Fatal> {
    M::decode(contents.get(Bucket::Meta, key)?.unwrap_or_default())
        .map_err(|error| Fatal::Backend(format!("a stored record of recoveries: {error}")))
}
