//! Nodes in virtual time: behaviour that depends on when things happen.

mod abandoned;
mod backlog;
mod catch_up;
mod clocks;
pub(crate) mod cluster;
mod degraded;
mod differences;
mod elections;
mod harmful_requests;
mod healing;
mod lasting_faults;
mod leaders;
mod leases;
mod long_work;
mod lost_logs;
mod members;
mod reads;
mod requests;
mod restarts;
mod scripts;
mod slow_disks;
mod space;
mod strangers;
mod upkeep;
mod versions;
mod writes;
