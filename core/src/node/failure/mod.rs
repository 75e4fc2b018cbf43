//! Failure handling: stop reasons, the storage failure policy, and errors sent to peers.

pub(super) mod peer_status;
pub(super) mod removal;
pub(super) mod stop;
pub(super) mod storage;
