//! Which entries have led to a member's state, and what they have changed.
//!
//! Raft assumes that no disk forgets. After wipes and rollbacks, members can have applied different
//! entries, even with equal terms and indexes. The *lineage* lets two members find that out:
//!
//! | part | content | tells apart |
//! |---|---|---|
//! | origin | the random ID of the cluster's first command | clusters that began separately |
//! | terms | where each term begins, and its first command's ID | logs, also purged ones |
//! | digest | a running checksum of all changes | different results of the same entries |
//! | stored hash | a checksum of all data at a *mark* | differences from before the digest |
//!
//! It is stored in the bucket `meta`, together with the state, so Raft snapshots and repairs carry
//! it along. Snapshots in etcd's format leave it out, so a restored cluster gets a new origin.
//!
//! An older release applies entries without recording them, and drops the [`LineageEnd`]. The terms
//! then begin again at the last applied entry, and the digest is unknown. A *mark* is a command at
//! which all members begin the digest again. They also hash their stored data there, so that the
//! new beginning hides no difference. `node/divergence` proposes marks, and acts on differences.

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
use crate::backend::changes::{hash_of_others, mix};
use crate::backend::{Backend, Bucket};
use crate::error::Fatal;
use crate::limits::{LINEAGE_DIGESTS, LINEAGE_TERMS};
use crate::mvcc::Store;
use crate::notify::Notify;
use crate::sync::Mutex;

/// The key of the [`pb::Lineage`] in [`Bucket::Meta`].
const KEY: &[u8] = b"lineage";

/// The lineage of a member's state. The state machine advances it.
pub struct Lineage {
    backend: Arc<Backend>,
    store: Arc<Store>,
    state: Mutex<LineageState>,
    /// Notified when a mark was applied.
    pub(crate) marked: Notify,
}

/// What the lineage needs of a command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppliedCommand {
    pub id: u64,
    pub unix_millis: u64,
    pub mark: Option<pb::ComparisonMark>,
    pub offers_origin: bool,
}

impl AppliedCommand {
    /// `None` for the empty command that stands for an entry of Raft's own.
    pub(crate) fn of(command: &pb::Command) -> Option<AppliedCommand> {
        let pb::Command { id, unix_millis, comparison_mark: mark, offers_origin, .. } = *command;
        command.request.is_some().then_some(AppliedCommand { id, unix_millis, mark, offers_origin })
    }
}

/// A mark whose keys are not hashed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub index: u64,
    pub revision: i64,
    /// See [`pb::StoredHash::others`].
    pub others: u64,
}

/// A lineage up to one entry.
#[derive(Clone, Default)]
pub(crate) struct LineageState {
    pub record: pb::Lineage,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The entry after which the digest begins; `None` if the digest is unknown.
    pub digest_start: Option<u64>,
    /// The digests at the last entries, up to `applied`.
    digests: VecDeque<u64>,
    pub unhashed: Option<Mark>,
    /// The hash at the last mark, once this process has computed it.
    pub stored: Option<pb::StoredHash>,
    compact_revision: i64,
    is_record_unwritten: bool,
}

