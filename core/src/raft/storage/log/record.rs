//! The encoding of the raft log's records.
//!
//! A log ID takes 16 bytes: term and index, little-endian. An entry is its log ID, a tag and the
//! payload. A command is stored as the proposer encoded it; it is copied once when it is written,
//! and not when it is read. Votes and the state at the start of a segment are protobuf, because
//! they may get further fields.

use bytes::{Buf, Bytes};
use openraft::EntryPayload;
use prost::Message;

use crate::api::coraclepb as pb;
use crate::raft::convert::{Malformed, membership_message};
use crate::raft::types::{CommittedLeaderId, Entry, LogId, Membership, ProposedCommand, Vote};
use crate::raft::validation::{check_log_id, check_term_or_index};
use crate::wal::{Batch, RecordKind};

const LOG_ID_BYTES: usize = 16;
const TAG_BLANK: u8 = 0;
const TAG_COMMAND: u8 = 1;
const TAG_MEMBERSHIP: u8 = 2;

/// The member that owns the log. All zeroes in a log written by an early build of 0.1.0.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LogOwner {
    #[prost(fixed64, tag = "1")]
    pub cluster_id: u64,
    #[prost(fixed64, tag = "2")]
    pub member_id: u64,
}

impl LogOwner {
    /// This owner, or `other` if this one is not known.
    pub(super) fn or(self, other: LogOwner) -> LogOwner {
        if self == LogOwner::default() { other } else { self }
    }
}

/// The first record of a segment: the log state after all earlier records, without the entries.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct StoredState {
    #[prost(message, optional, tag = "1")]
    vote: Option<pb::Vote>,
    #[prost(message, optional, tag = "2")]
    purged: Option<pb::LogId>,
    #[prost(message, optional, tag = "3")]
    last: Option<pb::LogId>,
    #[prost(message, optional, tag = "4")]
    committed: Option<pb::LogId>,
    #[prost(message, optional, tag = "5")]
    owner: Option<LogOwner>,
}

/// The state of the raft log, except for its entries. Each record changes it in the same way when
/// the record is written and when it is replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct LogBase {
    pub(super) vote: Option<Vote>,
    /// The last entry that was purged.
    pub(super) purged: Option<LogId>,
    /// The last entry, or `purged` if there is none.
    pub(super) last: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) owner: LogOwner,
}

impl LogBase {
    pub(super) fn encode(&self) -> Vec<u8> {
        let stored = StoredState {
            vote: self.vote.map(pb::Vote::from),
            purged: self.purged.map(pb::LogId::from),
            last: self.last.map(pb::LogId::from),
            committed: self.committed.map(pb::LogId::from),
            owner: Some(self.owner).filter(|owner| *owner != LogOwner::default()),
        };
        stored.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<LogBase, Malformed> {
        let stored = StoredState::decode(bytes);
        let stored = stored.map_err(|_| Malformed("a segment's start is not a state"))?;
        check_term_or_index(stored.vote.unwrap_or_default().term)?;
        [stored.purged, stored.last, stored.committed]
            .into_iter()
            .flatten()
            .try_for_each(check_log_id)?;
        Ok(LogBase {
            vote: stored.vote.map(Vote::from),
            purged: stored.purged.map(LogId::from),
            last: stored.last.map(LogId::from),
            committed: stored.committed.map(LogId::from),
            owner: stored.owner.unwrap_or_default(),
        })
    }

    pub(super) fn apply(&mut self, change: &LogChange) {
        match *change {
            LogChange::Vote(vote) => self.vote = Some(vote),
            LogChange::Appended(id) => self.last = Some(id),
            LogChange::Truncate(after) => self.last = later_log_id(after, self.purged),
            LogChange::Purge(id) => {
                self.purged = later_log_id(self.purged, Some(id));
                self.last = later_log_id(self.last, self.purged);
            }
            LogChange::Committed(id) => self.committed = Some(id),
        }
    }
}

/// Returns the log ID with the higher index; `b` if the indexes are equal.
pub(super) fn later_log_id(a: Option<LogId>, b: Option<LogId>) -> Option<LogId> {
    let index = |id: Option<LogId>| id.map(|id| id.index);
    if index(a) > index(b) { a } else { b }
}

/// The change that a record makes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum LogChange {
    Vote(Vote),
    /// An entry was added after the last one. Its payload is not needed here.
    Appended(LogId),
    /// All entries after this one were removed, or all entries if it is `None`.
    Truncate(Option<LogId>),
    /// All entries up to this one were removed.
    Purge(LogId),
    Committed(LogId),
}

