//! The state of the whole laboratory, as the web UI sees it.

use coracle_core::trace::Role;

use super::Simulation;
use crate::cluster::NodeState;
use crate::protocol::{Condition, Lab, Nanos, NodeView, Speed};

/// How a run is being played, which the web UI shows with its state.
#[derive(Clone, Copy)]
pub(crate) struct Playback {
    pub(crate) speed: Speed,
    /// The end of the replay in progress, if any.
    pub(crate) replay_end: Option<Nanos>,
}

impl Simulation {
    pub(crate) fn lab(&self, playback: Playback) -> Lab {
        let Simulation { cluster, network, .. } = self;
        let view = |node: &NodeState| NodeView {
            log: cluster.logs.view(node.number()),
            ..node.view(|member| cluster.nodes.number_of(member))
        };
        Lab {
            time: self.now,
            repeated_until: playback.replay_end,
            speed: playback.speed,
            seed: cluster.settings().seed,
            nodes: cluster.nodes.iter().map(view).collect(),
            clients: self.clients.simulated.views(),
            links: network.links.views(),
            network: network.links.defaults(),
            hindered: network.links.restricted_directions(),
            heartbeat_ms: cluster.settings().heartbeat_ms,
            election_ms: cluster.settings().election_ms,
            violations: cluster.checker.violations().to_vec(),
            highest_commit: cluster.highest_commit(),
        }
    }

    /// Like `lab`, with the labels of the latest entries if the web UI displays the experiment.
    pub(crate) fn labelled_lab(&self, playback: Playback) -> Lab {
        let mut lab = self.lab(playback);
        if self.observer.has_pictures() {
            for node in &mut lab.nodes {
                self.observer.annotate(node);
                node.is_joining = self.membership.is_joining(node.id);
                if node.is_joining {
                    (node.condition, node.role) = (Condition::Starting, Role::Learner);
                }
            }
        }
        lab
    }

    /// Takes a snapshot of the cluster if it `has_changed`, or the diagram has since the last one.
    pub(crate) fn snapshot_for_diagram(&mut self, has_changed: bool, playback: Playback) {
        if let Some(at) = self.observer.take_snapshot_time(has_changed.then_some(self.now)) {
            self.observer.add_snapshot(at, self.labelled_lab(playback));
        }
    }
}
