//! Presets: sequences of actions in virtual time.
//!
//! A preset reads the laboratory's state with each frame and returns the next actions, because
//! they depend on which node leads. The engine records them like a visitor's actions.

use coracle_lab::protocol::{Action, Condition, Lab, MILLISECOND, Nanos, NodeNumber};

use crate::cluster_view::cluster::leader;
use crate::strings::labels::scenarios;

/// How many times the leader is disconnected.
const FLAP_COUNT: u32 = 4;
const ISOLATED_DURATION: Nanos = 2_500 * MILLISECOND;
const CONNECTED_DURATION: Nanos = 2_000 * MILLISECOND;
/// How long a node is down in a rolling restart, and how long it is given to recover.
const DOWNTIME: Nanos = 700 * MILLISECOND;
const RECOVERY_TIME: Nanos = 1_500 * MILLISECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    /// Partitions the leader into a minority. It cannot commit entries, and the majority elects
    /// another leader.
    LeaderInMinority,
    /// Partitions the cluster with the leader on the majority side.
    LeaderInMajority,
    FlappingLeader,
    RollingRestart,
}

impl Preset {
    pub(crate) const ALL: [Preset; 4] = [
        Preset::LeaderInMinority,
        Preset::LeaderInMajority,
        Preset::FlappingLeader,
        Preset::RollingRestart,
    ];

    /// The name and the description.
    pub(crate) fn name_and_description(self) -> (&'static str, &'static str) {
        match self {
            Preset::LeaderInMinority => scenarios::MINORITY,
            Preset::LeaderInMajority => scenarios::MAJORITY,
            Preset::FlappingLeader => scenarios::FLAPPING,
            Preset::RollingRestart => scenarios::ROLLING,
        }
    }

    /// The preset's ID, for tests and element IDs.
    pub(crate) fn id(self) -> &'static str {
        match self {
            Preset::LeaderInMinority => "minority",
            Preset::LeaderInMajority => "majority",
            Preset::FlappingLeader => "flapping",
            Preset::RollingRestart => "rolling",
        }
    }
}

/// A running preset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunningPreset {
    pub(crate) preset: Preset,
    /// The next step, and its earliest time.
    next: PresetStep,
    next_at: Nanos,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PresetStep {
    Partition,
    IsolateLeader { remaining: u32 },
    Reconnect { node: NodeNumber, remaining: u32 },
    Crash { remaining: Vec<NodeNumber> },
    Restart { node: NodeNumber, remaining: Vec<NodeNumber> },
    End,
}

impl RunningPreset {
    pub(crate) fn new(preset: Preset, lab: &Lab) -> RunningPreset {
        let next = match preset {
            Preset::LeaderInMinority | Preset::LeaderInMajority => PresetStep::Partition,
            Preset::FlappingLeader => PresetStep::IsolateLeader { remaining: FLAP_COUNT },
            // Restart the leader last, so that leadership changes only once.
            Preset::RollingRestart => {
                let leader = leader(lab);
                let mut remaining = running_nodes(lab);
                remaining.retain(|node| Some(*node) != leader);
                remaining.extend(leader);
                remaining.reverse();
                PresetStep::Crash { remaining }
            }
        };
        RunningPreset { preset, next, next_at: lab.time }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.next == PresetStep::End
    }

    /// Advances the preset, and returns the actions to execute now.
    pub(crate) fn advance(&mut self, lab: &Lab) -> Vec<Action> {
        if lab.time < self.next_at {
            return Vec::new();
        }
        match self.next.clone() {
            PresetStep::Partition => {
                let Some(groups) = partition_groups(lab, self.preset == Preset::LeaderInMajority)
                else {
                    return Vec::new();
                };
                self.next = PresetStep::End;
                vec![Action::Partition(groups)]
            }
            PresetStep::IsolateLeader { remaining: 0 } => {
                self.next = PresetStep::End;
                Vec::new()
            }
            PresetStep::IsolateLeader { remaining } => {
                let Some(node) = leader(lab) else { return Vec::new() };
                self.schedule(
                    PresetStep::Reconnect { node, remaining: remaining - 1 },
                    lab.time + ISOLATED_DURATION,
                );
                vec![Action::Isolate(node)]
            }
            PresetStep::Reconnect { node, remaining } => {
                self.schedule(
                    PresetStep::IsolateLeader { remaining },
                    lab.time + CONNECTED_DURATION,
                );
                let others = lab.nodes.iter().filter(|other| other.id != node);
                others.map(|other| Action::Mend(node, other.id)).collect()
            }
            PresetStep::Crash { mut remaining } => {
                // The previous node has had its recovery time, so crash the next one.
                let Some(node) = remaining.pop() else {
                    self.next = PresetStep::End;
                    return Vec::new();
                };
                self.schedule(PresetStep::Restart { node, remaining }, lab.time + DOWNTIME);
                vec![Action::Crash(node)]
            }
            PresetStep::Restart { node, remaining } => {
                self.schedule(PresetStep::Crash { remaining }, lab.time + RECOVERY_TIME);
                vec![Action::Restart(node)]
            }
            PresetStep::End => Vec::new(),
        }
    }

