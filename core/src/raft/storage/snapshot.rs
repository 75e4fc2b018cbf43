//! Raft snapshots: consistent views of the backend for other members, and received states.
//!
//! The backend is durable, so "building" a snapshot only flushes what is applied, after which the
//! log may be purged up to there. The data is read when a follower needs it.

use base16ct::lower::encode_string as hex;
use bytes::Bytes;

use super::log::DurableEnd;
use crate::api::coraclepb::{AppliedState, LineageEnd, Position};
use crate::backend::Contents;
use crate::backend::applied::{applied_record, load_state, load_state_from};
use crate::backend::{Backend, BackendView, Bucket, Restorer};
use crate::error::Fatal;
use crate::raft::types::{LogId, StoredMembership};

/// The key in the Meta bucket for the term in which a restored member begins.
const FIRST_TERM_KEY: &[u8] = b"first term";

/// What openraft passes between its snapshot builder, the network and the state machine.
pub enum RaftSnapshot {
    /// A view of this member's own state, to be streamed to a follower.
    View(Box<BackendView>),
    /// A complete state received from the leader. It takes effect once the state machine finishes
    /// the restore.
    Received(Box<Restorer>),
}

/// Stores the applied log ID and membership in the backend, together with how many of the applied
/// entries are durable in the log.
pub fn store_applied(
    backend: &Backend,
    applied: Option<LogId>,
    membership: &StoredMembership,
    log: &DurableEnd,
    position: Option<Position>,
    lineage: Option<LineageEnd>,
) {
    let mut state = AppliedState {
        last_applied: applied.map(Into::into),
        membership: Some(membership.into()),
        position,
        lineage,
        ..AppliedState::default()
    };
    log.record(&mut state);
    let (key, record) = applied_record(&state);
    backend.put(Bucket::Meta, key, record);
}

/// The key and value of the Meta bucket record that holds a restored member's first term.
pub fn first_term_record(term: u64) -> (Bytes, Bytes) {
    (Bytes::from_static(FIRST_TERM_KEY), Bytes::copy_from_slice(&term.to_be_bytes()))
}

/// Reads the record of [`first_term_record`]; 0 without one.
pub fn load_first_term(backend: &Backend) -> Result<u64, Fatal> {
    read_first_term(backend)
}

/// Reads the record of [`first_term_record`] from a backend or a view; 0 without one.
pub fn read_first_term(backend: &dyn Contents) -> Result<u64, Fatal> {
    let Some(stored) = backend.get(Bucket::Meta, FIRST_TERM_KEY)? else { return Ok(0) };
    let term = stored[..].try_into().map(u64::from_be_bytes);
    term.map_err(|_| Fatal::Backend(format!("the first term is {}", hex(&stored))))
}

/// Reads the record of [`store_applied`]; empty in a new backend.
pub fn load_applied(backend: &Backend) -> Result<(Option<LogId>, StoredMembership), Fatal> {
    decode_applied(load_state(backend)?)
}

/// Reads the record of [`store_applied`] from a view, whose content may be older than the
/// backend's.
pub fn load_applied_from_view(
    view: &BackendView,
) -> Result<(Option<LogId>, StoredMembership), Fatal> {
    decode_applied(load_state_from(view)?)
}

/// The position of the last backed-up command that is applied in `view`.
pub fn view_position(view: &BackendView) -> Result<Option<Position>, Fatal> {
    Ok(load_state_from(view)?.position)
}

fn decode_applied(state: AppliedState) -> Result<(Option<LogId>, StoredMembership), Fatal> {
    let applied = state.last_applied.map(LogId::from);
    let membership = match state.membership {
        None => StoredMembership::default(),
        Some(stored) => StoredMembership::try_from(stored)
            .map_err(|error| Fatal::Backend(format!("the stored membership: {error}")))?,
    };
    Ok((applied, membership))
}
