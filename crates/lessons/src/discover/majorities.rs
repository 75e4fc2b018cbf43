//! The puzzle of two majorities: the learner picks two groups of equal size, tries to keep them
//! apart, and finds the smallest size at which that is impossible.

use std::collections::{BTreeMap, BTreeSet};

use coracle_lab::protocol::NodeNumber;

/// The cluster sizes to solve, in order.
pub const CLUSTERS: [NodeNumber; 2] = [5, 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    A,
    B,
}

/// The verdict on the learner's answer to "What is the smallest size at which the groups must
/// overlap?"
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Two groups of this size can be disjoint.
    TooSmall,
    Right,
    /// Groups of this size must overlap, but so must smaller ones.
    TooLarge,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Puzzle {
    pub nodes: NodeNumber,
    pub size: NodeNumber,
    /// The members of each group, in the order in which they were picked.
    a: Vec<NodeNumber>,
    b: Vec<NodeNumber>,
    /// The smallest overlap that the learner has achieved for each group size.
    pub fewest_shared: BTreeMap<NodeNumber, usize>,
    /// The verdict on the current size. Cleared when the learner changes anything.
    pub verdict: Option<Verdict>,
}

impl Puzzle {
    pub fn new(nodes: NodeNumber) -> Puzzle {
        let fewest_shared = BTreeMap::new();
        Puzzle { nodes, size: 2, a: Vec::new(), b: Vec::new(), fewest_shared, verdict: None }
    }

    pub fn group(&self, side: Side) -> &[NodeNumber] {
        if side == Side::A { &self.a } else { &self.b }
    }

    pub fn shared(&self) -> BTreeSet<NodeNumber> {
        self.a.iter().copied().filter(|node| self.b.contains(node)).collect()
    }

    /// Whether both groups have the chosen size.
    pub fn is_full(&self) -> bool {
        [&self.a, &self.b].iter().all(|group| group.len() == usize::from(self.size))
    }

    /// Changes the group size, keeping as many of the picked nodes as fit.
    pub fn resize(&mut self, size: NodeNumber) {
        self.size = size.clamp(1, self.nodes);
        self.a.truncate(self.size.into());
        self.b.truncate(self.size.into());
        self.on_change();
    }

    /// Adds a node to a group or removes it. A full group drops its oldest node to make room.
    pub fn toggle(&mut self, side: Side, node: NodeNumber) {
        let group = if side == Side::A { &mut self.a } else { &mut self.b };
        if group.contains(&node) {
            group.retain(|it| *it != node);
        } else {
            group.push(node);
            group.drain(..group.len().saturating_sub(self.size.into()));
        }
        self.on_change();
    }

    /// Submits the current size as the answer. If it is too small, the groups are set to a
    /// counterexample.
    pub fn submit(&mut self) {
        let verdict = match self.size.cmp(&(self.nodes / 2 + 1)) {
            std::cmp::Ordering::Less => Verdict::TooSmall,
            std::cmp::Ordering::Equal => Verdict::Right,
            std::cmp::Ordering::Greater => Verdict::TooLarge,
        };
        if verdict == Verdict::TooSmall && !(self.is_full() && self.shared().is_empty()) {
            self.a = (1..=self.size).collect();
            self.b = (self.size + 1..=2 * self.size).collect();
            self.on_change();
        }
        self.verdict = Some(verdict);
    }

    fn on_change(&mut self) {
        self.verdict = None;
        if self.is_full() {
            let shared = self.shared().len();
            let fewest = self.fewest_shared.entry(self.size).or_insert(shared);
            *fewest = shared.min(*fewest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_right_size_is_the_smallest_at_which_all_pairs_of_groups_overlap() {
        for nodes in CLUSTERS {
            let must_overlap = |size: NodeNumber| {
                let size = u32::from(size);
                let groups = || (0_u32..1 << nodes).filter(|set| set.count_ones() == size);
                groups().all(|a| groups().all(|b| a & b != 0))
            };
            for size in 1..=nodes {
                let mut puzzle = Puzzle::new(nodes);
                puzzle.resize(size);
                puzzle.submit();
                let expected = match (must_overlap(size), must_overlap(size - 1)) {
                    (false, _) => Verdict::TooSmall,
                    (true, false) => Verdict::Right,
                    (true, true) => Verdict::TooLarge,
                };
                assert_eq!(puzzle.verdict, Some(expected), "{size} of {nodes}");
                let has_counterexample = puzzle.is_full() && puzzle.shared().is_empty();
                assert_eq!(has_counterexample, expected == Verdict::TooSmall);
            }
        }
    }

    #[test]
    fn a_full_group_drops_its_oldest_node_and_the_best_attempt_is_kept() {
        let mut puzzle = Puzzle::new(5);
        for (side, node) in [(Side::A, 1), (Side::A, 2), (Side::B, 2), (Side::B, 3)] {
            puzzle.toggle(side, node);
        }
        assert_eq!(puzzle.fewest_shared, [(2, 1)].into());
        puzzle.toggle(Side::B, 4);
        assert_eq!(puzzle.group(Side::B), [3, 4]);
        puzzle.toggle(Side::B, 1);
        assert_eq!((puzzle.shared(), &puzzle.fewest_shared), ([1].into(), &[(2, 0)].into()));
    }
}
