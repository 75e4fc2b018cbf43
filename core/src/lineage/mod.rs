//! A member's lineage: which entries produced its state, and what they changed.
//!
//! Raft assumes that disks never lose data. After wipes and rollbacks, members can have applied
//! different entries, even with equal terms and indexes. The *lineage* lets two members detect this
//! divergence:
//!
//! | part | content | detects |
//! |---|---|---|
//! | origin | the random ID of the cluster's first command | separately bootstrapped clusters |
//! | terms | where each term begins, and its first command's ID | divergent logs, even if purged |
//! | digest | a running checksum of all changes | different results of the same entries |
//! | stored hash | a checksum of all data at a *hash checkpoint* | divergence before the digest |
//!
//! The lineage is stored in the `meta` bucket, together with the state, so Raft snapshots and
//! repairs carry it along. Snapshots in etcd's format omit it, so a restored cluster gets a new
//! origin.
//!
//! Data written before 0.4.0 has no record of its applied entries, and no [`LineageEnd`]. The terms
//! then restart at the last applied entry, and the digest is unknown. A *hash checkpoint* is a
//! command at which all members restart the digest. They also hash their stored data there, so that
//! the restart hides no divergence. `node/divergence` proposes hash checkpoints, and handles
//! divergence.

pub(crate) mod compare;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::{Digest, LineageEnd, TermStart};
use crate::backend::applied::load_state;
use crate::backend::write_checksum::{hash_non_key_buckets, mix};
use crate::backend::{Backend, Bucket};
use crate::error::Fatal;
use crate::limits::{LINEAGE_DIGESTS, LINEAGE_TERMS};
use crate::mvcc::Store;
use crate::notify::Notify;
use crate::sync::Mutex;

/// The key of the [`pb::Lineage`] in [`Bucket::Meta`].
const LINEAGE_KEY: &[u8] = b"lineage";

/// The lineage of a member's state. The state machine advances it.
pub struct Lineage {
    backend: Arc<Backend>,
    store: Arc<Store>,
    state: Mutex<LineageState>,
    /// Notified when a hash checkpoint is applied.
    pub(crate) checkpoint_applied: Notify,
}

/// The fields of a command that the lineage uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppliedCommand {
    pub id: u64,
    pub unix_millis: u64,
    pub checkpoint: Option<pb::ComparisonMark>,
    pub offers_origin: bool,
}

impl AppliedCommand {
    /// Returns `None` for the empty command that represents one of Raft's own entries.
    pub(crate) fn from_command(command: &pb::Command) -> Option<AppliedCommand> {
        let pb::Command { id, unix_millis, comparison_mark: checkpoint, offers_origin, .. } =
            *command;
        command.request.is_some().then_some(AppliedCommand {
            id,
            unix_millis,
            checkpoint,
            offers_origin,
        })
    }
}

/// A hash checkpoint whose keys are not hashed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashCheckpoint {
    pub index: u64,
    pub revision: i64,
    /// The hash of everything except the keys; see [`pb::StoredHash::others`].
    pub non_key_hash: u64,
}

/// The in-memory lineage as of one applied entry.
#[derive(Clone, Default)]
pub(crate) struct LineageState {
    pub record: pb::Lineage,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The entry after which the digest begins; `None` if the digest is unknown.
    pub digest_start: Option<u64>,
    /// The digest after each of the most recent entries, up to `applied`.
    digests: VecDeque<u64>,
    pub pending_checkpoint: Option<HashCheckpoint>,
    /// The hash at the last hash checkpoint, once this process has computed it.
    pub stored_hash: Option<pb::StoredHash>,
    compact_revision: i64,
    is_record_dirty: bool,
}

impl LineageState {
    pub(crate) fn load(backend: &Backend) -> Result<LineageState, Fatal> {
        let record =
            pb::Lineage::decode(backend.get(Bucket::Meta, LINEAGE_KEY)?.unwrap_or_default())
                .map_err(|error| Fatal::Backend(format!("the stored lineage: {error}")))?;
        let state = load_state(backend)?;
        let Some(last) = state.last_applied else { return Ok(LineageState::empty()) };
        let Some(LineageEnd { digest }) = state.lineage else {
            let mut partial = LineageState::from_last_entry(last);
            partial.record.origin = record.origin;
            return Ok(LineageState { is_record_dirty: true, ..partial });
        };
        Ok(LineageState {
            record,
            applied: last.index,
            digest_start: digest.map(|digest| digest.start),
            digests: digest.iter().map(|digest| digest.value).collect(),
            ..LineageState::default()
        })
    }

