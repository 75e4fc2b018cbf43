//! Turns a line that the visitor has drawn across the ring into the groups of a partition.

use coracle_lab::protocol::NodeNumber;
use coracle_ring::geometry::{Geometry, NodeSlot};
use coracle_ring::plane::Point;

/// The length by which a stroke is extended. It exceeds the width of any picture.
const EXTENSION_LENGTH: f64 = 10_000.0;

/// Returns the two groups that the stroke separates. It may also enclose one of them. A stroke that
/// ends too early is extended, if it has crossed most links between the groups.
pub(crate) fn groups(ring: &Geometry, stroke: &[Point]) -> Option<Vec<Vec<NodeNumber>>> {
    let (first, last) = (*stroke.first()?, *stroke.last()?);
    let before = first.moved_towards(last.heading(first), EXTENSION_LENGTH);
    let extended =
        [&[before], stroke, &[last.moved_towards(first.heading(last), EXTENSION_LENGTH)]].concat();
    split_groups(ring, stroke, stroke, 1.0).or_else(|| split_groups(ring, &extended, stroke, 0.51))
}

/// The groups on either side of `line`, if `stroke` crosses at least the fraction `share` of the
/// links between them.
fn split_groups(
    ring: &Geometry,
    line: &[Point],
    stroke: &[Point],
    share: f64,
) -> Option<Vec<Vec<NodeNumber>>> {
    let origin = ring.node_slots.first()?.at;
    let (other, own): (Vec<&NodeSlot>, Vec<&NodeSlot>) =
        ring.node_slots.iter().partition(|seat| separates(line, origin, seat.at));
    let links = own.iter().flat_map(|one| other.iter().map(move |it| (one.at, it.at)));
    let crossed = links.filter(|(from, to)| separates(stroke, *from, *to)).count();
    let is_enough = crossed > 0 && crossed as f64 >= share * (own.len() * other.len()) as f64;
    let numbers = |seats: &[&NodeSlot]| seats.iter().map(|seat| seat.node).collect();
    is_enough.then(|| vec![numbers(&own), numbers(&other)])
}

/// Whether the line crosses the segment an odd number of times.
fn separates(line: &[Point], from: Point, to: Point) -> bool {
    let crosses = |piece: &&[Point]| {
        from.is_left_of(piece[0], piece[1]) != to.is_left_of(piece[0], piece[1])
            && piece[0].is_left_of(from, to) != piece[1].is_left_of(from, to)
    };
    line.windows(2).filter(crosses).count() % 2 == 1
}

#[cfg(test)]
mod tests {
    use std::f64::consts::TAU;

    use coracle_ring::geometry::LayoutPlan;
    use coracle_ring::plane::Viewport;

    use super::*;

    #[test]
    fn line_or_loop_partitions_the_ring_but_short_stroke_does_not() {
        let viewport = Viewport { width: 540.0, height: 490.0, rem: 16.0 };
        let nodes = (1..=5).collect();
        let ring = Geometry::new(LayoutPlan { viewport, nodes, ..LayoutPlan::default() });
        let between = |a, b| ring.position(a).unwrap().lerp(ring.position(b).unwrap(), 0.5);
        let (top, bottom) = (between(1, 5), between(3, 4));
        let across = |from, to| groups(&ring, &[from, to].map(|it| top.lerp(bottom, it)));
        let expected = Some(vec![vec![1, 2, 3], vec![4, 5]]);
        assert_eq!(across(-0.2, 1.2), expected);
        assert_eq!(across(1.2, 0.1), expected, "it ends before the last link");
        assert_eq!(across(-0.2, 0.05), None);
        assert_eq!(across(-0.4, -0.2), None);

        let node = ring.position(3).unwrap();
        let around: Vec<_> =
            (0..=12).map(|it| node.moved_towards(f64::from(it) * TAU / 12.0, 60.0)).collect();
        assert_eq!(groups(&ring, &around), Some(vec![vec![1, 2, 4, 5], vec![3]]));
    }
}
