//! An interval tree, which finds all key intervals that contain a given key.
//!
//! It is a balanced (AVL) search tree of intervals, sorted by start and then by end. Every node
//! also stores the greatest end in its subtree, so that a search can skip subtrees whose intervals
//! all end before the key:
//!
//! ```text
//! [d, k) max_end z
//!               /                \
//! [a, c) max_end c        [f, z) max_end z     search "e": left ends at c: skipped;
//!                                                  [d, k) hit; right starts after "e": skipped
//! ```
//!
//! The tree must stay balanced because clients choose the intervals. They could otherwise degrade
//! it into a list, whose linear searches would slow down the writes of all clients. The tree has
//! one node per distinct interval, however much the intervals overlap.
//!
//! Source: Cormen et al., "Introduction to Algorithms", section 17.3 (interval trees).

use std::cmp::Ordering;

use bytes::Bytes;

/// A map from key intervals to values. An interval without an end is unbounded.
pub(super) struct IntervalTree<V> {
    root: Link<V>,
}

type Link<V> = Option<Box<Node<V>>>;

struct Node<V> {
    start: Bytes,
    end: Option<Bytes>,
    /// The largest end in this subtree.
    max_end: Option<Bytes>,
    height: usize,
    left: Link<V>,
    right: Link<V>,
    value: V,
}

impl<V> Default for IntervalTree<V> {
    fn default() -> IntervalTree<V> {
        IntervalTree { root: None }
    }
}

impl<V: Default> IntervalTree<V> {
    /// Changes the value of an interval, which has the default value before the first change.
    pub(super) fn update(
        &mut self,
        start: &Bytes,
        end: Option<&Bytes>,
        change: &mut dyn FnMut(&mut V),
    ) {
        self.root = Some(update(self.root.take(), start, end, change));
    }

    /// Changes the value of an interval, if it exists, and removes it if `change` returns true.
    pub(super) fn remove_if(
        &mut self,
        start: &Bytes,
        end: Option<&Bytes>,
        change: &mut dyn FnMut(&mut V) -> bool,
    ) {
        self.root = remove_if(self.root.take(), start, end, change);
    }

    /// Calls `visitor` with the values of all intervals that contain `key`, in order.
    pub(super) fn visit(&self, key: &[u8], visitor: &mut dyn FnMut(&V)) {
        visit(&self.root, key, visitor);
    }
}

fn visit<V>(link: &Link<V>, key: &[u8], visitor: &mut dyn FnMut(&V)) {
    let Some(node) = link else { return };
    if !ends_after(node.max_end.as_ref(), key) {
        return;
    }
    visit(&node.left, key, visitor);
    if node.start <= key {
        if ends_after(node.end.as_ref(), key) {
            visitor(&node.value);
        }
        visit(&node.right, key, visitor);
    }
}

fn update<V: Default>(
    link: Link<V>,
    start: &Bytes,
    end: Option<&Bytes>,
    change: &mut dyn FnMut(&mut V),
) -> Box<Node<V>> {
    let Some(mut node) = link else {
        let (start, end) = (start.clone(), end.cloned());
        let (max_end, value) = (end.clone(), V::default());
        let mut node =
            Box::new(Node { start, end, max_end, height: 1, left: None, right: None, value });
        change(&mut node.value);
        return node;
    };
    match node.compare(start, end) {
        Ordering::Less => node.left = Some(update(node.left.take(), start, end, change)),
        Ordering::Greater => node.right = Some(update(node.right.take(), start, end, change)),
        Ordering::Equal => change(&mut node.value),
    }
    rebalance(node)
}

fn remove_if<V>(
    link: Link<V>,
    start: &Bytes,
    end: Option<&Bytes>,
    change: &mut dyn FnMut(&mut V) -> bool,
) -> Link<V> {
    let mut node = link?;
    match node.compare(start, end) {
        Ordering::Less => node.left = remove_if(node.left.take(), start, end, change),
        Ordering::Greater => node.right = remove_if(node.right.take(), start, end, change),
        Ordering::Equal if change(&mut node.value) => return join_subtrees(node.left, node.right),
        Ordering::Equal => {}
    }
    Some(rebalance(node))
}

/// Joins two trees whose heights differ by at most one. All intervals of `left` must be before
/// those of `right`.
fn join_subtrees<V>(left: Link<V>, right: Link<V>) -> Link<V> {
    let Some(right) = right else { return left };
    let (mut first, rest) = take_first(right);
    first.left = left;
    first.right = rest;
    Some(rebalance(first))
}

/// Splits a tree into its first node and the rest.
fn take_first<V>(mut node: Box<Node<V>>) -> (Box<Node<V>>, Link<V>) {
    match node.left.take() {
        None => {
            let rest = node.right.take();
            (node, rest)
        }
        Some(left) => {
            let (first, rest) = take_first(left);
            node.left = rest;
            (first, Some(rebalance(node)))
        }
    }
}

fn height<V>(link: &Link<V>) -> usize {
    link.as_ref().map_or(0, |node| node.height)
}

