//! The sizes and positions of what a node and the terminal show, relative to their centres.

use crate::plane::Rect;

/// Below this radius, a node is too small to show its last write.
pub const VALUE_RADIUS_MIN: f64 = 20.0;

/// The font size of a node's number, if the node shows no value.
pub fn number_size(radius: f64) -> f64 {
    (radius * 0.71).max(13.0)
}

/// The texts of a node that shows its number above a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ValueFace {
    /// The font size of the number.
    pub number_size: f64,
    pub number_y: f64,
    pub value_y: f64,
}

impl ValueFace {
    pub fn new(radius: f64) -> ValueFace {
        ValueFace {
            number_size: (radius * 0.58).max(14.0),
            number_y: -radius * 0.15 - 4.0,
            value_y: radius * 0.3 + 1.5,
        }
    }
}

/// The rounded rectangle that stands for the terminal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TerminalIcon {
    pub area: Rect,
    pub corner_radius: f64,
}

impl TerminalIcon {
    /// `has_details` is that of the terminal's [`crate::geometry::ClientSlot`].
    pub fn new(has_details: bool) -> TerminalIcon {
        let (width, height, corner_radius) =
            if has_details { (56.0, 34.0, 9.0) } else { (42.0, 24.0, 7.0) };
        let area = Rect { x: -width / 2.0, y: -height / 2.0, width, height };
        TerminalIcon { area, corner_radius }
    }
}
