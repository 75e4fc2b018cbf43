//! The positions of nodes on a circle, clockwise in their order.

use std::f64::consts::TAU;

use crate::plane::Point;

/// How the polygon of the nodes is rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rotation {
    FirstAtTop,
    /// Two nodes are side by side, and four are a square, which needs less height. Otherwise the
    /// first one is at the top.
    Compact,
}

impl Rotation {
    /// The position of one of `count` nodes on the unit circle.
    pub fn direction(self, index: usize, count: usize) -> Point {
        let start = match (self, count) {
            (Rotation::Compact, 2) => 0.5,
            (Rotation::Compact, 4) => -0.375,
            _ => -0.25,
        };
        Point::default().moved_towards((start + index as f64 / count as f64) * TAU, 1.0)
    }
}

/// The circle through the centres of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Circle {
    pub centre: Point,
    pub radius: f64,
}

impl Circle {
    /// Scales a point of the unit circle up to this one.
    pub fn point(self, direction: Point) -> Point {
        let Circle { centre, radius } = self;
        Point { x: centre.x + radius * direction.x, y: centre.y + radius * direction.y }
    }

    /// The inverse of [`Circle::point`].
    pub fn direction(self, point: Point) -> Point {
        let Circle { centre, radius } = self;
        Point { x: (point.x - centre.x) / radius, y: (point.y - centre.y) / radius }
    }
}
