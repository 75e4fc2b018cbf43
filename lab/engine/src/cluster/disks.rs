//! Changes the data on the nodes' disks: faults, wipes, and the start of a new cluster's history.

use super::Cluster;
use crate::clients::Clients;
use crate::protocol::{
    Condition, DiskImage, DiskTampering, Fault, Input, Nanos, NodeNumber, NodeStatus, Task,
};

impl Cluster {
    pub(crate) fn lose_disk(&mut self, node: NodeNumber, clients: &mut Clients) {
        self.crash(node, Condition::Down, clients);
        let state = self.nodes.entry(node);
        state.disk_lost = true;
        state.pending_tampering = None;
        state.image = None;
        state.is_wiped = false;
        state.is_superseded = false;
        self.logs.on_disk_lost(node);
        self.tasks.push_back(Task::DeleteDisk { node });
        self.save_metadata();
    }

    /// Crashes the node, and alters its disk before its next start.
    pub(crate) fn tamper_with_disk(
        &mut self,
        node: NodeNumber,
        kind: DiskTampering,
        clients: &mut Clients,
    ) {
        self.crash(node, Condition::Down, clients);
        self.nodes.entry(node).pending_tampering = Some(kind);
        self.nodes.entry(node).self_healing = false;
    }

    /// Crashes the node with a corrupt log, which it will repair at its next start.
    pub(crate) fn corrupt_for_self_healing(&mut self, node: NodeNumber, clients: &mut Clients) {
        // Flipping the bit again in a log that is still corrupt would repair it.
        if !self.nodes.entry(node).self_healing || self.nodes.entry(node).condition == Condition::Up
        {
            self.tamper_with_disk(node, DiskTampering::CorruptLog, clients);
        }
        self.crash(node, Condition::Down, clients);
        self.nodes.entry(node).self_healing = true;
    }

    pub(crate) fn inject_disk_fault(
        &mut self,
        node: NodeNumber,
        fault: Fault,
        now: Nanos,
        clients: &mut Clients,
    ) {
        let tampering = match fault {
            Fault::PutBack => DiskTampering::PutBack,
            Fault::FlipBit(bit) => DiskTampering::FlipBit(bit),
            Fault::CutFile(index) => DiskTampering::CutFile(index),
            Fault::AlterValue => DiskTampering::AlterValue,
            Fault::DropRevision => DiskTampering::DropRevision,
            Fault::ReplaceData => DiskTampering::ReplaceData,
            Fault::Wipe(joins) => {
                self.crash(node, Condition::Down, clients);
                self.wipe(node);
                self.nodes.entry(node).joins_existing |= joins;
                return;
            }
            fault => return self.nodes.entry(node).queue_input(now, Input::Fault(fault)),
        };
        self.tamper_with_disk(node, tampering, clients);
    }

    pub(crate) fn wipe(&mut self, node: NodeNumber) {
        let Some(state) = self.nodes.get_mut(node) else { return };
        state.image = Some(DiskImage::new());
        state.is_wiped = true;
        state.pending_tampering = None;
        state.is_superseded = false;
        state.status = NodeStatus { member: state.status.member, ..NodeStatus::default() };
        self.logs.on_disk_lost(node);
        self.checker.tolerate_lost_writes();
        self.tasks.push_back(Task::DeleteDisk { node });
    }

    /// Starts a node with an empty disk. Unless it `joins`, it bootstraps a cluster on its own.
    pub(crate) fn spawn_empty(&mut self, node: NodeNumber, joins: bool, now: Nanos) {
        let state = self.nodes.entry(node);
        (state.joins_existing, state.disk_lost) = (joins, false);
        if !joins {
            self.initial_members = vec![node];
        }
        self.spawn(node, Some(DiskImage::new()), now);
    }

    /// Writes `images` to the disks of some of a new cluster's `members`.
    pub(crate) fn restore(
        &mut self,
        members: &[NodeNumber],
        images: impl Iterator<Item = (NodeNumber, DiskImage)>,
        clients: &Clients,
    ) {
        self.reset_for_new_cluster(members, clients);
        self.logs.clear_entries();
        for (node, image) in images {
            self.nodes.add_empty(node);
            let state = self.nodes.entry(node);
            state.image = Some(image);
            state.is_wiped = false;
            state.joins_existing = true;
        }
        self.disable_checks_beside_old_cluster();
    }

    /// Continues with the cluster of `node`, whose peers have not objected to its forced start.
    pub(crate) fn on_cluster_forced(&mut self, node: NodeNumber, clients: &Clients) {
        self.nodes.entry(node).force_new_cluster = false;
        self.reset_for_new_cluster(&[node], clients);
        self.nodes.entry(node).is_superseded = false;
        self.disable_checks_beside_old_cluster();
    }

    /// Disables the safety checks if a node of the old cluster, with its own history, still runs.
    fn disable_checks_beside_old_cluster(&mut self) {
        if self.nodes.iter().any(|node| node.has_process() && node.is_superseded) {
            self.checker.disable();
        }
    }

    /// Resets what is known because `members` bootstrap a new cluster, whose history may
    /// diverge from the current one.
    fn reset_for_new_cluster(&mut self, members: &[NodeNumber], clients: &Clients) {
        self.checker.reset();
        self.highest_commit = 0;
        clients.simulated.reset_health();
        let numbers: Vec<NodeNumber> = self.nodes.numbers();
        for node in numbers {
            if self.nodes.has_empty_disk(node) && !members.contains(&node) {
                self.remove_node(node);
                continue;
            }
            let state = self.nodes.entry(node);
            state.is_superseded = state.image.is_none();
        }
    }
}
