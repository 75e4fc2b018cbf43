//! Finds the initial cluster without `--initial-cluster`: through a discovery service (another etcd
//! cluster, `--discovery-token`) or DNS (`--discovery-srv`). Only a member without data does this;
//! later its data contains the cluster.

mod service;
mod srv;

use coracle_core::node::NodeConfig;

use crate::config::settings::DiscoveryConfig;

/// Adds the initial cluster to `node`, if `config` names a source for it.
pub(crate) async fn discover(
    config: &DiscoveryConfig,
    node: &mut NodeConfig,
) -> Result<(), String> {
    if !config.endpoints.is_empty() {
        node.initial_cluster_token = config.token.clone();
        node.initial_cluster = service::join(config, node).await?;
    } else if !config.srv.is_empty() {
        node.initial_cluster = srv::initial_cluster(config, node).await?;
    }
    Ok(())
}
