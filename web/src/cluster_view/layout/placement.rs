//! Positions a popover: next to its anchor, inside the window, and covering as little of the
//! picture as possible.

use coracle_ring::plane::{Point, Rect};

/// The distance from the anchor, and from the edges of the window.
const ANCHOR_GAP: f64 = 10.0;
const WINDOW_MARGIN: f64 = 12.0;
/// How far the popover may shift up or down to avoid an obstacle.
const VERTICAL_SHIFT_MAX: f64 = 24.0;

/// Returns the popover's top left corner. Each obstacle has a weight: the cost of covering one
/// pixel of it.
pub(crate) fn place_popover(
    anchor: Rect,
    (width, height): (f64, f64),
    window: (f64, f64),
    obstacles: &[(Rect, f64)],
) -> Point {
    let (left, right) = (anchor.x - ANCHOR_GAP - width, anchor.right() + ANCHOR_GAP);
    let (above, below) = (anchor.y - ANCHOR_GAP - height, anchor.bottom() + ANCHOR_GAP);
    let middle = anchor.y + (anchor.height - height) / 2.0;
    let centre = anchor.x + (anchor.width - width) / 2.0;
    let corners = [
        (right, middle),
        (left, middle),
        (centre, above),
        (centre, below),
        (anchor.x, above),
        (anchor.right() - width, above),
        (anchor.x, below),
        (anchor.right() - width, below),
        (right, middle - VERTICAL_SHIFT_MAX),
        (left, middle - VERTICAL_SHIFT_MAX),
        (right, middle + VERTICAL_SHIFT_MAX),
        (left, middle + VERTICAL_SHIFT_MAX),
    ];
    let inside = |(x, y): (f64, f64)| {
        let x = x.min(window.0 - width - WINDOW_MARGIN).max(WINDOW_MARGIN);
        Rect { x, y: y.min(window.1 - height - WINDOW_MARGIN).max(WINDOW_MARGIN), width, height }
    };
    let cost = |place: &Rect| {
        let covered = obstacles.iter().map(|(other, weight)| other.overlap(*place) * weight);
        covered.sum::<f64>() + 1_000.0 * anchor.overlap(*place)
    };
    let best =
        corners.map(inside).into_iter().min_by(|one, other| cost(one).total_cmp(&cost(other)));
    best.map_or_else(Point::default, |place| Point { x: place.x, y: place.y })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn square(x: f64, y: f64) -> Rect {
        Rect { x, y, width: 60.0, height: 60.0 }
    }

    #[test]
    fn the_popover_avoids_other_nodes_and_the_edges() {
        let place = |anchor, obstacles: &[_]| {
            place_popover(anchor, (200.0, 40.0), (900.0, 600.0), obstacles)
        };
        assert_eq!(place(square(400.0, 300.0), &[]), Point { x: 470.0, y: 310.0 });
        assert_eq!(place(square(400.0, 300.0), &[(square(500.0, 300.0), 1.0)]).x, 190.0);
        assert_eq!(place(square(820.0, 300.0), &[]).x, 610.0);
    }

    #[test]
    fn on_a_phone_the_popover_is_above_or_below() {
        let place = place_popover(square(165.0, 10.0), (320.0, 50.0), (390.0, 844.0), &[]);
        assert_eq!(place, Point { x: 35.0, y: 80.0 });
    }
}
