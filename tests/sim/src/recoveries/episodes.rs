//! The episodes of a recovery run: a failure, and what the operator does about it.

use coracle_core::platform::MemoryDisk;
use coracle_core::recovery::{RecoveryCause, RevisionRaise};
use coracle_lab::node::INODE_PREFIX;
use coracle_lab::protocol::{DiskImage, Fault, Input, NodeNumber};

use super::EpisodeKind;
use super::machines::Flag;
use super::operator::{Operator, RECOVERY_ELECTIONS};
use crate::fault::log_uniform;
use crate::laboratory::{disk_from_image, image_from_disk};
use crate::violation::Property;

/// The file in which a member records how far its log was synced.
const LOG_END_FILE: &str = "log-end";

/// What must hold once the network has healed and all members have been started.
#[derive(Clone, Copy)]
pub(super) struct Promise {
    /// Whether acknowledged writes may be lost, provided that the loss is reported.
    pub may_lose: bool,
    /// Whether a member must serve without further help.
    pub serves: bool,
    /// A member that was forced by mistake, and whose data the operator discards.
    pub outsider: Option<NodeNumber>,
}

const NO_LOSS: Promise = Promise { may_lose: false, serves: true, outsider: None };
const REPORTED_LOSS: Promise = Promise { may_lose: true, ..NO_LOSS };
const MAY_STOP: Promise = Promise { serves: false, ..REPORTED_LOSS };

