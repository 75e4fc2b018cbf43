//! What a node offers its host besides etcd's API: reports, inspection, backup and hibernation.

pub(super) mod backup;
pub(super) mod hibernation;
pub(super) mod info;
pub(super) mod inspect;
mod introspection;
pub(super) mod report;
