//! The simulator: runs whole clusters of the real core in virtual time, with faults that a seed
//! determines.
//!
//! | module | contents |
//! |---|---|
//! | [`laboratory`] | the laboratory's conductor and its nodes in one thread |
//! | [`plan`], [`fault`] | what a seed determines: settings, load, faults |
//! | [`cluster`], [`quota_recovery`] | the nodes, their faults, and the operator who repairs them |
//! | [`load`], [`watchers`], [`commands`], [`users`] | the clients, which use etcdctl |
//! | [`run`] | runs a plan and checks the result |
//! | [`check`], [`raft`], [`leases`], [`renewals`], [`durability`], [`probes`] | the checks |
//! | `backlog` | the clients and the checks of runs in which members fall behind |
//! | [`recoveries`] | separate runs with restores, forced members, copies and wipes |
//! | [`standby`] | separate runs with a primary and a standby |
//! | [`membership`] | the member lists that the nodes report |
//! | [`shrink`], [`report`], [`panics`] | turn a failure into something that can be examined |
//!
//! All faults are laboratory actions, so a run can be saved as an experiment that the web UI can
//! load. Recovery runs and standby runs are the exceptions.

#![forbid(unsafe_code)]

mod backlog;
pub mod check;
pub mod cluster;
pub mod commands;
mod corruption;
pub mod durability;
pub mod fault;
mod histories;
pub mod laboratory;
pub mod leases;
pub mod load;
mod log_tail;
pub mod membership;
pub mod panics;
pub mod plan;
pub mod probes;
pub mod quota_recovery;
pub mod raft;
pub mod recoveries;
pub mod renewals;
pub mod report;
mod revocations;
pub mod run;
pub mod shrink;
pub mod standby;
pub mod users;
pub mod violation;
mod votes;
#[cfg(any(target_arch = "wasm32", clippy))]
pub mod wasm;
pub mod watchers;

pub use plan::Plan;
pub use run::{Outcome, Run, run_plan};
pub use violation::{Property, Violation};
