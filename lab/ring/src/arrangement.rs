//! Chooses the size and the positions of the nodes and the clients.
//!
//! Nodes are on a circle in numerical order, with their labels outside it. Clients take the free
//! space at the edges. The layout is the first one in [`SIZES`] in which nothing overlaps, so that
//! it fills phones and projectors alike.

use std::f64::consts::{PI, TAU};
use std::ops::Range;

use crate::circle::{Circle, Rotation};
use crate::geometry::{
    ClientSlot, Geometry, LabelDetail, LabelSide, LayoutPlan, NodeSlot, RequestSpace, RingFit,
    SMALL_RADIUS,
};
use crate::partition_line;
use crate::plane::{Point, Rect, Viewport};
use crate::{CLIENT, NodeNumber};

/// The candidate layouts, best first: a node's radius, and the level of detail of its labels.
const SIZES: [(f64, LabelDetail); 12] = [
    (38.0, LabelDetail::Full),
    (32.0, LabelDetail::Full),
    (27.0, LabelDetail::Full),
    (24.0, LabelDetail::Full),
    (20.0, LabelDetail::Full),
    (17.0, LabelDetail::Full),
    (20.0, LabelDetail::Brief),
    (17.0, LabelDetail::Brief),
    (14.0, LabelDetail::Brief),
    (17.0, LabelDetail::None),
    (14.0, LabelDetail::None),
    (11.0, LabelDetail::None),
];
/// The picture is scaled up if the available space is wider and taller than this.
pub const NATURAL_WIDTH: f64 = 520.0;
pub const NATURAL_HEIGHT: f64 = 400.0;
/// The height of a row of nodes.
const ROW_HEIGHT: f64 = 46.0;
const MARGIN: f64 = 2.0;
/// The maximum distance between two adjacent nodes, in node radii.
const NODE_SPACING_MAX: f64 = 8.0;
/// At or above this width, a single node has the terminal to its left.
const SIDE_BY_SIDE_WIDTH: f64 = 330.0;

/// The width and height of a leader's replica count box, with two lines of text and with one.
const TALLY_SIZE: (f64, f64) = (118.0, 46.0);
const SMALL_TALLY_SIZE: (f64, f64) = (100.0, 24.0);

/// The box of a client, around the centre of its icon.
struct ClientSize {
    area: Rect,
    has_details: bool,
}

const fn client_size(width: f64, above: f64, below: f64, has_details: bool) -> ClientSize {
    ClientSize {
        area: Rect { x: -width / 2.0, y: -above, width, height: above + below },
        has_details,
    }
}

/// The candidate sizes for clients. The terminal shows its latest request above its icon; a
/// simulated client program shows its name and status below its icon.
const TERMINAL_SIZES: [ClientSize; 4] = [
    client_size(200.0, 68.0, 18.0, true),
    client_size(150.0, 68.0, 18.0, true),
    client_size(112.0, 68.0, 18.0, true),
    client_size(46.0, 14.0, 14.0, false),
];
const PROGRAM_SIZES: [ClientSize; 2] =
    [client_size(92.0, 18.0, 50.0, true), client_size(48.0, 17.0, 35.0, false)];

/// Where the labels go: all around the ring; above and below the nodes, which needs less width; or
/// left and right of them, which needs less height.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LabelSides {
    Around,
    AboveBelow,
    LeftRight,
}

impl Geometry {
    pub fn new(plan: LayoutPlan) -> Geometry {
        let Viewport { width, height, rem } = plan.viewport;
        let zoom = match plan.is_row {
            true => (height / ROW_HEIGHT).min(rem / 16.0),
            false => f64::min(width / NATURAL_WIDTH, height / NATURAL_HEIGHT).max(rem / 16.0),
        };
        let zoom = zoom.max(1.0);
        let empty =
            Geometry { plan, zoom, width: width / zoom, height: height / zoom, ..Self::default() };
        let mut ring = match empty.plan.nodes[..] {
            _ if empty.plan.is_row => return empty.row_layout(),
            [node] => empty.single_node_layout(node),
            _ => empty.best_ring_layout(),
        };
        ring.partition_line = partition_line::partition_line(&ring, &ring.plan.groups);
        if !ring.plan.is_live {
            ring.place_tallies();
        }
        ring
    }

