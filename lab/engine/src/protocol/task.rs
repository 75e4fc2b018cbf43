//! What the conductor asks of its host.

use std::collections::BTreeMap;

use super::queries::Query;
use super::{NodeNumber, StepInput};

/// The files on a disk, by name.
pub type DiskImage = BTreeMap<String, Vec<u8>>;

/// A task for the host, which must preserve the order of tasks.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Create a new process for the node. With `image`, replace the content of its disk first.
    Spawn { node: NodeNumber, image: Option<DiskImage> },
    /// Kill the node's process immediately, and keep its disk.
    Kill { node: NodeNumber },
    /// Delete the node's disk.
    DeleteDisk { node: NodeNumber },
    /// Run the node's process, and report with `Conductor::on_step`.
    Step { node: NodeNumber, input: StepInput },
    /// Query the node's process without running it, and report with `Conductor::on_query_result`.
    Query { node: NodeNumber, query: Query },
    /// Persist this serialized cluster metadata alongside the disks.
    SaveMetadata(String),
}
