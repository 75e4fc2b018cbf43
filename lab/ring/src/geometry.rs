//! The positions of nodes, labels and clients in the picture of the cluster.
//! [`crate::arrangement`] chooses them.

use std::f64::consts::TAU;

use crate::circle::Circle;
use crate::partition_line::PartitionLine;
use crate::plane::{Point, Rect, Viewport};
use crate::{CLIENT, NodeNumber};

/// The average width of a character in a 12 px label.
pub const CHAR_WIDTH: f64 = 6.2;
/// The height of a label's line for the role and the term, and of its line for the note.
pub const ROLE_LINE_HEIGHT: f64 = 20.0;
pub const NOTE_LINE_HEIGHT: f64 = 15.0;
/// Nodes up to this radius get less padding.
pub(crate) const SMALL_RADIUS: f64 = 20.0;
/// How far a real member's label is shifted outwards, away from the link to the top node.
const LABEL_SHIFT: f64 = 14.0;

/// The inputs of the layout.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LayoutPlan {
    pub viewport: Viewport,
    pub nodes: Vec<NodeNumber>,
    /// The clients other than the terminal.
    pub clients: Vec<NodeNumber>,
    /// Whether the nodes are drawn as a compact row below other pictures, instead of as a ring.
    pub is_row: bool,
    pub request_space: RequestSpace,
    /// The groups of a partitioned network.
    pub groups: Vec<Vec<NodeNumber>>,
    /// Whether the nodes are real members, which are shown with a table and without a terminal.
    pub is_live: bool,
}

/// Whether the layout reserves space for the terminal's latest request and response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RequestSpace {
    /// Always reserve the space, because no terminal panel shows the request and the response.
    Needed,
    #[default]
    IfItFits,
    /// Never reserve the space, because the laboratory shows its client next to the picture.
    Omitted,
}

/// The level of detail of the nodes' labels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LabelDetail {
    /// The role, the term and a note.
    Full,
    /// Only one item: a fault if there is one, otherwise the votes, otherwise the term.
    Brief,
    #[default]
    None,
}

/// The position of a node's label relative to the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LabelSide {
    Above,
    #[default]
    Below,
    Left,
    Right,
    /// For the top node of a short ring: as wide as a label above the node, and clear of the next
    /// node.
    UpperRight,
}

/// A node's position in the layout.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeSlot {
    pub node: NodeNumber,
    pub at: Point,
    pub side: LabelSide,
    /// The area reserved for the node's replica count box, which is shown while it is the leader.
    pub tally_area: Option<Rect>,
}

/// A client's position in the layout.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ClientSlot {
    pub client: NodeNumber,
    /// The centre of the client's icon.
    pub at: Point,
    /// The bounding box of the icon and its labels.
    pub area: Rect,
    /// Whether there is space to show what the client is doing.
    pub has_details: bool,
}

/// How a ring of nodes was scaled to its picture.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RingFit {
    pub circle: Circle,
    /// The radius beyond which the circle does not grow, however large the picture is.
    pub radius_max: f64,
    /// The size of the nodes with their labels and a margin.
    pub width: f64,
    pub height: f64,
}

/// The layout of the cluster picture. All lengths are in units of `zoom` CSS pixels.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Geometry {
    pub plan: LayoutPlan,
    pub zoom: f64,
    pub width: f64,
    pub height: f64,
    /// The radius of a node.
    pub radius: f64,
    pub labels: LabelDetail,
    /// The radius of a partition group's shading around a node. It does not touch the next node's
    /// shading.
    pub shade_radius: f64,
    /// `None` for a row, and for a single node.
    pub fit: Option<RingFit>,
    pub node_slots: Vec<NodeSlot>,
    /// The terminal and the other clients.
    pub client_slots: Vec<ClientSlot>,
    pub partition_line: Option<PartitionLine>,
}

