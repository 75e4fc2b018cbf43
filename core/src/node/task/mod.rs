//! The node's background tasks, one struct each. All are cancelled when the node stops.

pub(super) mod auto_compaction;
pub(super) mod cluster_id_monitor;
pub(super) mod compaction;
pub(super) mod corruption;
pub(super) mod flush;
pub(super) mod initial_members;
pub(super) mod leases;
pub(super) mod log_space;
pub(super) mod membership;
pub(super) mod protocol;
pub(super) mod publish;
pub(super) mod quota;
pub(super) mod recovery;
pub(super) mod removal;
pub(super) mod role;
pub(super) mod startup_wait;
pub(super) mod tokens;
pub(super) mod version;
pub(super) mod watch_rechecks;
