//! Finds the initial cluster without `--initial-cluster`: through a discovery service (another etcd
//! cluster, `--discovery-token`) or DNS (`--discovery-srv`). Only a member without data does this;
//! later its data contains the cluster.

mod service;
mod srv;

use coracle_core::node::NodeConfig;

use crate::config::settings::DiscoveryConfig;

/// Why the initial cluster was not found.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error("{0}")]
    Service(String),
    #[error("{0}")]
    Srv(String),
}

/// Adds the initial cluster to `node`, if `config` names a source for it.
pub(crate) async fn discover(
    config: &DiscoveryConfig,
    node: &mut NodeConfig,
) -> Result<(), DiscoveryError> {
    if !config.endpoints.is_empty() {
        node.initial_cluster_token = config.token.clone();
        node.initial_cluster =
            service::join(config, node).await.map_err(DiscoveryError::Service)?;
    } else if !config.srv.is_empty() {
        node.initial_cluster =
            srv::initial_cluster(config, node).await.map_err(DiscoveryError::Srv)?;
    }
    Ok(())
}