impl Geometry {
    /// Whether the ring has so many nodes that it omits some details.
    pub fn is_crowded(&self) -> bool {
        self.plan.nodes.len() > 5
    }

    /// The radius of the election timer's arc around a node.
    pub fn timer_radius(&self) -> f64 {
        self.radius + if self.radius > SMALL_RADIUS { 6.0 } else { 4.0 }
    }

    /// The bounding box of a node's label, relative to the node's centre.
    pub fn label_box(&self, side: LabelSide) -> Rect {
        let is_beside = matches!(side, LabelSide::Left | LabelSide::Right);
        let (width, height) = match self.labels {
            // A real member's label has one line, because the table next to the ring shows the
            // rest.
            LabelDetail::Full if self.plan.is_live && self.plan.nodes.len() > 3 => {
                (66.0, ROLE_LINE_HEIGHT)
            }
            LabelDetail::Full if self.plan.is_live => (80.0, ROLE_LINE_HEIGHT),
            LabelDetail::Full if is_beside => (70.0, 2.0 * ROLE_LINE_HEIGHT + NOTE_LINE_HEIGHT),
            LabelDetail::Full => (98.0, ROLE_LINE_HEIGHT + NOTE_LINE_HEIGHT),
            LabelDetail::Brief if self.plan.is_live => (64.0, ROLE_LINE_HEIGHT),
            LabelDetail::Brief => (30.0, ROLE_LINE_HEIGHT),
            LabelDetail::None => (0.0, 0.0),
        };
        // A label's box at the side is wider than most of its text, so it needs less padding.
        let padding = if is_beside { 6.0 } else { 10.0 };
        let has_padding = self.radius > SMALL_RADIUS && !self.plan.is_live;
        let gap = self.timer_radius() + if has_padding { padding } else { 1.0 };
        // The role and the term are vertically centred on the node, and the note is below them.
        let y = if self.labels == LabelDetail::Full { NOTE_LINE_HEIGHT / 2.0 } else { 0.0 };
        let centre = match side {
            LabelSide::Above => Point { x: 0.0, y: -gap - height / 2.0 },
            LabelSide::Below => Point { x: 0.0, y: gap + height / 2.0 },
            LabelSide::Left if self.plan.is_live => {
                Point { x: -LABEL_SHIFT, y: -gap - height / 2.0 }
            }
            LabelSide::Right if self.plan.is_live => {
                Point { x: LABEL_SHIFT, y: -gap - height / 2.0 }
            }
            LabelSide::UpperRight => {
                Point { x: gap + width / 2.0 - 4.0, y: height / 2.0 - self.radius }
            }
            LabelSide::Left => Point { x: -gap - width / 2.0, y },
            LabelSide::Right => Point { x: gap + width / 2.0, y },
        };
        Rect::centred(centre, width, height)
    }

    /// The bounding boxes of all nodes, labels and clients.
    pub(crate) fn occupied_areas(&self) -> Vec<Rect> {
        let size = 2.0 * self.radius;
        let boxes = |it: &NodeSlot| {
            [Rect::centred(it.at, size, size), self.label_box(it.side).translated(it.at)]
        };
        self.node_slots
            .iter()
            .flat_map(boxes)
            .chain(self.client_slots.iter().map(|it| it.area))
            .collect()
    }

    pub(crate) fn is_free(&self, wanted: Rect, occupied: &[Rect]) -> bool {
        let is_inside = wanted.x >= 0.0 && wanted.right() <= self.width;
        let is_inside = is_inside && wanted.y >= 0.0 && wanted.bottom() <= self.height;
        is_inside && occupied.iter().all(|other| other.overlap(wanted) < 1.0)
    }

    /// How far a text that is centred at `x` must move to the right to be inside the picture.
    pub fn text_shift_to_fit(&self, x: f64, text: &str) -> f64 {
        let half = text.chars().count() as f64 * CHAR_WIDTH / 2.0 + 5.0;
        x.min(self.width - half).max(half) - x
    }