impl LineageState {
    pub(crate) fn load(backend: &Backend) -> Result<LineageState, Fatal> {
        let record = pb::Lineage::decode(backend.get(Bucket::Meta, KEY)?.unwrap_or_default())
            .map_err(|error| Fatal::Backend(format!("the stored lineage: {error}")))?;
        let state = load_state(backend)?;
        let Some(last) = state.last_applied else { return Ok(LineageState::empty()) };
        let Some(LineageEnd { digest }) = state.lineage else {
            let mut partial = LineageState::only(last);
            partial.record.origin = record.origin;
            return Ok(LineageState { is_record_unwritten: true, ..partial });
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
    pub(crate) fn only(last: pb::LogId) -> LineageState {
        let pb::LogId { term, index, .. } = last;
        let terms = vec![TermStart { term, index, is_partial: true, ..TermStart::default() }];
        LineageState::of_record(pb::Lineage { terms, ..pb::Lineage::default() })
    }

    /// A lineage that ends at the last entry which `record` names.
    pub(crate) fn of_record(record: pb::Lineage) -> LineageState {
        let applied = record.terms.last().map_or(0, |last| last.index.max(last.command_index));
        LineageState { record, applied, ..LineageState::default() }
    }

    /// The origin and the terms that another member has sent.
    pub(crate) fn of_past(past: &pb::Past) -> LineageState {
        let record =
            pb::Lineage { origin: past.origin, terms: past.terms.clone(), ..<_>::default() };
        LineageState { record, applied: past.applied, ..LineageState::default() }
    }

    /// The last applied entry.
    pub(crate) fn last(&self) -> pb::LogId {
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

    /// Describes this lineage to a member that has applied the entries up to `theirs`.
    pub(crate) fn past_for(&self, theirs: u64) -> pb::Past {
        let terms = &self.record.terms;
        let first = terms.partition_point(|start| start.index <= theirs).saturating_sub(1);
        pb::Past {
            origin: self.record.origin,
            applied: self.applied,
            terms: terms[first..].to_vec(),
            omits_earlier_terms: first > 0,
            digest: self.digest_at(self.applied),
            earlier_digest: self.digest_at(theirs).filter(|_| theirs < self.applied),
            stored: self.stored,
            ..pb::Past::default()
        }
    }

    /// Adds the entry after `applied`. `changes` is a checksum of what it has changed.
    fn advance(&mut self, entry: pb::LogId, command: Option<AppliedCommand>, changes: u64) {
        assert!(self.applied == 0 || entry.index == self.applied + 1, "entries have no gaps");
        let origin = self.record.origin;
        self.applied = entry.index;
        self.note_term(entry, command);
        if let Some(AppliedCommand { mark: Some(mark), .. }) = command {
            if self.record.origin == 0 {
                self.record.origin = mark.origin;
            }
            self.record.marked_unix_millis = mark.unix_millis;
            self.is_record_unwritten = true;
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
        assert_eq!(self.last().term, entry.term);
        assert_eq!(self.digest_at(entry.index).is_some(), self.digest_start.is_some());
        assert!(self.digests.len() <= LINEAGE_DIGESTS);
    }

    fn note_term(&mut self, entry: pb::LogId, command: Option<AppliedCommand>) {
        let pb::Lineage { origin, terms, marked_unix_millis } = &mut self.record;
        if terms.last().is_none_or(|last| last.term != entry.term) {
            terms.push(TermStart { term: entry.term, index: entry.index, ..TermStart::default() });
            terms.drain(..terms.len().saturating_sub(LINEAGE_TERMS));
            self.is_record_unwritten = true;
        }
        let lacks_command = |start: &TermStart| start.command_index == 0;
        let Some(command) = command else { return };
        if terms.last().is_none_or(|last| last.is_partial || !lacks_command(last)) {
            return;
        }
        // Term 0 has only the first members, or a restored state.
        let is_first = terms[0].term == 0 && terms.iter().all(lacks_command);
        if is_first && command.offers_origin {
            *origin = if *origin == 0 { command.id } else { *origin };
            *marked_unix_millis = command.unix_millis;
        }
        if let Some(last) = terms.last_mut() {
            last.command_index = entry.index;
            last.command = command.id;
        }
        self.is_record_unwritten = true;
    }
}

impl Lineage {
    pub(crate) fn open(backend: Arc<Backend>, store: Arc<Store>) -> Result<Lineage, Fatal> {
        let lineage =
            Lineage { backend, store, state: Mutex::default(), marked: Notify::default() };
        lineage.reload().map(|()| lineage)
    }

    /// Reads everything again, after a Raft snapshot has replaced the backend.
    pub(crate) fn reload(&self) -> Result<(), Fatal> {
        let mut loaded = LineageState::load(&self.backend)?;
        loaded.compact_revision = self.store.compact_revision();
        self.backend.changes.take();
        let mut state = self.state.lock();
        // A leader of an older release may not have stored the origin.
        if loaded.record.origin == 0 && state.record.origin != 0 {
            loaded.record.origin = state.record.origin;
            loaded.is_record_unwritten = true;
        }
        assert!(loaded.unhashed.is_none(), "a mark belongs to the state that was replaced");
        assert!(loaded.stored.is_none(), "a hash belongs to the state that was replaced");
        *state = loaded;
        Ok(())
    }

    /// Records that `entry` was applied, with the backend's changes since the entry before it.
    pub(crate) fn advance(
        &self,
        entry: pb::LogId,
        command: Option<AppliedCommand>,
    ) -> Result<(), Fatal> {
        let is_mark = command.is_some_and(|command| command.mark.is_some());
        let others = is_mark.then(|| hash_of_others(&*self.backend)).transpose()?;
        let mut changes = self.backend.changes.take();
        let compact_revision = self.store.compact_revision();
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.compact_revision, compact_revision) != compact_revision {
            changes = mix(changes, compact_revision.cast_unsigned());
        }
        state.advance(entry, command, changes);
        if let Some(others) = others {
            assert_eq!(state.digest_start, Some(entry.index), "the digest begins at each mark");
            let revision = self.store.current_revision();
            let others = mix(others, revision.cast_unsigned());
            state.unhashed = Some(Mark { index: entry.index, revision, others });
            self.marked.notify();
        }
        Ok(())
    }

    /// Writes the record to the backend if it has changed, at the end of a group of entries.
    /// Returns what to store with the applied log ID.
    pub(crate) fn write(&self) -> LineageEnd {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.is_record_unwritten) {
            let record = state.record.encode_to_vec().into();
            self.backend.put(Bucket::Meta, Bytes::from_static(KEY), record);
        }
        LineageEnd { digest: state.digest_at(state.applied) }
    }

    /// `None` if the cluster's origin is not known.
    pub fn origin(&self) -> Option<u64> {
        Some(self.state.lock().record.origin).filter(|origin| *origin != 0)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, LineageState> {
        self.state.lock()
    }
}
