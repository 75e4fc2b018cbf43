//! The nodes of a run, as seen from outside: it starts and kills their processes, and follows what
//! they report. The processes themselves run in the host, which gets [`Task`]s for them.
//!
//! | module | holds |
//! |---|---|
//! | this file | starts and ends processes, and observes their steps |
//! | `disks` | disk faults, wipes and restores |
//! | `nodes`, `node_state` | the table of nodes, and one of its rows |
//! | `logs`, `process_logs` | each node's Raft log and log output |

mod disks;
mod logs;
mod node_state;
mod nodes;
mod process_logs;

use std::collections::VecDeque;

use coracle_core::trace::Event;

use self::logs::RaftLogs;
pub(crate) use self::logs::is_traced;
pub(crate) use self::node_state::{NodeState, StartFlags};
pub(crate) use self::nodes::Nodes;
use self::process_logs::ProcessLogs;
use crate::clients::Clients;
use crate::experiment::{BootConfig, ClusterMetadata};
use crate::node::NORMAL_RATE;
use crate::protocol::queries::Query;
use crate::protocol::{
    Condition, DiskImage, ExitReason, Input, MAX_NODES, Nanos, NodeNumber, NodeSetup, NodeStatus,
    Settings, Task, TimeoutBand,
};
use crate::safety::SafetyChecker;
use crate::seeds::{derive_seed, process_seed};

/// The nodes, and the settings with which their processes start.
pub struct Cluster {
    pub(crate) nodes: Nodes,
    pub(crate) logs: RaftLogs,
    pub(crate) process_logs: ProcessLogs,
    pub(crate) checker: SafetyChecker,
    boot: BootConfig,
    /// How many times a cluster was started on these disks before.
    boots: u64,
    /// The members with which the cluster was bootstrapped.
    initial_members: Vec<NodeNumber>,
    /// Whether all nodes start with self-healing enabled.
    self_healing: bool,
    /// The only node that may campaign, while a replay steers the elections.
    only_candidate: Option<NodeNumber>,
    /// The highest commit index so far; see
    /// [`Lab::highest_commit`](crate::protocol::Lab::highest_commit).
    highest_commit: u64,
    /// The highest revision that any node has had, also in a cluster that was replaced since.
    highest_revision: i64,
    tasks: VecDeque<Task>,
}

impl Cluster {
    /// Starts the nodes that have a disk.
    pub(crate) fn new(boot: BootConfig) -> Cluster {
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let memory = memory.unwrap_or_else(|| ClusterMetadata::of_new_cluster(&boot.settings));
        let mut cluster = Cluster {
            nodes: Nodes::new(&memory.nodes, boot.settings.disk_latency_us),
            logs: RaftLogs::default(),
            process_logs: ProcessLogs::default(),
            checker: SafetyChecker::default(),
            boot,
            boots: memory.boots,
            initial_members: memory.initial,
            self_healing: false,
            only_candidate: None,
            highest_commit: 0,
            highest_revision: 0,
            tasks: VecDeque::new(),
        };
        for number in cluster.nodes.numbers() {
            if !cluster.nodes.entry(number).disk_lost {
                let image = cluster.boot.disks.get(&number).cloned().unwrap_or_default();
                cluster.spawn(number, Some(image), 0);
            }
        }
        cluster
    }

    /// Makes the host first end the processes of `previous`, and delete the disks that only it has.
    pub(crate) fn take_over_from(&mut self, previous: &Cluster) {
        let running = previous.nodes.iter().filter(|node| node.has_process());
        let kills = running.map(|node| Task::Kill { node: node.number });
        let unused = previous.nodes.iter().filter(|node| !self.nodes.contains(node.number));
        let deletions = unused.map(|node| Task::DeleteDisk { node: node.number });
        self.tasks = kills.chain(deletions).chain(self.tasks.drain(..)).collect();
    }

    pub(crate) fn boot(&self) -> &BootConfig {
        &self.boot
    }

    pub fn settings(&self) -> &Settings {
        &self.boot.settings
    }

