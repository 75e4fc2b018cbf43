//! The record of how far the backend's content is applied. Raft's state machine writes it.

use bytes::Bytes;
use prost::Message;

use super::{Backend, Bucket, Contents};
use crate::api::coraclepb::AppliedState;
use crate::error::Fatal;

/// The key in the Meta bucket for the applied log ID and Raft's membership.
const APPLIED_KEY: &[u8] = b"applied";

/// The key in the Meta bucket and the value for the applied state.
pub fn applied_record(state: &AppliedState) -> (Bytes, Bytes) {
    (Bytes::from_static(APPLIED_KEY), state.encode_to_vec().into())
}

/// Reads the record of [`applied_record`]; empty in a new backend.
pub fn load_state(backend: &Backend) -> Result<AppliedState, Fatal> {
    state_in(backend)
}

/// The same for a view.
pub(crate) fn state_in(contents: &dyn Contents) -> Result<AppliedState, Fatal> {
    AppliedState::decode(contents.get(Bucket::Meta, APPLIED_KEY)?.unwrap_or_default())
        .map_err(|error| Fatal::Backend(format!("the applied-state record: {error}")))
}
