//! Points, rectangles and viewports.

use std::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

impl Point {
    pub fn distance(self, other: Point) -> f64 {
        ((self.x - other.x).powi(2) + (self.y - other.y).powi(2)).sqrt()
    }

    /// The direction to `other`, in radians.
    pub fn heading(self, other: Point) -> f64 {
        (other.y - self.y).atan2(other.x - self.x)
    }

    /// The point at `distance` from this one in the direction `heading`, which is in radians.
    pub fn moved_towards(self, heading: f64, distance: f64) -> Point {
        Point { x: self.x + distance * heading.cos(), y: self.y + distance * heading.sin() }
    }

    /// The cross product with the line from `start` to `end`, which is proportional to the signed
    /// distance from it.
    pub fn offset_from(self, start: Point, end: Point) -> f64 {
        (end.y - start.y) * (self.x - start.x) - (end.x - start.x) * (self.y - start.y)
    }

    pub fn is_left_of(self, start: Point, end: Point) -> bool {
        self.offset_from(start, end) > 0.0
    }

    /// The fraction of the way to `other` at which it crosses the line through two points, if it
    /// does.
    pub fn crossing(self, other: Point, [start, end]: [Point; 2]) -> Option<f64> {
        let [before, after] = [self, other].map(|point| point.offset_from(start, end));
        (before * after < 0.0).then(|| before / (before - after))
    }

    /// Interpolates linearly: the point at the fraction `part` of the way to `other`.
    pub fn lerp(self, other: Point, part: f64) -> Point {
        Point { x: self.x + (other.x - self.x) * part, y: self.y + (other.y - self.y) * part }
    }
}

/// Writes the coordinates as SVG's paths and transforms take them, with the formatter's precision.
impl fmt::Display for Point {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.x.fmt(out)?;
        out.write_str(" ")?;
        self.y.fmt(out)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rect {
    pub x: f64,
    pub y: f64,
    pub width: f64,
    pub height: f64,
}

impl Rect {
    pub fn centred(centre: Point, width: f64, height: f64) -> Rect {
        Rect { x: centre.x - width / 2.0, y: centre.y - height / 2.0, width, height }
    }

    pub fn right(self) -> f64 {
        self.x + self.width
    }

    pub fn bottom(self) -> f64 {
        self.y + self.height
    }

    pub fn centre(self) -> Point {
        Point { x: self.x + self.width / 2.0, y: self.y + self.height / 2.0 }
    }

    /// The area of the intersection of two rectangles.
    pub fn overlap(self, other: Rect) -> f64 {
        let width = self.right().min(other.right()) - self.x.max(other.x);
        let height = self.bottom().min(other.bottom()) - self.y.max(other.y);
        width.max(0.0) * height.max(0.0)
    }

    pub fn translated(self, by: Point) -> Rect {
        Rect { x: self.x + by.x, y: self.y + by.y, ..self }
    }
}

/// The space available for a picture, in CSS pixels.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Viewport {
    pub width: f64,
    pub height: f64,
    /// The root font size, which is larger in projector mode.
    pub rem: f64,
}
