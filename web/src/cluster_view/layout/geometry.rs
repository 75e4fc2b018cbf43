//! The positions of nodes, labels and clients in the picture of the cluster.
//! [`super::arrangement`] chooses them.

use std::f64::consts::TAU;

use coracle_lab::protocol::{CLIENT, NodeNumber};

use super::cut::Cut;
use crate::model::{Point, Rect, Room};

/// The mean width of a character of a label with 12 px.
pub(crate) const LETTER: f64 = 6.2;
/// The height of a label's line with the role and the term, and that of its note.
pub(crate) const ROLE_LINE: f64 = 20.0;
pub(crate) const NOTE_LINE: f64 = 15.0;
/// Nodes up to this radius have less room around them.
pub(super) const SMALL: f64 = 20.0;
/// How far the label of a real member leans outwards, away from the link to the top node.
const LEAN: f64 = 14.0;

/// What the layout depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    pub(crate) room: Room,
    pub(crate) nodes: Vec<NodeNumber>,
    /// The clients besides the terminal.
    pub(crate) clients: Vec<NodeNumber>,
    /// Whether the nodes are only a small row below other pictures.
    pub(crate) is_row: bool,
    pub(crate) call: Call,
    /// The groups of a partitioned network.
    pub(crate) groups: Vec<Vec<NodeNumber>>,
    /// Whether the nodes are real members, which have a table and no terminal beside them.
    pub(crate) is_live: bool,
}

/// Whether the picture shows the reader's latest command and its answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Call {
    /// The page has no terminal that would show them.
    Needed,
    #[default]
    IfRoom,
    /// The laboratory has its client beside the picture.
    Omitted,
}

/// How much is written at each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Labels {
    /// The role, the term and a note.
    Full,
    /// A fault, or else the votes, or else the term.
    Brief,
    #[default]
    None,
}

/// Where a node has its label.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Side {
    Above,
    #[default]
    Below,
    Left,
    Right,
    /// For the top node of a low ring: as wide as a label above, and clear of the next node.
    UpperRight,
}

/// The place of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Seat {
    pub(crate) node: NodeNumber,
    pub(crate) at: Point,
    pub(crate) side: Side,
    /// The free place for its count of copies, for the time in which it leads.
    pub(crate) tally: Option<Rect>,
}

/// The place of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Stand {
    pub(crate) client: NodeNumber,
    /// The centre of its icon.
    pub(crate) at: Point,
    /// The icon with its texts.
    pub(crate) area: Rect,
    /// Whether it has room to say what it does.
    pub(crate) has_details: bool,
}

/// All lengths are in units of `zoom` CSS pixels.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Geometry {
    pub(crate) plan: Plan,
    pub(crate) zoom: f64,
    pub(crate) width: f64,
    pub(crate) height: f64,
    /// The radius of a node.
    pub(crate) radius: f64,
    pub(crate) labels: Labels,
    /// The radius of a group's shade around a node. It does not touch that of the next node.
    pub(crate) reach: f64,
    pub(crate) seats: Vec<Seat>,
    /// The terminal and the other clients.
    pub(crate) stands: Vec<Stand>,
    pub(crate) cut: Option<Cut>,
}

impl Geometry {
    /// Whether the ring has so many nodes that it omits some details.
    pub(crate) fn is_crowded(&self) -> bool {
        self.plan.nodes.len() > 5
    }

    /// The radius of a node's timer.
    pub(crate) fn timer_radius(&self) -> f64 {
        self.radius + if self.radius > SMALL { 6.0 } else { 4.0 }
    }

    /// The box of a node's label, around the node's centre.
    pub(crate) fn label(&self, side: Side) -> Rect {
        let is_beside = matches!(side, Side::Left | Side::Right);
        let (width, height) = match self.labels {
            // A real member has one line, because the table beside the ring has the rest.
            Labels::Full if self.plan.is_live && self.plan.nodes.len() > 3 => (66.0, ROLE_LINE),
            Labels::Full if self.plan.is_live => (80.0, ROLE_LINE),
            Labels::Full if is_beside => (70.0, 2.0 * ROLE_LINE + NOTE_LINE),
            Labels::Full => (98.0, ROLE_LINE + NOTE_LINE),
            Labels::Brief if self.plan.is_live => (64.0, ROLE_LINE),
            Labels::Brief => (30.0, ROLE_LINE),
            Labels::None => (0.0, 0.0),
        };
        // The box beside a node is wider than most of its texts.
        let air = if is_beside { 6.0 } else { 10.0 };
        let has_air = self.radius > SMALL && !self.plan.is_live;
        let gap = self.timer_radius() + if has_air { air } else { 1.0 };
        // The role and the term are level with the node, and the note is below them.
        let y = if self.labels == Labels::Full { NOTE_LINE / 2.0 } else { 0.0 };
        let centre = match side {
            Side::Above => Point { x: 0.0, y: -gap - height / 2.0 },
            Side::Below => Point { x: 0.0, y: gap + height / 2.0 },
            Side::Left if self.plan.is_live => Point { x: -LEAN, y: -gap - height / 2.0 },
            Side::Right if self.plan.is_live => Point { x: LEAN, y: -gap - height / 2.0 },
            Side::UpperRight => Point { x: gap + width / 2.0 - 4.0, y: height / 2.0 - self.radius },
            Side::Left => Point { x: -gap - width / 2.0, y },
            Side::Right => Point { x: gap + width / 2.0, y },
        };
        Rect::around(centre, width, height)
    }