    /// The seed of this run, which differs for each start on the same disks.
    pub(crate) fn seed(&self) -> u64 {
        derive_seed(self.boot.settings.seed, self.boots)
    }

    pub(crate) fn initial_members(&self) -> &[NodeNumber] {
        &self.initial_members
    }

    pub(crate) fn highest_commit(&self) -> u64 {
        self.highest_commit
    }

    pub(crate) fn highest_revision(&self) -> i64 {
        self.highest_revision
    }

    pub(crate) fn only_candidate(&self) -> Option<NodeNumber> {
        self.only_candidate
    }

    pub(crate) fn set_only_candidate(&mut self, candidate: Option<NodeNumber>, now: Nanos) {
        self.only_candidate = candidate;
        for node in self.nodes.numbers() {
            let is_held_back = candidate.is_some_and(|candidate| candidate != node);
            self.nodes.entry(node).queue_input(now, Input::HoldBack(is_held_back));
        }
    }

    pub(crate) fn set_self_healing(&mut self, is_enabled: bool) {
        self.self_healing = is_enabled;
    }

    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub(crate) fn take_tasks(&mut self) -> Vec<Task> {
        self.tasks.drain(..).collect()
    }

    /// Makes the host query the node's process.
    pub(crate) fn query(&mut self, node: NodeNumber, query: Query) {
        self.tasks.push_back(Task::Query { node, query });
    }

    /// Starts the node's process.
    pub(crate) fn spawn(&mut self, node: NodeNumber, image: Option<DiskImage>, now: Nanos) {
        let image = image.or(self.nodes.entry(node).image.take());
        self.tasks.push_back(Task::Spawn { node, image });
        if self.nodes.entry(node).is_superseded {
            self.checker.disable();
        }
        let initial = self.initial_cluster_of(node);
        let settings = &self.boot.settings;
        let (heartbeat_ms, election_ms) = (settings.heartbeat_ms, settings.election_ms);
        let (snapshot_count, mut tuning) = (settings.snapshot_count, settings.tuning);
        let self_healing = self.self_healing;
        let later_timeouts = later_timeouts(settings, node);
        let first_leader = settings.leader;
        let is_held_back = self.only_candidate.is_some_and(|candidate| candidate != node);
        let seed = self.seed();
        let state = self.nodes.entry(node);
        tuning.quota_bytes = state.quota_bytes.unwrap_or(tuning.quota_bytes);
        state.incarnation += 1;
        state.condition = Condition::Starting;
        let setup = NodeSetup {
            number: node,
            seed: process_seed(seed, node, state.incarnation),
            incarnation: state.incarnation,
            initial,
            existing: state.joins_existing,
            heartbeat_ms,
            election_ms: state.election_ms.unwrap_or(election_ms),
            snapshot_count,
            tuning,
            disk: state.disk,
            tamper: state.pending_tampering.take(),
            force_new_cluster: state.force_new_cluster,
            force_bootstrap: std::mem::take(&mut state.force_bootstrap),
            accept_data_loss: false,
            clock_ahead_ms: 0,
            is_wiped: state.is_wiped,
            self_healing: self_healing || state.self_healing,
            first_timeout: match first_leader.filter(|_| now == 0) {
                Some(leader) => TimeoutBand::ranked(usize::from(leader != node), 2),
                None => later_timeouts,
            },
            later_timeouts,
        };
        let permille = state.clock_permille;
        state.inputs.push((now, Input::Start(Box::new(setup))));
        if permille != NORMAL_RATE {
            state.inputs.push((now, Input::Clock { permille }));
        }
        if is_held_back {
            state.inputs.push((now, Input::HoldBack(true)));
        }
        self.save_metadata();
    }

    /// The members in the node's `--initial-cluster` setting.
    fn initial_cluster_of(&self, node: NodeNumber) -> Vec<NodeNumber> {
        match self.nodes.get(node) {
            Some(state) if !state.joins_existing => self.initial_members.clone(),
            _ => self.nodes.numbers(),
        }
    }

