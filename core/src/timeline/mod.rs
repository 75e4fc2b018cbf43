//! A member's timeline: the timestamps of revisions, and the progress of its backup.
//!
//! Both come from optional command fields, and are stored in the `meta` bucket, which no hash
//! covers. No command's outcome depends on them, so they need no protocol upgrade. Data written
//! before 0.3.0 has no timestamps, and a member returns an error when asked for them.

mod rejections;
#[cfg(test)]
mod tests;
mod times;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

pub(crate) use self::rejections::may_hold_secret;
use self::times::RevisionTimes;
pub(crate) use self::times::{TIMES_PREFIX, time_records};
use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{BackupMark, Command, Position};
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::backend::applied::load_state;
use crate::backend::{Backend, Bucket};
use crate::error::{ApplyResult, Fatal};
use crate::mvcc::Store;
use crate::sync::Mutex;

/// The key of the [`BackupMark`]. Snapshots in etcd's format leave it out, so a restored cluster
/// starts a new backup generation.
const BACKUP_MARK_KEY: &[u8] = b"backup";

/// Whether `command` is included in backups. Tokens and the peer key are excluded, because they
/// give access to the running cluster, and a restored one does not need them.
pub fn is_backed_up(command: &Command) -> bool {
    match &command.request {
        Some(Request::Auth(auth)) => !matches!(
            auth.request,
            Some(
                AuthRequest::Authenticate(_)
                    | AuthRequest::TokenRevoke(_)
                    | AuthRequest::PeerKeyUpdate(_)
            )
        ),
        Some(Request::Alarm(alarm)) => alarm.action() != AlarmAction::Get,
        request => request.is_some() && command.backup_mark.is_empty(),
    }
}

pub struct Timeline {
    backend: Arc<Backend>,
    store: Arc<Store>,
    state: Mutex<TimelineState>,
}

struct TimelineState {
    times: RevisionTimes,
    position: Option<Position>,
    mark: Option<BackupMark>,
}

impl TimelineState {
    fn load(backend: &Backend, store: &Store) -> Result<TimelineState, Fatal> {
        let mark = backend.get(Bucket::Meta, BACKUP_MARK_KEY)?;
        Ok(TimelineState {
            times: RevisionTimes::load(backend, store.current_revision())?,
            position: load_state(backend)?.position,
            mark: mark.and_then(|mark| BackupMark::decode(mark).ok()),
        })
    }

    /// Records `revision` for a command with this `timestamp`. Returns the highest time so far.
    fn record_time(&mut self, backend: &Backend, revision: i64, timestamp: u64) -> u64 {
        let former = self.position.map_or(0, |it| it.unix_millis).max(self.times.latest_time());
        let unix_millis = former.max(timestamp);
        self.times.advance(backend, revision, (timestamp != 0).then_some(unix_millis));
        unix_millis
    }
}

impl Timeline {
    pub(crate) fn open(backend: Arc<Backend>, store: Arc<Store>) -> Result<Timeline, Fatal> {
        let state = Mutex::new(TimelineState::load(&backend, &store)?);
        Ok(Timeline { backend, store, state })
    }

    /// Reloads the timeline after a Raft snapshot has replaced the backend.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        TimelineState::load(&self.backend, &self.store).map(|state| *self.state.lock() = state)
    }

    /// Records that `command`, the entry at `index`, was applied or rejected.
    pub(crate) fn advance(&self, index: u64, command: &Command) {
        let (mut state, revision) = (self.state.lock(), self.store.current_revision());
        let unix_millis = state.record_time(&self.backend, revision, command.unix_millis);
        state.position = Some(Position { index, command: command.id, revision, unix_millis });
    }

    /// Records the current revision's time, within a command that creates several revisions.
    pub(crate) fn record_revision(&self, unix_millis: u64) {
        self.state.lock().record_time(&self.backend, self.store.current_revision(), unix_millis);
    }

    /// Deletes all timestamps, after the store was cleared.
    pub(crate) fn clear(&self) -> Result<(), Fatal> {
        for (key, _) in time_records(&*self.backend)? {
            self.backend.delete(Bucket::Meta, key);
        }
        let times = RevisionTimes::load(&self.backend, self.store.current_revision())?;
        self.state.lock().times = times;
        Ok(())
    }

    /// Records that the entry at `index`, which [`may_hold_secret`], was rejected. Call this before
    /// [`Timeline::advance`], which lets the backup read the entry.
    pub(crate) fn record_rejection(&self, index: u64) -> Result<(), Fatal> {
        // A generation begins with a snapshot after its mark, so it has no earlier entries.
        self.backup_mark().map_or(Ok(()), |_| rejections::record(&self.backend, index))
    }

    /// Replaces each rejected command with a no-op. `commands` are the applied entries from
    /// `first_index` on. The result ends before an entry whose outcome is no longer known.
    pub(crate) fn redact_rejected(
        &self,
        first_index: u64,
        commands: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, Fatal> {
        rejections::redact(&self.backend, first_index, commands)
    }

    pub(crate) fn apply_backup_mark(&self, encoded: &Bytes) {
        let Ok(mark) = BackupMark::decode(&encoded[..]) else { return };
        let mut state = self.state.lock();
        if mark.sequence > state.mark.map_or(0, |former| former.sequence) {
            state.mark = Some(mark);
            self.backend.put(Bucket::Meta, Bytes::from_static(BACKUP_MARK_KEY), encoded.clone());
        }
    }

    /// Writes the new timestamps to the backend, at the end of a batch of entries. Returns the
    /// position to store with them; a cluster without timestamps and backups stores none.
    pub(crate) fn write(&self) -> Option<Position> {
        let mut state = self.state.lock();
        state.times.write(&self.backend);
        state.times.compact(&self.backend, self.store.compact_revision());
        state.position.filter(|position| position.unix_millis != 0 || state.mark.is_some())
    }

    /// The last applied command that [`is_backed_up`].
    pub fn position(&self) -> Option<Position> {
        self.state.lock().position
    }

    pub fn backup_mark(&self) -> Option<BackupMark> {
        self.state.lock().mark
    }

    /// When `revision` was created, in Unix milliseconds.
    pub fn time_of(&self, revision: i64) -> ApplyResult<u64> {
        self.state.lock().times.time_of(&self.backend, revision, self.store.compact_revision())
    }

    /// The last revision that was created at or before `unix_millis`.
    pub fn revision_at(&self, unix_millis: u64) -> ApplyResult<i64> {
        let compacted = self.store.compact_revision();
        self.state.lock().times.revision_at(&self.backend, unix_millis, compacted)
    }
}

impl BackupMark {
    /// The cluster's latest backup generation, even if it has ended; 0 if it is unknown.
    pub fn last_generation(self) -> u64 {
        if self.is_ended { self.ended_generation } else { self.generation }
    }

    /// Returns the backup mark that ends this mark's generation. The new mark names a `random`
    /// generation, so that a claim that was based on an earlier mark fails.
    pub fn end_generation(self, random: u64) -> BackupMark {
        BackupMark {
            sequence: self.sequence + 1,
            generation: random,
            is_ended: true,
            keys: self.keys,
            ended_generation: self.last_generation(),
            ..BackupMark::default()
        }
    }
}