    /// Converts a point of the stage in CSS pixels to the picture's units.
    pub fn unzoomed(&self, point: Point) -> Point {
        Point { x: point.x / self.zoom, y: point.y / self.zoom }
    }

    pub fn tally_area(&self, node: NodeNumber) -> Option<Rect> {
        self.node_slots.iter().find(|slot| slot.node == node)?.tally_area
    }

    pub fn client_slot(&self, client: NodeNumber) -> Option<ClientSlot> {
        self.client_slots.iter().find(|stand| stand.client == client).copied()
    }

    /// The centre of a node or of a client.
    pub fn position(&self, node: NodeNumber) -> Option<Point> {
        let slot = self.node_slots.iter().find(|slot| slot.node == node);
        slot.map(|slot| slot.at).or_else(|| Some(self.client_slot(node)?.at))
    }

    /// The end points of a message's path between two nodes, at their edges. `None` in the row
    /// layout, which has no space for messages.
    pub fn message_path(&self, from: NodeNumber, to: NodeNumber) -> Option<(Point, Point)> {
        // If the terminal is not drawn, its messages head for the corner where the client panel is.
        let corner = |node| (node == CLIENT).then_some(Point { x: self.width, y: self.height });
        let start = self.position(from).or(corner(from)).filter(|_| !self.plan.is_row)?;
        let end = self.position(to).or(corner(to))?;
        let heading = start.heading(end);
        let rim = |node| match self.client_slot(node) {
            Some(_) if node == CLIENT => 22.0 + 13.0 * heading.cos().abs(),
            Some(_) => 20.0,
            None => self.timer_radius() + 3.0,
        };
        Some((start.moved_towards(heading, rim(from)), end.moved_towards(heading, -rim(to))))
    }

    /// The fraction of the segment from `start` to `end` at which it crosses the partition line, if
    /// it does.
    pub fn partition_crossing(&self, start: Point, end: Point) -> Option<f64> {
        let cut = self.partition_line?;
        start.crossing(end, [cut.start, cut.end])
    }

    /// The free area nearest to `wanted` that covers no node, no label and none of the `others`, if
    /// there is one within `distance`.
    pub fn free_area_near(&self, wanted: Rect, distance: u32, others: &[Rect]) -> Option<Rect> {
        let mut occupied = self.occupied_areas();
        occupied.extend(others);
        let around = |by: u32| {
            let heading = |turn: u32| f64::from(turn) * TAU / 16.0;
            (0..16).map(move |turn| Point::default().moved_towards(heading(turn), f64::from(by)))
        };
        let shifts = (0..=distance).step_by(5).flat_map(around);
        shifts.map(|by| wanted.translated(by)).find(|it| self.is_free(*it, &occupied))
    }

    /// The node at a point, if there is one.
    pub fn node_at(&self, point: Point) -> Option<NodeNumber> {
        let hit = self.node_slots.iter().find(|slot| slot.at.distance(point) <= self.radius + 8.0);
        hit.map(|slot| slot.node)
    }
}

#[cfg(test)]
pub(crate) fn ring(size: (f64, f64), count: NodeNumber, clients: &[NodeNumber]) -> Geometry {
    let viewport = Viewport { width: size.0, height: size.1, rem: 16.0 };
    let nodes = (1..=count).collect();
    let clients = clients.to_vec();
    Geometry::new(LayoutPlan { viewport, nodes, clients, ..LayoutPlan::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_node_is_at_the_top_and_passes_the_hit_test() {
        let ring = ring((800.0, 600.0), 3, &[]);
        let first = ring.position(1).unwrap();
        assert!((first.x - ring.width / 2.0).abs() < 1e-6);
        assert!(first.y < ring.position(2).unwrap().y);
        assert_eq!(ring.node_at(first), Some(1));
        assert_eq!(ring.node_at(Point { x: 0.0, y: 0.0 }), None);
    }
}