impl Operator<'_> {
    pub(super) fn run_episode(&mut self, kind: EpisodeKind) -> Promise {
        match kind {
            EpisodeKind::Restore => self.restore_episode(1),
            EpisodeKind::RestoreTwice => self.restore_episode(2),
            EpisodeKind::ForcedSurvivor => self.forced_survivor(),
            EpisodeKind::ForcedBesideMajority => self.forced_beside_majority(),
            EpisodeKind::CopiedDirectories => self.copied_directories(),
            EpisodeKind::WipedDirectories => self.wiped_directories(),
            EpisodeKind::LostRecords => self.lost_records(),
            EpisodeKind::PowerFailure => self.power_failure(),
        }
    }

    /// Restores one snapshot `times` times. The operator may overlook a minority, which keeps its
    /// data.
    fn restore_episode(&mut self, times: u32) -> Promise {
        self.disturb();
        let source = self.shuffled()[0];
        self.save_snapshot(source);
        let mut promise = REPORTED_LOSS;
        for round in 0..times {
            self.disturb();
            let mut restored = self.shuffled();
            if self.random.chance(25) {
                restored.truncate(self.majority());
                // Both restores have one cluster ID, so a member of the first stops the others.
                promise.serves = round == 0;
            }
            restored.iter().for_each(|node| self.restore(*node));
            self.random_partition();
            self.start_in_turn(&restored, Flag::None);
            self.pause();
            self.machines.partition(&[]);
            self.wait(12, |it| it.serves(restored[0]));
        }
        promise
    }

    /// A majority is lost, and the operator forces a survivor, which may lag. The lost members may
    /// return during a partition, and form a second cluster.
    fn forced_survivor(&mut self) -> Promise {
        self.disturb();
        let nodes = self.shuffled();
        let (survivor, others) = (nodes[0], &nodes[1..]);
        others.iter().take(self.majority()).for_each(|node| self.stop(*node));
        self.pause();
        self.random_partition();
        self.start_interrupted(survivor, Flag::ForceNewCluster);
        self.wait(12, |it| it.serves(survivor) || !it.machines.is_running(survivor));
        if !self.machines.is_running(survivor) {
            others.iter().for_each(|node| self.stop(*node));
            self.machines.start(survivor, Flag::ForceNewCluster);
        }
        self.expect("the forced member", |it| it.serves(survivor));
        self.pause();
        if self.random.chance(40) {
            self.machines.partition(&[survivor]);
            self.start_stopped();
            self.pause();
        }
        REPORTED_LOSS
    }

    /// The operator forces a member although the others work. It must refuse to start if it reaches
    /// them. If not, they must keep serving when it does.
    fn forced_beside_majority(&mut self) -> Promise {
        let nodes = self.shuffled();
        let (forced, others) = (nodes[0], &nodes[1..]);
        let all_serve = |it: &mut Self| others.iter().all(|node| it.serves(*node));
        self.machines.partition(&[forced]);
        self.pause();
        self.expect("the majority", all_serve);
        self.machines.kill(forced);
        let is_isolated = self.random.chance(60);
        if !is_isolated {
            self.machines.partition(&[]);
        }
        self.machines.start(forced, Flag::ForceNewCluster);
        self.expect("the forced member", |it| it.serves(forced) || !it.machines.is_running(forced));
        if !is_isolated && self.machines.is_running(forced) {
            let detail =
                format!("node {forced} was forced, although it reaches a working majority");
            self.ledger.fail(Property::WorkingMajority, detail);
        }
        self.pause();
        self.machines.partition(&[]);
        self.pass(6 * u64::from(self.plan.election_ms));
        if !self.wait(RECOVERY_ELECTIONS, all_serve) {
            let detail = format!("nodes {others:?} have stopped serving after {forced} was forced");
            self.ledger.fail(Property::WorkingMajority, detail);
        }
        if is_isolated { Promise { outsider: Some(forced), ..REPORTED_LOSS } } else { NO_LOSS }
    }

    /// Members start on older file-level copies of their directories, while others may be down.
    /// The operator may give those up with `--accept-data-loss`.
    fn copied_directories(&mut self) -> Promise {
        let nodes = self.shuffled();
        let count = if self.random.chance(60) { 1 } else { self.up_to(nodes.len()) };
        let (copied, others) = nodes.split_at(count);
        let mut copies = Vec::new();
        for node in copied {
            let mut files = self.files(*node);
            files.retain(|name, _| !name.starts_with(INODE_PREFIX));
            copies.push(files);
            self.pass(50);
        }
        // The worst case: only the copied members and those that stop have the latest writes.
        let (stopped, lagging) = others.split_at(others.len() / 2);
        if self.random.chance(60) {
            self.machines.partition(lagging);
            self.pass(3 * u64::from(self.plan.election_ms));
            self.pause();
        } else {
            self.disturb();
        }
        if self.random.chance(75) {
            stopped.iter().for_each(|node| self.stop(*node));
        }
        copied.iter().zip(&copies).for_each(|(node, files)| self.put_back(*node, files));
        self.random_partition();
        self.start_in_turn(copied, Flag::None);
        self.pass(4 * u64::from(self.plan.election_ms));
        self.pause();
        if self.random.chance(35) {
            self.start_in_turn(copied, Flag::AcceptDataLoss);
            self.pass(4 * u64::from(self.plan.election_ms));
            self.pause();
            return MAY_STOP;
        }
        if count < self.majority() {
            return NO_LOSS;
        }
        // A leader that still runs stops the copies that lack entries which they had acknowledged.
        Promise { serves: others.is_empty(), ..REPORTED_LOSS }
    }

    /// Some members are wiped and started with their usual flags, while the others may be down.
    /// The operator may give those up with `--force-bootstrap`.
    fn wiped_directories(&mut self) -> Promise {
        self.disturb();
        let nodes = self.shuffled();
        let (wiped, others) = nodes.split_at(self.up_to(nodes.len() - 1));
        if self.random.chance(70) {
            others.iter().for_each(|node| self.stop(*node));
        }
        wiped.iter().for_each(|node| self.replace_disk(*node, MemoryDisk::default(), "wipe"));
        self.random_partition();
        self.start_in_turn(wiped, Flag::None);
        self.pass(2_000 + 4 * u64::from(self.plan.election_ms));
        self.pause();
        if self.random.chance(20) {
            self.ledger.was_emptied = true;
            // A restored cluster has another ID than the new one. Servers report that from their
            // handshake, which the simulated network lacks.
            let is_restore = |raise: &RevisionRaise| raise.cause() == RecoveryCause::Restore;
            self.ledger.reports.has_alarm |= self.ledger.raises.iter().any(is_restore);
            self.start_in_turn(wiped, Flag::ForceBootstrap);
            self.pass(2_000 + 4 * u64::from(self.plan.election_ms));
            return MAY_STOP;
        }
        Promise { serves: wiped.len() < self.majority(), ..NO_LOSS }
    }

    /// A disk drops its latest synced writes, except to the file that records the log's end. The
    /// operator forces an only voter that then refuses to start.
    fn lost_records(&mut self) -> Promise {
        let node = self.shuffled()[0];
        let mut files = self.files(node);
        self.disturb();
        self.machines.kill(node);
        files.extend(self.files(node).into_iter().filter(|(name, _)| name.ends_with(LOG_END_FILE)));
        self.put_back(node, &files);
        self.machines.start(node, Flag::None);
        self.pause();
        if self.plan.nodes > 1 {
            return NO_LOSS;
        }
        self.wait(12, |it| it.serves(node) || !it.machines.is_running(node));
        if !self.machines.is_running(node) {
            self.start_interrupted(node, Flag::ForceNewCluster);
        }
        REPORTED_LOSS
    }

    /// All machines lose power, and a bare majority must recover without the others.
    fn power_failure(&mut self) -> Promise {
        self.disturb();
        let nodes = self.shuffled();
        self.cut_power(&nodes, 10);
        self.machines.partition(&[]);
        let returning = &nodes[..self.majority()];
        self.start_in_turn(returning, Flag::None);
        self.expect("a majority", |it| returning.iter().all(|node| it.serves(*node)));
        if let Some(raise) = self.ledger.reports.raises.first() {
            let detail = format!("a power failure has caused {raise:?}");
            self.ledger.fail(Property::Durability, detail);
        }
        NO_LOSS
    }

    fn majority(&self) -> usize {
        usize::from(self.plan.nodes) / 2 + 1
    }

    /// A random number from 1 to `max`.
    fn up_to(&mut self, max: usize) -> usize {
        1 + self.random.next_below(max as u64) as usize
    }

    fn shuffled(&mut self) -> Vec<NodeNumber> {
        let mut nodes = self.machines.numbers();
        nodes.sort_by_cached_key(|_| self.random.next_u64());
        nodes
    }

    /// Waits for up to five election timeouts.
    fn pause(&mut self) {
        let election = u64::from(self.plan.election_ms);
        let millis = log_uniform(&mut self.random, election / 5, 5 * election);
        self.pass(millis);
    }

    /// Heals the network or partitions it, with equal probability.
    fn random_partition(&mut self) {
        let nodes = self.shuffled();
        let count = if self.random.chance(50) { 0 } else { self.up_to(self.majority()) };
        self.machines.partition(&nodes[..count]);
    }

    /// Lets the clients write under changing partitions, so that the members' logs differ.
    fn disturb(&mut self) {
        for _ in 0..self.up_to(2) {
            self.random_partition();
            self.pause();
        }
    }

    /// Kills the process. Its machine either refuses connections or falls silent.
    fn stop(&mut self, node: NodeNumber) {
        self.machines.kill(node);
        self.machines.get_mut(node).is_powered = self.random.chance(50);
    }

    /// Cuts the power of each machine within its next `operations` disk operations.
    fn cut_power(&mut self, nodes: &[NodeNumber], operations: u64) {
        self.machines.note(format_args!("ACTION cut the power of {nodes:?}"));
        for node in nodes {
            let fault = Fault::PowerLoss(self.random.next_below(operations) as u32);
            self.machines.enqueue(0, *node, Input::Fault(fault));
            self.machines.get_mut(*node).is_powered = false;
        }
        self.wait(2, |it| nodes.iter().all(|node| !it.machines.is_running(*node)));
        nodes.iter().for_each(|node| self.machines.kill(*node));
    }

    /// Starts `node`. Sometimes its power fails during the start or soon after, and the operator
    /// repeats the command.
    fn start_interrupted(&mut self, node: NodeNumber, flag: Flag) {
        self.machines.start(node, flag);
        if self.random.chance(25) {
            self.cut_power(&[node], 40);
            self.machines.start(node, flag);
        }
    }

    fn start_in_turn(&mut self, nodes: &[NodeNumber], flag: Flag) {
        for node in nodes {
            self.start_interrupted(*node, flag);
            let millis = log_uniform(&mut self.random, 1, 2 * u64::from(self.plan.election_ms));
            self.pass(millis);
        }
    }

    fn files(&self, node: NodeNumber) -> DiskImage {
        image_from_disk(&self.machines.get(node).disk).expect("memory can be read")
    }

    fn put_back(&mut self, node: NodeNumber, files: &DiskImage) {
        let disk = disk_from_image(files).expect("memory takes what it is given");
        self.replace_disk(node, disk, "put older files on");
    }
}