    /// Finds free space for the replica count box next to each node, preferably outside the ring
    /// and clockwise.
    fn place_tallies(&mut self) {
        let mut occupied = self.occupied_areas();
        occupied.extend(
            self.partition_line
                .into_iter()
                .flat_map(|cut| partition_line::line_boxes(cut.start, cut.end, 14.0)),
        );
        occupied.extend(self.partition_line.and_then(|cut| cut.label_area));
        let solid = occupied.len();
        for (one, next) in self.node_slots.iter().zip(self.node_slots.iter().cycle().skip(1)) {
            occupied.extend(partition_line::line_boxes(one.at, next.at, 6.0));
        }
        let centre = partition_line::centroid(self, &self.plan.nodes);
        let place = |slot: &NodeSlot, (width, height): (f64, f64), is_outside: bool| {
            let turns = [4, 3, 5, 2, -4, -3, -5, -2, 1, -1, 0, 6, -6, 7, -7, 8];
            let (turns, occupied) = if is_outside {
                (&turns[..11], &occupied[..])
            } else {
                (&turns[..], &occupied[..solid])
            };
            let (at, rim) = (slot.at, self.timer_radius());
            let around = |gap: f64| {
                turns.iter().map(move |&turn| {
                    let heading = centre.heading(at) + f64::from(turn) * TAU / 16.0;
                    let edge = f64::min(width / heading.cos().abs(), height / heading.sin().abs());
                    let distance = rim + gap + edge / 2.0;
                    Rect::centred(at.moved_towards(heading, distance), width, height)
                })
            };
            let mut areas = [18.0, 8.0, 32.0].into_iter().flat_map(around);
            areas.find(|area| self.is_free(*area, occupied))
        };
        // As a last resort, place the box inside a large ring, where it covers links.
        let choices =
            [(TALLY_SIZE, true), (SMALL_TALLY_SIZE, true), (SMALL_TALLY_SIZE, !self.is_crowded())];
        let best =
            |slot| choices.iter().find_map(|(size, is_outside)| place(slot, *size, *is_outside));
        let areas: Vec<_> = self.node_slots.iter().map(best).collect();
        self.node_slots.iter_mut().zip(areas).for_each(|(slot, area)| slot.tally_area = area);
    }

    fn has_terminal(&self) -> bool {
        !self.plan.is_live && self.plan.request_space != RequestSpace::Omitted
    }

    fn row_layout(mut self) -> Geometry {
        let step = self.width / self.plan.nodes.len().max(1) as f64;
        let slot = |(index, node): (usize, &NodeNumber)| {
            let at = Point { x: step * (index as f64 + 0.5), y: self.height / 2.0 };
            NodeSlot { node: *node, at, ..NodeSlot::default() }
        };
        self.node_slots = self.plan.nodes.iter().enumerate().map(slot).collect();
        self.radius = (step / 2.0 - 6.0).clamp(6.0, 15.0);
        self.shade_radius = step / 2.0 - 1.0;
        self
    }

    fn single_node_layout(mut self, node: NodeNumber) -> Geometry {
        self.radius = (self.width.min(self.height) / 6.0).clamp(14.0, 38.0);
        self.labels = if self.height >= 120.0 { LabelDetail::Full } else { LabelDetail::Brief };
        let is_pair = self.width >= SIDE_BY_SIDE_WIDTH && self.has_terminal();
        let shift = if is_pair { 85.0 } else { 0.0 };
        let at = Point { x: self.width / 2.0 + shift, y: self.height / 2.0 };
        self.node_slots = vec![NodeSlot { node, at, ..NodeSlot::default() }];
        self.place_clients(if is_pair {
            Point { x: at.x - 170.0, ..at }
        } else {
            Point { y: 0.0, ..at }
        });
        self
    }

