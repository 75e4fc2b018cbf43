//! Chaos: a real cluster of processes under load, while members are killed and paused.
//!
//! ```text
//!   scenario (one test)          Cluster: kill -9, SIGSTOP, restart        (crate::cluster)
//!      │                            ▲
//!      │ start, faults, finish      │ endpoints
//!      ▼                            │
//!   Load ──► clients: put, delete, guarded put, pair of puts, reads      ┐
//!        ──► watchers: reconnect elsewhere, resume at last revision + 1  ├► History ──► check
//!        ──► in the end: each member's whole history                     ┘  (crate::check)
//! ```
//!
//! Clients and watchers run on their own runtime, so that a scenario is plain blocking code: kill
//! or pause members, wait until writes are acknowledged again, measure, repeat. Every client is
//! bound to one member and has a deadline for each call. It never retries a call, because a retry
//! would be a new operation; the checker has to infer whether the failed call took effect.
//!
//! This module works the same for members that run etcd or Coracle.

mod client;
mod final_state;
mod load;
mod messages;
mod recorder;
mod watcher;

pub use load::{Load, LoadOptions};
pub use recorder::Statistics;

use anyhow::{Context, Result};
use coracle_core::api::etcdserverpb::StatusRequest;

use crate::cluster::Cluster;
use crate::grpc::MaintenanceClient;
use crate::wait::{DEADLINE, eventually};

/// Returns the index of the running member whose `Status` reports it as the leader.
///
/// # Errors
/// If no running member reports that it is the leader.
pub fn wait_for_leader(load: &Load, cluster: &Cluster) -> Result<usize> {
    eventually("a leader", || {
        let mut running = (0..cluster.size()).filter(|index| cluster.process_id(*index).is_some());
        Ok(running
            .find(|index| load.block_on(is_leader(cluster.endpoint(*index))).unwrap_or(false)))
    })
}

async fn is_leader(endpoint: String) -> Result<bool> {
    let status = async {
        let mut client = MaintenanceClient::connect(endpoint).await?;
        anyhow::Ok(client.status(StatusRequest {}).await?.into_inner())
    };
    let status = tokio::time::timeout(DEADLINE, status).await??;
    let header = status.header.context("a status has a header")?;
    Ok(status.leader != 0 && status.leader == header.member_id)
}
