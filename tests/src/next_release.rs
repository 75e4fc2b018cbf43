//! Prepares tests for a newer protocol: waits until a cluster uses it, or generates the data of a
//! future release with an in-process node that claims it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::node::NodeConfig;
use coracle_core::platform::step::{Executor, StepRuntime, StepWorker};
use coracle_core::platform::{
    Disk, MemoryDisk, PeerTarget, Platform, Transport, TransportError, Worker,
};
use coracle_core::protocol;
use coracle_core::raft::types::AsyncRuntime;
use futures_util::future::BoxFuture;

use crate::cluster::Cluster;
use crate::wait::eventually;

/// Waits until the first member of a new cluster, which starts with the oldest protocol, uses the
/// newest. The member must log at level `info`.
pub fn wait_for_newest_protocol(cluster: &Cluster) -> Result<()> {
    if protocol::NEWEST == protocol::OLDEST {
        return Ok(());
    }
    eventually("the newest protocol", || {
        Ok(cluster.log(0).contains("all members know a newer protocol"))
    })
}

/// Runs the only member of a cluster, `n1`, on `disk` until it uses `protocol`, and stops it.
pub fn run_with_protocol(disk: &MemoryDisk, protocol: u32) -> Result<()> {
    let single = NodeConfig::single("n1", "http://127.0.0.1:10001");
    let config = NodeConfig { newest_protocol: protocol, ..single };
    StepRuntime::new(1).block_on(async {
        let node =
            coracle_step_node::start(config, Arc::new(SingleNodePlatform(disk.clone()))).await?;
        StepRuntime::sleep(Duration::from_secs(20)).await;
        let used = node.reporter().protocol();
        ensure!(used == protocol, "the member uses protocol {used}");
        node.shutdown().await;
        Ok(())
    })
}

/// The platform of a member without peers, in virtual time.
#[derive(Clone)]
struct SingleNodePlatform(MemoryDisk);

impl Platform for SingleNodePlatform {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.0.clone())
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(self.clone())
    }

    fn monotonic(&self) -> Duration {
        Executor::current().now()
    }

    fn unix_millis(&self) -> u64 {
        0
    }

    fn random(&self) -> u64 {
        Executor::current().random()
    }

    fn worker(&self, _: &str) -> Arc<dyn Worker> {
        Arc::new(StepWorker::new(&Executor::current(), 0, Arc::new(|| Duration::ZERO)))
    }
}

impl Transport for SingleNodePlatform {
    fn call(
        &self,
        _: PeerTarget,
        _: PeerRequest,
        _: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        Box::pin(async { Err(TransportError::Unreachable("there are no peers".to_owned())) })
    }
}