    /// The lineage before the first entry.
    pub(crate) fn empty() -> LineageState {
        LineageState { digest_start: Some(0), ..LineageState::default() }
    }

    /// A lineage of which only the last entry is known.
    pub(crate) fn from_last_entry(last: pb::LogId) -> LineageState {
        let pb::LogId { term, index, .. } = last;
        let terms = vec![TermStart { term, index, is_partial: true, ..TermStart::default() }];
        LineageState::from_record(pb::Lineage { terms, ..pb::Lineage::default() })
    }

    /// Builds a lineage that ends at the last entry mentioned in `record`.
    pub(crate) fn from_record(record: pb::Lineage) -> LineageState {
        let applied = record.terms.last().map_or(0, |last| last.index.max(last.command_index));
        LineageState { record, applied, ..LineageState::default() }
    }

    /// Builds a lineage from the origin and the terms in a peer's lineage summary.
    pub(crate) fn from_summary(summary: &pb::LineageSummary) -> LineageState {
        let record =
            pb::Lineage { origin: summary.origin, terms: summary.terms.clone(), ..<_>::default() };
        LineageState { record, applied: summary.applied, ..LineageState::default() }
    }

    /// The last applied entry.
    pub(crate) fn last_log_id(&self) -> pb::LogId {
        let term = self.record.terms.last().map_or(0, |last| last.term);
        pb::LogId { term, index: self.applied, node_id: 0 }
    }

    /// The term of the applied entry `index`, if it is known.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        compare::term_at(&self.record.terms, index).filter(|_| index <= self.applied)
    }

    /// The digest at the entry `index`, if that is one of the last applied ones.
    pub(crate) fn digest_at(&self, index: u64) -> Option<Digest> {
        let back = usize::try_from(self.applied.checked_sub(index)?).ok()?;
        let value = *self.digests.iter().nth_back(back)?;
        Some(Digest { start: self.digest_start?, index, value })
    }

    /// Summarizes this lineage for a peer that has applied the entries up to `peer_applied`.
    pub(crate) fn summary_for(&self, peer_applied: u64) -> pb::LineageSummary {
        let terms = &self.record.terms;
        let first = terms.partition_point(|start| start.index <= peer_applied).saturating_sub(1);
        pb::LineageSummary {
            origin: self.record.origin,
            applied: self.applied,
            terms: terms[first..].to_vec(),
            omits_earlier_terms: first > 0,
            digest: self.digest_at(self.applied),
            earlier_digest: self.digest_at(peer_applied).filter(|_| peer_applied < self.applied),
            stored: self.stored_hash,
            ..pb::LineageSummary::default()
        }
    }

    /// Adds the entry after `applied`. `changes` is the checksum of the entry's writes.
    fn advance(&mut self, entry: pb::LogId, command: Option<AppliedCommand>, changes: u64) {
        assert!(self.applied == 0 || entry.index == self.applied + 1, "entries have no gaps");
        let origin = self.record.origin;
        self.applied = entry.index;
        self.record_term(entry, command);
        if let Some(AppliedCommand { checkpoint: Some(checkpoint), .. }) = command {
            if self.record.origin == 0 {
                self.record.origin = checkpoint.origin;
            }
            self.record.marked_unix_millis = checkpoint.unix_millis;
            self.is_record_dirty = true;
            self.digest_start = Some(entry.index);
            self.digests.clear();
        }
        if self.digest_start.is_some() {
            let former = self.digests.back().copied().unwrap_or_default();
            let words = [entry.term, command.map_or(0, |command| command.id), changes];
            if self.digests.len() == LINEAGE_DIGESTS {
                self.digests.pop_front();
            }
            self.digests.push_back(words.into_iter().fold(former, mix));
        }
        assert!(origin == 0 || self.record.origin == origin, "a known origin stays");
        assert_eq!(self.last_log_id().term, entry.term);
        assert_eq!(self.digest_at(entry.index).is_some(), self.digest_start.is_some());
        assert!(self.digests.len() <= LINEAGE_DIGESTS);
    }

    fn record_term(&mut self, entry: pb::LogId, command: Option<AppliedCommand>) {
        let pb::Lineage { origin, terms, marked_unix_millis } = &mut self.record;
        if terms.last().is_none_or(|last| last.term != entry.term) {
            terms.push(TermStart { term: entry.term, index: entry.index, ..TermStart::default() });
            terms.drain(..terms.len().saturating_sub(LINEAGE_TERMS));
            self.is_record_dirty = true;
        }
        let lacks_command = |start: &TermStart| start.command_index == 0;
        let Some(command) = command else { return };
        if terms.last().is_none_or(|last| last.is_partial || !lacks_command(last)) {
            return;
        }
        // Term 0 contains only the initial membership, or a restored state.
        let is_first = terms[0].term == 0 && terms.iter().all(lacks_command);
        if is_first && command.offers_origin {
            *origin = if *origin == 0 { command.id } else { *origin };
            *marked_unix_millis = command.unix_millis;
        }
        if let Some(last) = terms.last_mut() {
            last.command_index = entry.index;
            last.command = command.id;
        }
        self.is_record_dirty = true;
    }
}

