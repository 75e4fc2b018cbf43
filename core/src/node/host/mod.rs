//! The node's interfaces for its host: status reports, inspection, backup, hibernation and the
//! peer key.

pub(super) mod backup;
pub(super) mod hibernation;
pub(super) mod info;
pub(super) mod inspect;
mod introspection;
pub(super) mod peer_key;
pub(super) mod report;
