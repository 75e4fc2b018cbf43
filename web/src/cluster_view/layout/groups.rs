//! Determines whether the cut links partition the network into groups.

use coracle_lab::protocol::{LinkView, NodeNumber};

/// The groups into which cut links divide the nodes, in the order of the ring. Empty if all nodes
/// are connected, or if the cut links are not exactly those between groups.
pub(crate) fn groups(nodes: &[NodeNumber], links: &[LinkView]) -> Vec<Vec<NodeNumber>> {
    let is_cut = |from: NodeNumber, to: NodeNumber| {
        links.iter().any(|way| way.cut && way.from == from && way.to == to)
    };
    let mut groups: Vec<Vec<NodeNumber>> = Vec::new();
    for node in nodes {
        let ways = |other: &NodeNumber| [is_cut(*node, *other), is_cut(*other, *node)];
        let mut home = None;
        for (index, group) in groups.iter().enumerate() {
            if group.iter().all(|other| ways(other) == [false, false]) && home.is_none() {
                home = Some(index);
            } else if !group.iter().all(|other| ways(other) == [true, true]) {
                return Vec::new();
            }
        }
        match home {
            Some(index) => groups[index].push(*node),
            None => groups.push(vec![*node]),
        }
    }
    if groups.len() < 2 { Vec::new() } else { groups }
}

/// Whether the nodes of each group are neighbours on the ring.
pub(crate) fn are_contiguous(nodes: &[NodeNumber], groups: &[Vec<NodeNumber>]) -> bool {
    let group_of = |node: &NodeNumber| groups.iter().position(|group| group.contains(node));
    let next = nodes.iter().cycle().skip(1);
    let borders = nodes.iter().zip(next).filter(|(one, next)| group_of(one) != group_of(next));
    borders.count() == groups.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut_links(pairs: &[(NodeNumber, NodeNumber)]) -> Vec<LinkView> {
        let ways = pairs.iter().flat_map(|(a, b)| [(*a, *b), (*b, *a)]);
        ways.map(|(from, to)| LinkView { from, to, cut: true, own: None }).collect()
    }

    #[test]
    fn only_a_complete_partition_has_groups() {
        let nodes = [1, 2, 3, 4];
        let whole: [Vec<NodeNumber>; 0] = [];
        assert_eq!(groups(&nodes, &[]), whole);
        assert_eq!(groups(&nodes, &cut_links(&[(1, 2)])), whole);
        let halves = cut_links(&[(1, 3), (1, 4), (2, 3), (2, 4)]);
        assert_eq!(groups(&nodes, &halves), [[1, 2], [3, 4]]);
        assert_eq!(groups(&nodes, &halves[1..]), whole, "one way is left");
        let alone = cut_links(&[(4, 1), (4, 2), (4, 3)]);
        assert_eq!(groups(&nodes, &alone), [vec![1, 2, 3], vec![4]]);
        assert_eq!(groups(&[1, 2], &cut_links(&[(1, 2)])), [[1], [2]]);
    }

    #[test]
    fn groups_are_contiguous_or_interleaved() {
        let nodes = [1, 2, 3, 4];
        assert!(are_contiguous(&nodes, &[vec![1, 4], vec![2, 3]]));
        assert!(!are_contiguous(&nodes, &[vec![1, 3], vec![2, 4]]));
        assert!(are_contiguous(&nodes, &[vec![1], vec![2], vec![3, 4]]));
    }
}