    fn best_ring_layout(self) -> Geometry {
        let mut ring = Geometry::default();
        // Skip the largest node sizes if there are many nodes, because they would crowd the
        // picture.
        let largest = match self.plan.nodes.len() {
            // The console draws a small ring, with the members' labels above and below the nodes.
            ..=3 if self.plan.is_live => 3,
            4 | 5 if self.plan.is_live => 4,
            _ if self.plan.is_live => 6,
            ..=4 => 0,
            5 | 6 if self.plan.request_space == RequestSpace::Omitted => 1,
            5 | 6 => 2,
            _ => 3,
        };
        for (radius, labels) in SIZES.into_iter().skip(largest) {
            for sides in [LabelSides::Around, LabelSides::AboveBelow, LabelSides::LeftRight] {
                // With more than six nodes, links would cross labels that are placed above and
                // below the nodes.
                if sides == LabelSides::AboveBelow
                    && (self.has_terminal() || self.plan.nodes.len() > 6)
                {
                    continue;
                }
                ring = Geometry { radius, labels, ..self.clone() };
                if ring.arrange(sides) {
                    return ring;
                }
            }
        }
        ring
    }

    /// Positions the nodes and the clients. Returns whether they fit without overlaps.
    fn arrange(&mut self, sides: LabelSides) -> bool {
        let count = self.plan.nodes.len();
        let slot = |(index, node): (usize, &NodeNumber)| {
            let at = Rotation::Compact.direction(index, count);
            NodeSlot { node: *node, at, side: self.label_side(at, sides), tally_area: None }
        };
        self.node_slots = self.plan.nodes.iter().enumerate().map(slot).collect();
        // Leave enough space between two nodes for a labelled message.
        let radii = match (count <= 3 && !self.plan.is_live, self.radius > SMALL_RADIUS) {
            _ if self.plan.request_space == RequestSpace::Omitted && self.is_crowded() => 3.4,
            _ if self.plan.request_space == RequestSpace::Omitted => 4.2,
            (true, true) => 6.0,
            (true, false) | (false, true) => 4.6,
            (false, false)
                if self.plan.is_live && count > 3 && self.labels == LabelDetail::Full =>
            {
                3.9
            }
            (false, false) => 3.3,
        };
        // Without labels above and below, a large ring would touch the adjacent elements on the
        // page.
        let is_bare = sides == LabelSides::LeftRight && self.radius > SMALL_RADIUS;
        let distance = self.scale_to_fit(if is_bare { radii + 0.8 } else { NODE_SPACING_MAX });
        let shade = if self.is_crowded() && sides == LabelSides::Around { 12.0 } else { 9.0 };
        self.shade_radius = (self.radius + shade).min(distance / 2.0 - 3.0);

        let occupied = self.occupied_areas();
        let is_clear = (0..occupied.len()).all(|at| self.is_free(occupied[at], &occupied[..at]));
        let first = self.node_slots.first().map_or_else(Point::default, |slot| slot.at);
        let has_clients = self.place_clients(Point { x: first.x - 190.0, y: first.y });
        is_clear && has_clients && distance >= radii * self.radius
    }

    /// The side of the label for a node in this direction from the centre of the ring.
    fn label_side(&self, direction: Point, sides: LabelSides) -> LabelSide {
        let count = self.plan.nodes.len();
        let is_upright = match sides {
            _ if self.plan.is_live => count != 5 || direction.y.abs() > 0.7,
            LabelSides::Around => {
                self.labels != LabelDetail::Full || count <= 3 || direction.y.abs() > 0.7
            }
            LabelSides::AboveBelow => true,
            // In a large ring, the top and bottom nodes have nearly horizontal links, which would
            // cross a label at their side.
            LabelSides::LeftRight => count > 5 && direction.y.abs() > 0.95,
        };
        match is_upright {
            true if direction.y < -0.1 => LabelSide::Above,
            true => LabelSide::Below,
            false
                if direction.y < -0.99
                    && !self.has_terminal()
                    && self.labels == LabelDetail::Full =>
            {
                LabelSide::UpperRight
            }
            false if direction.x < -0.01 => LabelSide::Left,
            false => LabelSide::Right,
        }
    }