/// Restores the balance of `node` and its derived fields. Its subtrees must be valid.
fn rebalance<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    if height(&node.left) > height(&node.right) + 1 {
        node.left = node.left.map(|left| {
            if height(&left.right) > height(&left.left) { rotate_left(left) } else { left }
        });
        return rotate_right(node);
    }
    if height(&node.right) > height(&node.left) + 1 {
        node.right = node.right.map(|right| {
            if height(&right.left) > height(&right.right) { rotate_right(right) } else { right }
        });
        return rotate_left(node);
    }
    node.refresh();
    node
}

/// Rotates left: the right child, if there is one, becomes the root.
fn rotate_left<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    let Some(mut right) = node.right.take() else { return node };
    node.right = right.left.take();
    node.refresh();
    right.left = Some(node);
    right.refresh();
    right
}

/// Rotates right: the left child, if there is one, becomes the root.
fn rotate_right<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    let Some(mut left) = node.left.take() else { return node };
    node.left = left.right.take();
    node.refresh();
    left.right = Some(node);
    left.refresh();
    left
}

impl<V> Node<V> {
    /// Compares the interval from `start` to `end` with this one.
    fn compare(&self, start: &Bytes, end: Option<&Bytes>) -> Ordering {
        start.cmp(&self.start).then_with(|| compare_ends(end, self.end.as_ref()))
    }

    /// Recomputes the fields that depend on the children.
    fn refresh(&mut self) {
        let mut max_end = &self.end;
        for child in [&self.left, &self.right].into_iter().flatten() {
            if compare_ends(child.max_end.as_ref(), max_end.as_ref()).is_gt() {
                max_end = &child.max_end;
            }
        }
        self.max_end = max_end.clone();
        self.height = 1 + height(&self.left).max(height(&self.right));
    }
}

/// Compares two ends; a missing one is the largest.
fn compare_ends(end: Option<&Bytes>, other: Option<&Bytes>) -> Ordering {
    match (end, other) {
        (Some(end), Some(other)) => end.cmp(other),
        (end, other) => end.is_none().cmp(&other.is_none()),
    }
}

/// Whether an interval with this exclusive end (`None` if it has none) extends beyond `key`.
fn ends_after(end: Option<&Bytes>, key: &[u8]) -> bool {
    end.is_none_or(|end| end > key)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks order, balance and derived fields of every node; returns the height and the number of
    /// nodes.
    fn check(link: &Link<usize>) -> (usize, usize) {
        let Some(node) = link else { return (0, 0) };
        let (left, right) = (check(&node.left), check(&node.right));
        assert_eq!(node.height, 1 + left.0.max(right.0));
        assert!(left.0.abs_diff(right.0) <= 1);
        let ends = [&node.left, &node.right].into_iter().flatten().map(|child| &child.max_end);
        let max_end = ends.chain([&node.end]).max_by(|a, b| compare_ends(a.as_ref(), b.as_ref()));
        assert_eq!(Some(&node.max_end), max_end);
        for (child, order) in [(&node.left, Ordering::Less), (&node.right, Ordering::Greater)] {
            if let Some(child) = child {
                assert_eq!(node.compare(&child.start, child.end.as_ref()), order);
            }
        }
        (node.height, 1 + left.1 + right.1)
    }

    #[test]
    fn tree_search_matches_linear_scan() {
        let mut random = 42u64;
        let mut draw = move |bound: u64| {
            random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (random >> 33) % bound
        };
        let key = |number: u64| Bytes::from(format!("{number:03}"));
        let mut tree = IntervalTree::<usize>::default();
        let mut list: Vec<(Bytes, Option<Bytes>, usize)> = Vec::new();
        for _ in 0..4000 {
            let start = draw(60);
            let end = (draw(8) > 0).then(|| key(start + 1 + draw(20)));
            let start = key(start);
            let position = list.iter().position(|(s, e, _)| (s, e) == (&start, &end));
            if draw(2) == 0 {
                tree.update(&start, end.as_ref(), &mut |count| *count += 1);
                match position {
                    Some(position) => list[position].2 += 1,
                    None => list.push((start, end, 1)),
                }
            } else {
                tree.remove_if(&start, end.as_ref(), &mut |count| {
                    *count -= 1;
                    *count == 0
                });
                if let Some(position) = position {
                    list[position].2 -= 1;
                    list.retain(|(_, _, count)| *count > 0);
                }
            }
            assert_eq!(check(&tree.root).1, list.len());
            let probe = key(draw(85));
            let mut found = 0;
            tree.visit(&probe, &mut |count| found += *count);
            let expected = list.iter().filter(|(start, end, _)| {
                *start <= probe && end.as_ref().is_none_or(|end| *end > probe)
            });
            assert_eq!(found, expected.map(|(_, _, count)| count).sum());
        }
    }

    #[test]
    fn stays_balanced_when_intervals_are_inserted_in_order() {
        let mut tree = IntervalTree::<usize>::default();
        for number in 0..4096 {
            let start = Bytes::from(format!("{number:04}"));
            tree.update(&start, None, &mut |count| *count += 1);
        }
        let (height, nodes) = check(&tree.root);
        assert_eq!(nodes, 4096);
        assert!(height <= 14, "height {height}");
    }
}
