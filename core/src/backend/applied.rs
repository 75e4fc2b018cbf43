//! The applied-state record: the last log entry that the backend's contents reflect. Raft's state
//! machine writes it.

use bytes::Bytes;
use prost::Message;

use super::{Backend, Bucket, Contents};
use crate::api::coraclepb::AppliedState;
use crate::error::Fatal;

/// The key in the Meta bucket for the applied log ID and Raft's membership.
const APPLIED_KEY: &[u8] = b"applied";

/// Encodes the applied state as a key and a value for the Meta bucket.
pub fn applied_record(state: &AppliedState) -> (Bytes, Bytes) {
    (Bytes::from_static(APPLIED_KEY), state.encode_to_vec().into())
}

/// Reads the record of [`applied_record`]; empty in a new backend.
pub fn load_state(backend: &Backend) -> Result<AppliedState, Fatal> {
    load_state_from(backend)
}

/// Reads the applied state from `contents`, such as a view; empty in a new backend.
pub(crate) fn load_state_from(contents: &dyn Contents) -> Result<AppliedState, Fatal> {
    AppliedState::decode(contents.get(Bucket::Meta, APPLIED_KEY)?.unwrap_or_default())
        .map_err(|error| Fatal::Backend(format!("the applied-state record: {error}")))
}