    /// The boxes of all nodes, labels and clients.
    pub(super) fn taken(&self) -> Vec<Rect> {
        let size = 2.0 * self.radius;
        let boxes = |it: &Seat| [Rect::around(it.at, size, size), self.label(it.side).moved(it.at)];
        self.seats.iter().flat_map(boxes).chain(self.stands.iter().map(|it| it.area)).collect()
    }

    pub(super) fn is_free(&self, wanted: Rect, taken: &[Rect]) -> bool {
        let is_inside = wanted.x >= 0.0 && wanted.right() <= self.width;
        let is_inside = is_inside && wanted.y >= 0.0 && wanted.bottom() <= self.height;
        is_inside && taken.iter().all(|other| other.overlap(wanted) < 1.0)
    }

    /// How far a text that is centred at `x` must move to the right to be inside the picture.
    pub(crate) fn inset(&self, x: f64, text: &str) -> f64 {
        let half = text.chars().count() as f64 * LETTER / 2.0 + 5.0;
        x.min(self.width - half).max(half) - x
    }

    /// Converts a point of the stage in CSS pixels to the picture's units.
    pub(crate) fn unzoomed(&self, point: Point) -> Point {
        Point { x: point.x / self.zoom, y: point.y / self.zoom }
    }

    pub(crate) fn tally(&self, node: NodeNumber) -> Option<Rect> {
        self.seats.iter().find(|seat| seat.node == node)?.tally
    }

    pub(crate) fn stand(&self, client: NodeNumber) -> Option<Stand> {
        self.stands.iter().find(|stand| stand.client == client).copied()
    }

    /// The centre of a node or of a client.
    pub(crate) fn place(&self, node: NodeNumber) -> Option<Point> {
        let seat = self.seats.iter().find(|seat| seat.node == node);
        seat.map(|seat| seat.at).or_else(|| Some(self.stand(node)?.at))
    }

    /// Both ends of the way from one node to another, at their edges. A row has no room for
    /// messages.
    pub(crate) fn lane(&self, from: NodeNumber, to: NodeNumber) -> Option<(Point, Point)> {
        // A terminal that is not drawn is in the direction of the client's card.
        let corner = |node| (node == CLIENT).then_some(Point { x: self.width, y: self.height });
        let start = self.place(from).or(corner(from)).filter(|_| !self.plan.is_row)?;
        let end = self.place(to).or(corner(to))?;
        let heading = start.heading(end);
        let rim = |node| match self.stand(node) {
            Some(_) if node == CLIENT => 22.0 + 13.0 * heading.cos().abs(),
            Some(_) => 20.0,
            None => self.timer_radius() + 3.0,
        };
        Some((start.ahead(heading, rim(from)), end.ahead(heading, -rim(to))))
    }

    /// The part of the way from `start` to `end` at which it meets the line of a partition.
    pub(crate) fn crossing(&self, start: Point, end: Point) -> Option<f64> {
        let cut = self.cut?;
        let [before, after] = [start, end].map(|point| point.offset_from(cut.start, cut.end));
        (before * after < 0.0).then(|| before / (before - after))
    }

    /// The place nearest to `wanted` that covers no node, no label and none of the `others`, if
    /// there is one within `distance`.
    pub(crate) fn room_near(&self, wanted: Rect, distance: u32, others: &[Rect]) -> Option<Rect> {
        let mut taken = self.taken();
        taken.extend(others);
        let around = |by: u32| {
            let heading = |turn: u32| f64::from(turn) * TAU / 16.0;
            (0..16).map(move |turn| Point::default().ahead(heading(turn), f64::from(by)))
        };
        let shifts = (0..=distance).step_by(5).flat_map(around);
        shifts.map(|by| wanted.moved(by)).find(|it| self.is_free(*it, &taken))
    }

    /// The node at a point, if there is one.
    pub(crate) fn node_at(&self, point: Point) -> Option<NodeNumber> {
        let hit = self.seats.iter().find(|seat| seat.at.distance(point) <= self.radius + 8.0);
        hit.map(|seat| seat.node)
    }
}

#[cfg(test)]
pub(crate) fn ring(size: (f64, f64), count: NodeNumber, clients: &[NodeNumber]) -> Geometry {
    let room = Room { width: size.0, height: size.1, rem: 16.0 };
    let nodes = (1..=count).collect();
    let clients = clients.to_vec();
    Geometry::new(Plan { room, nodes, clients, ..Plan::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_node_is_at_the_top_and_is_found_there() {
        let ring = ring((800.0, 600.0), 3, &[]);
        let first = ring.place(1).unwrap();
        assert!((first.x - ring.width / 2.0).abs() < 1e-6);
        assert!(first.y < ring.place(2).unwrap().y);
        assert_eq!(ring.node_at(first), Some(1));
        assert_eq!(ring.node_at(Point { x: 0.0, y: 0.0 }), None);
    }
}