impl Lineage {
    pub(crate) fn open(backend: Arc<Backend>, store: Arc<Store>) -> Result<Lineage, Fatal> {
        let lineage = Lineage {
            backend,
            store,
            state: Mutex::default(),
            checkpoint_applied: Notify::default(),
        };
        lineage.reload().map(|()| lineage)
    }

    /// Reloads the lineage after a Raft snapshot has replaced the backend.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        let mut loaded = LineageState::load(&self.backend)?;
        loaded.compact_revision = self.store.compact_revision();
        self.backend.write_checksum.take();
        let mut state = self.state.lock();
        // Keep the known origin: a snapshot of data written before 0.4.0 may lack it.
        if loaded.record.origin == 0 && state.record.origin != 0 {
            loaded.record.origin = state.record.origin;
            loaded.is_record_dirty = true;
        }
        assert!(
            loaded.pending_checkpoint.is_none(),
            "a mark belongs to the state that was replaced"
        );
        assert!(loaded.stored_hash.is_none(), "a hash belongs to the state that was replaced");
        *state = loaded;
        Ok(())
    }

    /// Records that `entry` was applied, with the backend's changes since the entry before it.
    pub(crate) fn advance(
        &self,
        entry: pb::LogId,
        command: Option<AppliedCommand>,
    ) -> Result<(), Fatal> {
        let is_checkpoint = command.is_some_and(|command| command.checkpoint.is_some());
        let non_key_hash =
            is_checkpoint.then(|| hash_non_key_buckets(&*self.backend)).transpose()?;
        let mut changes = self.backend.write_checksum.take();
        let compact_revision = self.store.compact_revision();
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.compact_revision, compact_revision) != compact_revision {
            changes = mix(changes, compact_revision.cast_unsigned());
        }
        state.advance(entry, command, changes);
        if let Some(non_key_hash) = non_key_hash {
            assert_eq!(state.digest_start, Some(entry.index), "the digest begins at each mark");
            let revision = self.store.current_revision();
            let non_key_hash = mix(non_key_hash, revision.cast_unsigned());
            state.pending_checkpoint =
                Some(HashCheckpoint { index: entry.index, revision, non_key_hash });
            self.checkpoint_applied.notify();
        }
        Ok(())
    }

    /// Writes the record to the backend if it has changed, at the end of a batch of entries.
    /// Returns the value to store with the applied log ID.
    pub(crate) fn persist(&self) -> LineageEnd {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.is_record_dirty) {
            let record = state.record.encode_to_vec().into();
            self.backend.put(Bucket::Meta, Bytes::from_static(LINEAGE_KEY), record);
        }
        LineageEnd { digest: state.digest_at(state.applied) }
    }

    /// Returns the cluster's origin; `None` if it is unknown.
    pub fn origin(&self) -> Option<u64> {
        Some(self.state.lock().record.origin).filter(|origin| *origin != 0)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, LineageState> {
        self.state.lock()
    }
}
