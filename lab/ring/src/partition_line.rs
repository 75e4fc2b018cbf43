//! Finds the straight line between the two groups of a partitioned network.

use std::f64::consts::FRAC_PI_2;

use crate::NodeNumber;
use crate::geometry::Geometry;
use crate::plane::{Point, Rect};

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PartitionLine {
    pub start: Point,
    pub end: Point,
    /// The distance from the line to the centres of the nearest nodes.
    pub clearance: f64,
    /// The free area at one end of the line for the label "partition".
    pub label_area: Option<Rect>,
}

/// The size of the label "partition".
const LABEL_WIDTH: f64 = 62.0;
const LABEL_HEIGHT: f64 = 18.0;

/// Approximates a line with squares of this size, for overlap tests.
pub fn line_boxes(start: Point, end: Point, size: f64) -> impl Iterator<Item = Rect> {
    (0..=10).map(move |tenth| Rect::centred(start.lerp(end, f64::from(tenth) / 10.0), size, size))
}

/// The centroid of a group of nodes.
pub fn centroid(ring: &Geometry, group: &[NodeNumber]) -> Point {
    let places = || group.iter().filter_map(|node| ring.position(*node));
    let count = places().count().max(1) as f64;
    let x = places().map(|place| place.x).sum::<f64>() / count;
    Point { x, y: places().map(|place| place.y).sum::<f64>() / count }
}

/// The line between the groups of a partition. `None` unless there are exactly two groups, and a
/// line between them that touches no node.
pub(crate) fn partition_line(ring: &Geometry, groups: &[Vec<NodeNumber>]) -> Option<PartitionLine> {
    let [one, other] = groups else { return None };
    let centre = centroid(ring, &ring.plan.nodes);
    let across = centroid(ring, one).heading(centroid(ring, other));
    let level = |node: &NodeNumber| {
        let place = ring.position(*node).unwrap_or(centre);
        (place.x - centre.x) * across.cos() + (place.y - centre.y) * across.sin()
    };
    let last = one.iter().map(level).fold(f64::MIN, f64::max);
    let first = other.iter().map(level).fold(f64::MAX, f64::min);
    let clearance = (first - last) / 2.0;
    if clearance < ring.timer_radius() + 2.0 || ring.plan.is_row {
        return None;
    }
    let foot = centre.moved_towards(across, last + clearance);
    let half = centre.distance(ring.node_slots.first()?.at) + ring.radius;
    // Stop the line before it reaches a node's label or the edge of the picture.
    let labels: Vec<_> =
        ring.node_slots.iter().map(|it| ring.label_box(it.side).translated(it.at)).collect();
    let end = |heading: f64| {
        let points =
            (0..=20).map(|step| foot.moved_towards(heading, half * f64::from(step) / 20.0));
        let is_free = |point: &Point| ring.is_free(Rect::centred(*point, 14.0, 14.0), &labels);
        points.take_while(is_free).last().unwrap_or(foot)
    };
    let mut ends = [end(across - FRAC_PI_2), end(across + FRAC_PI_2)];
    ends.sort_by(|one, other| one.y.total_cmp(&other.y));
    let [start, end] = ends;
    let line: Vec<Rect> = line_boxes(start, end, 14.0).collect();
    let name_at = |end: Point| {
        let x = end.x + (LABEL_WIDTH / 2.0 + 10.0).copysign(end.x - centre.x);
        let near =
            |at| ring.free_area_near(Rect::centred(at, LABEL_WIDTH, LABEL_HEIGHT), 20, &line);
        near(Point { x, ..end }).or_else(|| near(Point { y: end.y - LABEL_HEIGHT, ..end }))
    };
    Some(PartitionLine {
        start,
        end,
        clearance,
        label_area: name_at(start).or_else(|| name_at(end)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::geometry::ring;

    #[test]
    fn the_line_has_one_group_on_each_side() {
        let ring = ring((540.0, 490.0), 7, &[]);
        let cut = partition_line(&ring, &[vec![1, 2, 3, 4, 5], vec![6, 7]]).unwrap();
        let is_left = |node| {
            let place = ring.position(node).unwrap();
            (cut.start.heading(place) - cut.start.heading(cut.end)).sin() > 0.0
        };
        assert!((2..=5).all(|node| is_left(node) == is_left(1)));
        assert!((6..=7).all(|node| is_left(node) != is_left(1)));
    }

    #[test]
    fn no_line_for_interleaved_groups_or_three_groups() {
        let ring = ring((540.0, 490.0), 5, &[]);
        assert_eq!(partition_line(&ring, &[vec![1, 3], vec![2, 4, 5]]), None);
        assert_eq!(partition_line(&ring, &[vec![1], vec![2], vec![3, 4, 5]]), None);
    }
}