    /// Ends the node's process, without notice to its peers.
    pub(crate) fn crash(&mut self, node: NodeNumber, condition: Condition, clients: &mut Clients) {
        if self.nodes.entry(node).has_process() {
            self.tasks.push_back(Task::Kill { node });
            clients.disconnect(node);
            self.logs.on_crash(node);
        }
        self.nodes.entry(node).on_exit(condition);
    }

    /// Handles a node process that has exited on its own.
    pub(crate) fn on_exit(
        &mut self,
        node: NodeNumber,
        reason: ExitReason,
        now: Nanos,
        clients: &mut Clients,
    ) {
        match reason {
            ExitReason::Removed => {
                self.crash(node, Condition::Removed, clients);
                self.remove_node(node);
            }
            ExitReason::Damaged => {
                self.crash(node, Condition::Down, clients);
                self.spawn(node, None, now);
            }
            ExitReason::Failed(reason) => self.crash(node, Condition::Stopped(reason), clients),
        }
    }

    /// Removes the data of a node that was removed from the cluster.
    pub(crate) fn remove_node(&mut self, node: NodeNumber) {
        self.logs.on_disk_lost(node);
        self.nodes.remove(node);
        self.tasks.push_back(Task::DeleteDisk { node });
        self.save_metadata();
    }

    /// Saves the metadata that is needed to resume this cluster after a page reload.
    pub(crate) fn save_metadata(&mut self) {
        let memory = ClusterMetadata {
            settings: self.boot.settings.clone(),
            boots: self.boots + 1,
            nodes: self.nodes.metadata(),
            initial: self.initial_members.clone(),
        };
        if let Ok(text) = serde_json::to_string(&memory) {
            self.tasks.retain(|task| !matches!(task, Task::SaveMetadata(_)));
            self.tasks.push_back(Task::SaveMetadata(text));
        }
    }

    /// Asks the leader, if there is one, to transfer its leadership.
    pub(crate) fn transfer_leadership(&mut self, to: NodeNumber, now: Nanos) {
        if let Some(leader) = self.nodes.leader() {
            self.nodes.entry(leader).queue_input(now, Input::Transfer { to });
        }
    }

    /// Follows an event of `node`.
    pub(crate) fn on_event(&mut self, node: NodeNumber, event: &Event) -> Option<Finding> {
        if let (Event::Voted { term, candidate, .. }, Some(state)) =
            (event, self.nodes.get_mut(node))
        {
            state.record_vote_cast(*term, *candidate);
        }
        self.logs.on_event(node, event);
        // A forced node leaves the history that the checker knows.
        if self.nodes.get(node).is_some_and(|state| state.force_new_cluster) {
            return matches!(event, Event::Started { .. }).then_some(Finding::ClusterForced);
        }
        self.checker.on_event(node, event).map(Finding::Violation)
    }

    /// Stores a node's status and next timer after a step. Returns the reason if it has exited.
    pub(crate) fn on_step(
        &mut self,
        node: NodeNumber,
        status: NodeStatus,
        next_timer: Option<Nanos>,
    ) -> Option<ExitReason> {
        let state = self.nodes.get_mut(node).filter(|state| state.has_process())?;
        state.next_timer = next_timer;
        self.highest_commit = self.highest_commit.max(status.commit);
        self.highest_revision = self.highest_revision.max(status.revision);
        state.update_status(status)
    }
}

/// What an event means for the whole cluster.
pub(crate) enum Finding {
    /// The node has started with `--force-new-cluster`.
    ClusterForced,
    /// The event violates a safety property.
    Violation(String),
}

/// The band of a node's election timeouts, by its place in [`Settings::successors`].
fn later_timeouts(settings: &Settings, node: NodeNumber) -> TimeoutBand {
    let listed = &settings.successors[..settings.successors.len().min(MAX_NODES.into())];
    let has_unlisted = listed.len() < settings.nodes.into();
    let count = listed.len() + usize::from(has_unlisted);
    match listed.iter().position(|it| *it == node) {
        Some(rank) => TimeoutBand::ranked(rank, count),
        None if listed.is_empty() => TimeoutBand::WHOLE,
        None => TimeoutBand::ranked(count - 1, count),
    }
}