    /// Scales the node positions up from the unit circle as far as the edges permit, and centres
    /// them. Returns the distance between neighbours, which is at most `radii` node radii.
    fn scale_to_fit(&mut self, radii: f64) -> f64 {
        let rim = self.timer_radius() + 1.0;
        let extents = |slot: &NodeSlot| {
            let label = self.label_box(slot.side);
            let extent = |direction, low: f64, high: f64| AxisExtent {
                direction,
                low: low.min(-rim),
                high: high.max(rim),
            };
            (extent(slot.at.x, label.x, label.right()), extent(slot.at.y, label.y, label.bottom()))
        };
        let (across, down): (Vec<_>, Vec<_>) = self.node_slots.iter().map(extents).unzip();
        let chord = 2.0 * (PI / self.node_slots.len().max(2) as f64).sin();
        let radius = max_radius(&across, self.width).min(max_radius(&down, self.height));
        let radius_max = radii * self.radius / chord;
        let radius = radius.min(radius_max).max(10.0);
        let (across, down) = (bounds(&across, radius), bounds(&down, radius));
        let centre = Point {
            x: (self.width - across.start - across.end) / 2.0,
            y: (self.height - down.start - down.end) / 2.0,
        };
        let circle = Circle { centre, radius };
        for slot in &mut self.node_slots {
            slot.at = circle.point(slot.at);
        }
        let length = |bounds: Range<f64>| bounds.end - bounds.start + 2.0 * MARGIN;
        self.fit =
            Some(RingFit { circle, radius_max, width: length(across), height: length(down) });
        radius * chord
    }

    /// Finds a free position for each client, with the terminal at `preferred` if possible. Returns
    /// whether all clients fit.
    fn place_clients(&mut self, preferred: Point) -> bool {
        if self.plan.is_live {
            return true;
        }
        let mut occupied = self.occupied_areas();
        for (one, next) in self.node_slots.iter().zip(self.node_slots.iter().cycle().skip(1)) {
            let on_link = |part| Rect::centred(one.at.lerp(next.at, part), 8.0, 8.0);
            occupied.push(Rect::centred(
                one.at,
                2.0 * self.timer_radius(),
                2.0 * self.timer_radius(),
            ));
            occupied.extend([0.3, 0.4, 0.5, 0.6, 0.7].map(on_link));
        }
        let mut fits = true;
        let terminal = self.has_terminal().then_some(CLIENT);
        for client in terminal.into_iter().chain(self.plan.clients.clone()) {
            let sizes = if client == CLIENT { &TERMINAL_SIZES[..] } else { &PROGRAM_SIZES };
            let preferred = (client == CLIENT).then_some(preferred);
            let spots = sizes.iter().flat_map(|size| self.candidate_slots(client, size, preferred));
            let covered =
                |it: &ClientSlot| occupied.iter().map(|other| other.overlap(it.area)).sum::<f64>();
            // `min_by` picks the first of equally good positions.
            let best = spots.min_by(|one, other| covered(one).total_cmp(&covered(other)));
            let Some(slot) = best else { continue };
            let lacks_call = client == CLIENT
                && self.plan.request_space == RequestSpace::Needed
                && !slot.has_details;
            fits &= self.is_free(slot.area, &occupied) && !lacks_call;
            occupied.push(slot.area);
            self.client_slots.push(slot);
        }
        fits
    }

    /// The candidate positions for a client of this size: the preferred one, then the left edge,
    /// then the right edge.
    fn candidate_slots(
        &self,
        client: NodeNumber,
        size: &ClientSize,
        preferred: Option<Point>,
    ) -> Vec<ClientSlot> {
        let ClientSize { area, has_details } = *size;
        if area.width + 2.0 > self.width && has_details {
            return Vec::new();
        }
        let level = |row: u32| self.height * f64::from(row) / 12.0;
        let edge = |x: f64| (0..=12).map(move |row| Point { x, y: level(row) });
        let slot = |wanted: Point| {
            let x = wanted.x.min(self.width - area.right() - 1.0).max(1.0 - area.x);
            let y = wanted.y.min(self.height - area.bottom() - 1.0).max(1.0 - area.y);
            let at = Point { x, y };
            ClientSlot { client, at, area: area.translated(at), has_details }
        };
        preferred.into_iter().chain(edge(0.0)).chain(edge(self.width)).map(slot).collect()
    }
}