impl LogChange {
    /// Decodes the change of a record; `None` for a sync marker, which changes nothing.
    pub(super) fn decode(
        kind: RecordKind,
        mut payload: &[u8],
    ) -> Result<Option<LogChange>, Malformed> {
        let change = match kind {
            RecordKind::Start | RecordKind::SyncMarker => return Ok(None),
            RecordKind::Vote => {
                let vote = pb::Vote::decode(payload).map_err(|_| MALFORMED_VOTE)?;
                check_term_or_index(vote.term)?;
                return Ok(Some(LogChange::Vote(vote.into())));
            }
            // The payload is decoded when the entry is read.
            RecordKind::Entry => return Ok(Some(LogChange::Appended(get_log_id(&mut payload)?))),
            RecordKind::Truncate if payload.is_empty() => LogChange::Truncate(None),
            RecordKind::Truncate => LogChange::Truncate(Some(get_log_id(&mut payload)?)),
            RecordKind::Purge => LogChange::Purge(get_log_id(&mut payload)?),
            RecordKind::Committed => LogChange::Committed(get_log_id(&mut payload)?),
        };
        if payload.is_empty() { Ok(Some(change)) } else { Err(Malformed("a record is too long")) }
    }
}

const MALFORMED_VOTE: Malformed = Malformed("a vote record holds no vote");

pub(super) fn push_vote(batch: &mut Batch, vote: Vote) {
    batch.push(RecordKind::Vote, |buffer| buffer.extend(pb::Vote::from(vote).encode_to_vec()));
}

pub(super) fn push_truncate(batch: &mut Batch, after: Option<LogId>) {
    batch.push(RecordKind::Truncate, |buffer| {
        if let Some(after) = after {
            put_log_id(buffer, after);
        }
    });
}

pub(super) fn push_purge(batch: &mut Batch, upto: LogId) {
    batch.push(RecordKind::Purge, |buffer| put_log_id(buffer, upto));
}

pub(super) fn push_committed(batch: &mut Batch, committed: LogId) {
    batch.push(RecordKind::Committed, |buffer| put_log_id(buffer, committed));
}

/// Adds a record for `entry` to `batch`.
pub(super) fn push_entry(batch: &mut Batch, entry: &Entry) {
    batch.push(RecordKind::Entry, |buffer| {
        put_log_id(buffer, entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => buffer.push(TAG_BLANK),
            EntryPayload::Normal(command) => {
                buffer.push(TAG_COMMAND);
                buffer.extend_from_slice(&command.0);
            }
            EntryPayload::Membership(membership) => {
                buffer.push(TAG_MEMBERSHIP);
                buffer.extend(membership_message(membership, None).encode_to_vec());
            }
        }
    });
}

/// Decodes the entry in a record's payload, without copying its bytes.
pub(super) fn decode_entry(mut payload: Bytes) -> Result<Entry, Malformed> {
    let log_id = get_log_id(&mut payload)?;
    let tag = payload.try_get_u8().map_err(|_| Malformed("an entry has no payload"))?;
    let payload = match tag {
        TAG_BLANK => EntryPayload::Blank,
        TAG_COMMAND => EntryPayload::Normal(ProposedCommand(payload)),
        TAG_MEMBERSHIP => {
            let message = pb::Membership::decode(payload);
            let message = message.map_err(|_| Malformed("an entry holds no membership"))?;
            EntryPayload::Membership(Membership::try_from(message)?)
        }
        _ => return Err(Malformed("an entry has an unknown payload")),
    };
    Ok(Entry { log_id, payload })
}

/// The fixed overhead counted for each entry, in addition to its command. It is not the real
/// in-memory size, because it affects batch limits, and a run must be deterministic across
/// platforms with different pointer sizes.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// The approximate memory for an entry, in bytes.
pub(in crate::raft) fn entry_bytes(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    payload + ENTRY_OVERHEAD_BYTES
}

fn put_log_id(buffer: &mut Vec<u8>, id: LogId) {
    buffer.extend(id.leader_id.term.to_le_bytes());
    buffer.extend(id.index.to_le_bytes());
}

fn get_log_id(payload: &mut impl Buf) -> Result<LogId, Malformed> {
    if payload.remaining() < LOG_ID_BYTES {
        return Err(Malformed("a log id is cut off"));
    }
    let leader_id = CommittedLeaderId::new(payload.get_u64_le());
    let id = LogId { leader_id, index: payload.get_u64_le() };
    check_log_id(id.into()).map(|()| id)
}
