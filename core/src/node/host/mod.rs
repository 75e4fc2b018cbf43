//! The node's interfaces for its host: status reports, inspection, backup and hibernation.

pub(super) mod backup;
pub(super) mod hibernation;
pub(super) mod info;
pub(super) mod inspect;
mod introspection;
pub(super) mod report;
