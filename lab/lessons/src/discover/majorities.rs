//! The majority overlap puzzle: find the smallest size at which two groups of nodes must overlap.

use std::collections::{BTreeMap, BTreeSet};

use coracle_lab::protocol::NodeNumber;

/// The cluster sizes to solve, in order.
pub const CLUSTER_SIZES: [NodeNumber; 2] = [5, 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupId {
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
    pub cluster_size: NodeNumber,
    pub group_size: NodeNumber,
    /// The members of each group, in the order in which they were picked.
    a: Vec<NodeNumber>,
    b: Vec<NodeNumber>,
    /// The smallest overlap that the learner has achieved for each group size.
    pub min_overlap_by_size: BTreeMap<NodeNumber, usize>,
    /// The verdict on the current size. Cleared when the learner changes anything.
    pub verdict: Option<Verdict>,
}

impl Puzzle {
    pub fn new(cluster_size: NodeNumber) -> Puzzle {
        let min_overlap_by_size = BTreeMap::new();
        Puzzle {
            cluster_size,
            group_size: 2,
            a: Vec::new(),
            b: Vec::new(),
            min_overlap_by_size,
            verdict: None,
        }
    }

    pub fn group(&self, side: GroupId) -> &[NodeNumber] {
        if side == GroupId::A { &self.a } else { &self.b }
    }

    pub fn overlap(&self) -> BTreeSet<NodeNumber> {
        self.a.iter().copied().filter(|node| self.b.contains(node)).collect()
    }

    /// Whether both groups have the chosen size.
    pub fn is_full(&self) -> bool {
        [&self.a, &self.b].iter().all(|group| group.len() == usize::from(self.group_size))
    }

    /// Changes the group size, keeping as many of the picked nodes as fit.
    pub fn resize(&mut self, size: NodeNumber) {
        self.group_size = size.clamp(1, self.cluster_size);
        self.a.truncate(self.group_size.into());
        self.b.truncate(self.group_size.into());
        self.on_change();
    }

    /// Adds a node to a group or removes it. If the group is full, its earliest-picked node is
    /// evicted.
    pub fn toggle(&mut self, side: GroupId, node: NodeNumber) {
        let group = if side == GroupId::A { &mut self.a } else { &mut self.b };
        if group.contains(&node) {
            group.retain(|it| *it != node);
        } else {
            group.push(node);
            group.drain(..group.len().saturating_sub(self.group_size.into()));
        }
        self.on_change();
    }

    /// Submits the current size as the answer. If it is too small, the groups are set to a
    /// counterexample.
    pub fn submit(&mut self) {
        let verdict = match self.group_size.cmp(&(self.cluster_size / 2 + 1)) {
            std::cmp::Ordering::Less => Verdict::TooSmall,
            std::cmp::Ordering::Equal => Verdict::Right,
            std::cmp::Ordering::Greater => Verdict::TooLarge,
        };
        if verdict == Verdict::TooSmall && !(self.is_full() && self.overlap().is_empty()) {
            self.a = (1..=self.group_size).collect();
            self.b = (self.group_size + 1..=2 * self.group_size).collect();
            self.on_change();
        }
        self.verdict = Some(verdict);
    }

    fn on_change(&mut self) {
        self.verdict = None;
        if self.is_full() {
            let shared = self.overlap().len();
            let fewest = self.min_overlap_by_size.entry(self.group_size).or_insert(shared);
            *fewest = shared.min(*fewest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn correct_answer_is_smallest_size_that_forces_overlap() {
        for nodes in CLUSTER_SIZES {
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
                let has_counterexample = puzzle.is_full() && puzzle.overlap().is_empty();
                assert_eq!(has_counterexample, expected == Verdict::TooSmall);
            }
        }
    }

    #[test]
    fn full_group_evicts_oldest_node_and_min_overlap_is_kept() {
        let mut puzzle = Puzzle::new(5);
        for (side, node) in [(GroupId::A, 1), (GroupId::A, 2), (GroupId::B, 2), (GroupId::B, 3)] {
            puzzle.toggle(side, node);
        }
        assert_eq!(puzzle.min_overlap_by_size, [(2, 1)].into());
        puzzle.toggle(GroupId::B, 4);
        assert_eq!(puzzle.group(GroupId::B), [3, 4]);
        puzzle.toggle(GroupId::B, 1);
        assert_eq!((puzzle.overlap(), &puzzle.min_overlap_by_size), ([1].into(), &[(2, 0)].into()));
    }
}
