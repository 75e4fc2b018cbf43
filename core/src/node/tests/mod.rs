//! Tests of timing-dependent node behaviour, run in virtual time.

mod backlog;
mod cancellation;
mod catch_up;
mod clocks;
pub(crate) mod cluster;
mod degraded;
mod divergence;
mod elections;
mod expensive_requests;
mod leaders;
mod leases;
mod long_requests;
mod lost_logs;
mod maintenance;
mod members;
mod persistent_faults;
mod reads;
mod recovery;
mod requests;
mod restarts;
mod scripts;
mod self_healing;
mod slow_disks;
mod space;
mod unknown_peers;
mod versions;
mod writes;