    fn schedule(&mut self, next: PresetStep, at: Nanos) {
        self.next = next;
        self.next_at = at;
    }
}

fn running_nodes(lab: &Lab) -> Vec<NodeNumber> {
    let up = lab.nodes.iter().filter(|node| node.condition == Condition::Up);
    up.map(|node| node.id).collect()
}

/// Divides the nodes into two groups. The leader's group is a majority, or the largest minority.
fn partition_groups(lab: &Lab, leader_in_majority: bool) -> Option<Vec<Vec<NodeNumber>>> {
    let leader = leader(lab)?;
    let present = lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
    let mut others: Vec<_> = present.map(|node| node.id).filter(|node| *node != leader).collect();
    // Start the groups after the leader, so that each is contiguous on the ring.
    let behind = others.iter().position(|node| *node > leader).unwrap_or(0);
    others.rotate_left(behind);
    let majority = others.len().div_ceil(2) + 1;
    let companions = match leader_in_majority {
        true => majority - 1,
        false => (others.len() + 1).saturating_sub(majority).saturating_sub(1),
    };
    let (with, without) = others.split_at(companions.min(others.len()));
    Some(vec![[&[leader], with].concat(), without.to_vec()])
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Role;
    use coracle_lab::protocol::NodeView;

    use super::*;

    fn lab(count: NodeNumber, leader: NodeNumber, time: Nanos) -> Lab {
        let node = |id| NodeView {
            id,
            condition: Condition::Up,
            role: if id == leader { Role::Leader } else { Role::Follower },
            ..NodeView::default()
        };
        Lab { time, nodes: (1..=count).map(node).collect(), ..Lab::default() }
    }

    #[test]
    fn partition_groups_depend_on_current_leader() {
        let five = lab(5, 4, 0);
        let acts = RunningPreset::new(Preset::LeaderInMinority, &five).advance(&five);
        assert_eq!(acts, [Action::Partition(vec![vec![4, 5], vec![1, 2, 3]])]);
        let acts = RunningPreset::new(Preset::LeaderInMajority, &five).advance(&five);
        assert_eq!(acts, [Action::Partition(vec![vec![4, 5, 1], vec![2, 3]])]);
    }

    #[test]
    fn a_partition_waits_for_a_leader() {
        let mut running = RunningPreset::new(Preset::LeaderInMinority, &lab(3, 0, 0));
        assert!(running.advance(&lab(3, 0, 1)).is_empty() && !running.is_finished());
        assert_eq!(running.advance(&lab(3, 1, 2)).len(), 1);
        assert!(running.is_finished());
    }

    #[test]
    fn flapping_isolates_the_current_leader() {
        let mut running = RunningPreset::new(Preset::FlappingLeader, &lab(3, 1, 0));
        assert_eq!(running.advance(&lab(3, 1, 0)), [Action::Isolate(1)]);
        assert!(running.advance(&lab(3, 2, ISOLATED_DURATION / 2)).is_empty());
        let mended = running.advance(&lab(3, 2, ISOLATED_DURATION));
        assert_eq!(mended, [Action::Mend(1, 2), Action::Mend(1, 3)]);
        assert_eq!(
            running.advance(&lab(3, 2, ISOLATED_DURATION + CONNECTED_DURATION)),
            [Action::Isolate(2)]
        );
    }

    #[test]
    fn a_rolling_restart_takes_the_leader_last() {
        let mut running = RunningPreset::new(Preset::RollingRestart, &lab(3, 2, 0));
        let mut acts = Vec::new();
        for step in 0..100 {
            acts.extend(running.advance(&lab(3, 2, step * 300 * MILLISECOND)));
        }
        let order = [1, 1, 3, 3, 2, 2].iter().enumerate().map(|(index, node)| match index % 2 {
            0 => Action::Crash(*node),
            _ => Action::Restart(*node),
        });
        assert_eq!(acts, order.collect::<Vec<_>>());
        assert!(running.is_finished());
    }
}
