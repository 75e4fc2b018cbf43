//! What an experiment starts from: its settings, and the disks and metadata of an earlier cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::protocol::{DiskImage, MAX_NODES, NodeNumber, Settings};

/// The settings and initial disks with which an experiment starts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BootConfig {
    pub settings: Settings,
    /// The cluster metadata from the last `Task::SaveMetadata`, if the disks belong to an earlier
    /// cluster.
    pub memory: Option<String>,
    pub disks: BTreeMap<NodeNumber, DiskImage>,
}

impl BootConfig {
    /// Whether the disks are those of an earlier cluster, and most of its nodes have a log.
    pub fn has_cluster(&self) -> bool {
        let memory = self
            .memory
            .as_deref()
            .and_then(|text| serde_json::from_str::<ClusterMetadata>(text).ok());
        let mut nodes = memory.map(|memory| memory.nodes).unwrap_or_default();
        nodes.retain(|node| !node.disk_lost && !node.promote);
        let is_log =
            |(name, data): (&String, &Vec<u8>)| name.starts_with("wal-") && !data.is_empty();
        let disks = nodes.iter().filter_map(|node| self.disks.get(&node.number));
        disks.filter(|disk| disk.iter().any(is_log)).count() >= nodes.len().div_ceil(2).max(1)
    }
}

/// The metadata stored alongside the nodes' disks, so that the cluster can be resumed after a page
/// reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterMetadata {
    pub(crate) settings: Settings,
    /// How many times a cluster was started on these disks. Each start uses different random
    /// numbers.
    pub(crate) boots: u64,
    /// The nodes, with the data that their next start needs.
    pub(crate) nodes: Vec<NodeMetadata>,
    pub(crate) initial: Vec<NodeNumber>,
}

impl ClusterMetadata {
    pub(crate) fn of_new_cluster(settings: &Settings) -> ClusterMetadata {
        let initial = Vec::from_iter(1..=settings.nodes.clamp(1, MAX_NODES));
        let node =
            |&number| NodeMetadata { number, existing: false, disk_lost: false, promote: false };
        let nodes = initial.iter().map(node).collect();
        ClusterMetadata { settings: settings.clone(), boots: 0, nodes, initial }
    }

    pub(super) fn is_valid(&self) -> bool {
        let mut numbers = self.nodes.iter().map(|node| &node.number).chain(&self.initial);
        self.boots <= u32::MAX.into()
            && self.initial.len() <= MAX_NODES.into()
            && numbers.all(|number| (1..=MAX_NODES).contains(number))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeMetadata {
    pub(crate) number: NodeNumber,
    pub(crate) existing: bool,
    pub(crate) disk_lost: bool,
    pub(crate) promote: bool,
}
