//! Makes `--force-new-cluster` act once, until a start without it.
//!
//! Left in the settings, the flag would remove all other members at each restart, healthy or not.
//! Asking them first does not help after a power cut, when all are down. So a marker records that
//! the flag has acted.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use coracle_core::node::{Node, NodeConfig};
use coracle_native::directory::Directory;

use super::ServeError;
use crate::config::Config;

/// Has the peer URLs at which the flag has acted.
const MARKER: &str = "forced";

fn content(node: &NodeConfig) -> Vec<u8> {
    format!("{}\n", node.advertise_peer_urls.join(",")).into_bytes()
}

/// Clears the flag in `node` if it has acted before. Without the flag, removes the marker.
pub(super) fn limit_to_once(config: &mut Config, directory: &Directory) -> Result<(), ServeError> {
    let path = marker_path(config);
    let node = &mut config.node;
    if !node.force_new_cluster {
        match directory.remove(MARKER).and_then(|()| directory.sync()) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::warn!(%error, "cannot remove member/{MARKER}");
            }
            _ => {}
        }
    } else if let Ok(marker) = directory.read(MARKER) {
        // The member may have moved, and must not be forced. Or this is a copy of its directory,
        // which must not start in its place.
        if marker != content(node) {
            return Err(ServeError::Forced(format!(
                "--force-new-cluster has already acted on this data, at {}; remove the flag, or \
                 delete {} to force a copy of the data",
                String::from_utf8_lossy(&marker).trim(),
                path.display()
            )));
        }
        node.force_new_cluster = false;
        tracing::warn!(
            remedy = "remove the flag; to force a new cluster again, first start once without it",
            "ignoring --force-new-cluster, because it has already acted"
        );
    }
    Ok(())
}

fn marker_path(config: &Config) -> PathBuf {
    config.data_dir.join("member").join(MARKER)
}

/// Whether a running member was started with the flag.
pub(super) fn is_still_set(config: &Config) -> bool {
    marker_path(config).exists()
}

/// Waits until the member has told the cluster about itself, and has removed the lost members if it
/// was forced. The marker is durable by then.
pub(super) fn published(
    node: &NodeConfig,
    member: Arc<Node>,
    directory: Arc<Directory>,
) -> impl Future<Output = ()> + use<> {
    let marker = node.force_new_cluster.then(|| content(node));
    async move {
        member.published().await;
        let Some(marker) = marker.filter(|_| member.refusal().is_none()) else { return };
        let written = tokio::task::spawn_blocking(move || directory.replace(MARKER, &marker)).await;
        if let Ok(Err(error)) = written {
            tracing::error!(
                %error,
                "cannot record that --force-new-cluster has acted; remove it before the next start"
            );
        }
    }
}