/// A node projected onto one axis: its direction, and the bounds of its shape and label relative to
/// its centre.
struct AxisExtent {
    direction: f64,
    low: f64,
    high: f64,
}

/// The largest radius of the ring at which all nodes fit into the length `room` along one axis.
fn max_radius(extents: &[AxisExtent], room: f64) -> f64 {
    let limit = |first: &AxisExtent, last: &AxisExtent| {
        let apart = last.direction - first.direction;
        (apart > 0.01).then(|| (room - 2.0 * MARGIN + first.low - last.high) / apart)
    };
    let limits = extents.iter().flat_map(|one| extents.iter().filter_map(move |it| limit(one, it)));
    limits.fold(f64::MAX, f64::min)
}

/// The bounds of all nodes and labels along one axis, relative to the ring's centre.
fn bounds(extents: &[AxisExtent], radius: f64) -> Range<f64> {
    let low = extents.iter().map(|it| it.direction * radius + it.low).fold(0.0, f64::min);
    let high = extents.iter().map(|it| it.direction * radius + it.high).fold(0.0, f64::max);
    low..high
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::geometry::ring;

    fn assert_min_node_gap(ring: &Geometry, gap: f64) {
        for (index, NodeSlot { at: one, .. }) in ring.node_slots.iter().enumerate() {
            assert!(one.x > ring.radius && one.x + ring.radius < ring.width, "{:?}", ring.plan);
            assert!(one.y > ring.radius && one.y + ring.radius < ring.height, "{:?}", ring.plan);
            for other in &ring.node_slots[index + 1..] {
                assert!(one.distance(other.at) > 2.0 * ring.radius + gap, "{:?}", ring.plan);
            }
        }
    }

    #[test]
    fn nine_nodes_fit_a_phone_without_touching() {
        assert_min_node_gap(&ring((340.0, 340.0), 9, &[]), 0.0);
        assert_min_node_gap(&ring((150.0, 170.0), 9, &[]), 0.0);
    }

    #[test]
    fn nodes_do_not_touch_on_a_phone_in_landscape_format() {
        for (size, count) in [((640.0, 200.0), 3), ((800.0, 230.0), 5), ((800.0, 230.0), 9)] {
            assert_min_node_gap(&ring(size, count, &[]), 8.0);
        }
    }

    #[test]
    fn full_labels_fit_five_nodes_on_a_phone_and_nine_on_a_laptop() {
        let phones = (1..=5).map(|count| ((366.0, 260.0), count));
        for (size, count) in phones.chain((1..=9).map(|count| ((540.0, 490.0), count))) {
            let ring = ring(size, count, &[]);
            assert_min_node_gap(&ring, 8.0);
            assert_eq!(ring.labels, LabelDetail::Full, "{count} in {size:?}");
        }
    }

    #[test]
    fn five_nodes_get_brief_labels_in_a_small_viewport() {
        let ring = ring((150.0, 176.0), 5, &[]);
        assert_min_node_gap(&ring, 8.0);
        assert_eq!(ring.labels, LabelDetail::Brief);
    }

    #[test]
    fn the_ring_is_a_circle_in_a_wide_viewport() {
        for count in 3..=9 {
            let slots = ring((1200.0, 300.0), count, &[]).node_slots;
            let side = |at: usize| slots[at].at.distance(slots[(at + 1) % slots.len()].at);
            assert!((0..slots.len()).all(|at| (side(at) - side(0)).abs() < 1e-6), "{count}");
        }
    }

    #[test]
    fn clients_do_not_overlap_nodes() {
        let clients = [11, 12, 13, 14, 15];
        for size in [(360.0, 330.0), (550.0, 330.0), (1000.0, 600.0)] {
            let ring = ring(size, 3, &clients);
            for node in [1, 2, 3] {
                for client in clients {
                    let distance =
                        ring.position(node).unwrap().distance(ring.position(client).unwrap());
                    assert!(distance > ring.radius + 24.0, "{client} and {node} in {size:?}");
                }
            }
        }
    }
}
