//! Chooses the size and the places of the nodes and the clients.
//!
//! Nodes are on a circle in the order of their numbers, with their labels outside of it. Clients
//! take the free places at the edges. The layout is the first one of [`SIZES`] in which nothing
//! overlaps, so that it fills phones and projectors alike. `www/first-picture.js` repeats a part of
//! this.

use std::f64::consts::{PI, TAU};

use coracle_lab::protocol::{CLIENT, NodeNumber};

use super::cut;
use super::geometry::{Call, Geometry, Labels, Plan, SMALL, Seat, Side, Stand};
use crate::model::{Point, Rect, Room};

/// The radius of a node and its labels, from the best layout.
const SIZES: [(f64, Labels); 12] = [
    (38.0, Labels::Full),
    (32.0, Labels::Full),
    (27.0, Labels::Full),
    (24.0, Labels::Full),
    (20.0, Labels::Full),
    (17.0, Labels::Full),
    (20.0, Labels::Brief),
    (17.0, Labels::Brief),
    (14.0, Labels::Brief),
    (17.0, Labels::None),
    (14.0, Labels::None),
    (11.0, Labels::None),
];
/// The picture is enlarged if its room is wider and higher than this.
const NATURAL_WIDTH: f64 = 520.0;
const NATURAL_HEIGHT: f64 = 400.0;
/// The height of a row of nodes.
const ROW_HEIGHT: f64 = 46.0;
const MARGIN: f64 = 2.0;
/// The largest distance between two neighbours, in radii of a node.
const SPREAD_MAX: f64 = 8.0;
/// From this width on, a single node has the terminal at its left.
const PAIR_WIDTH: f64 = 330.0;

/// The width and the height of a leader's count of copies, in two lines and in one.
const TALLY: (f64, f64) = (118.0, 46.0);
const SMALL_TALLY: (f64, f64) = (100.0, 24.0);

/// The box of a client, around the centre of its icon.
struct Size {
    area: Rect,
    has_details: bool,
}

const fn size(width: f64, above: f64, below: f64, has_details: bool) -> Size {
    Size { area: Rect { x: -width / 2.0, y: -above, width, height: above + below }, has_details }
}

/// The terminal has its call above it, and a program its name and its activity below it.
const TERMINAL_SIZES: [Size; 4] = [
    size(200.0, 68.0, 18.0, true),
    size(150.0, 68.0, 18.0, true),
    size(112.0, 68.0, 18.0, true),
    size(46.0, 14.0, 14.0, false),
];
const PROGRAM_SIZES: [Size; 2] = [size(92.0, 18.0, 50.0, true), size(48.0, 17.0, 35.0, false)];

/// Where the labels are: outside of the ring in all directions, or above and below the nodes, which
/// needs less width, or beside them, which needs less height.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sides {
    Around,
    Upright,
    Beside,
}

impl Geometry {
    pub(crate) fn new(plan: Plan) -> Geometry {
        let Room { width, height, rem } = plan.room;
        let zoom = match plan.is_row {
            true => (height / ROW_HEIGHT).min(rem / 16.0),
            false => f64::min(width / NATURAL_WIDTH, height / NATURAL_HEIGHT).max(rem / 16.0),
        };
        let zoom = zoom.max(1.0);
        let empty =
            Geometry { plan, zoom, width: width / zoom, height: height / zoom, ..Self::default() };
        let mut ring = match empty.plan.nodes[..] {
            _ if empty.plan.is_row => return empty.row(),
            [node] => empty.alone(node),
            _ => empty.best_ring(),
        };
        ring.cut = cut::between(&ring, &ring.plan.groups);
        if !ring.plan.is_live {
            ring.place_tallies();
        }
        ring
    }

    /// Finds a free place beside each node. The best is outside of the ring and clockwise.
    fn place_tallies(&mut self) {
        let mut taken = self.taken();
        taken.extend(self.cut.into_iter().flat_map(|cut| cut::along(cut.start, cut.end, 14.0)));
        taken.extend(self.cut.and_then(|cut| cut.name));
        let solid = taken.len();
        for (one, next) in self.seats.iter().zip(self.seats.iter().cycle().skip(1)) {
            taken.extend(cut::along(one.at, next.at, 6.0));
        }
        let centre = cut::middle(self, &self.plan.nodes);
        let place = |seat: &Seat, (width, height): (f64, f64), is_outside: bool| {
            let turns = [4, 3, 5, 2, -4, -3, -5, -2, 1, -1, 0, 6, -6, 7, -7, 8];
            let (turns, taken) =
                if is_outside { (&turns[..11], &taken[..]) } else { (&turns[..], &taken[..solid]) };
            let (at, rim) = (seat.at, self.timer_radius());
            let around = |gap: f64| {
                turns.iter().map(move |&turn| {
                    let heading = centre.heading(at) + f64::from(turn) * TAU / 16.0;
                    let edge = f64::min(width / heading.cos().abs(), height / heading.sin().abs());
                    let distance = rim + gap + edge / 2.0;
                    Rect::around(at.ahead(heading, distance), width, height)
                })
            };
            let mut areas = [18.0, 8.0, 32.0].into_iter().flat_map(around);
            areas.find(|area| self.is_free(*area, taken))
        };
        // A large ring also has room inside, over its links.
        let choices = [(TALLY, true), (SMALL_TALLY, true), (SMALL_TALLY, !self.is_crowded())];
        let best =
            |seat| choices.iter().find_map(|(size, is_outside)| place(seat, *size, *is_outside));
        let areas: Vec<_> = self.seats.iter().map(best).collect();
        self.seats.iter_mut().zip(areas).for_each(|(seat, area)| seat.tally = area);
    }

    fn has_terminal(&self) -> bool {
        !self.plan.is_live && self.plan.call != Call::Omitted
    }

    fn row(mut self) -> Geometry {
        let step = self.width / self.plan.nodes.len().max(1) as f64;
        let seat = |(index, node): (usize, &NodeNumber)| {
            let at = Point { x: step * (index as f64 + 0.5), y: self.height / 2.0 };
            Seat { node: *node, at, ..Seat::default() }
        };
        self.seats = self.plan.nodes.iter().enumerate().map(seat).collect();
        self.radius = (step / 2.0 - 6.0).clamp(6.0, 15.0);
        self.reach = step / 2.0 - 1.0;
        self
    }

    fn alone(mut self, node: NodeNumber) -> Geometry {
        self.radius = (self.width.min(self.height) / 6.0).clamp(14.0, 38.0);
        self.labels = if self.height >= 120.0 { Labels::Full } else { Labels::Brief };
        let is_pair = self.width >= PAIR_WIDTH && self.has_terminal();
        let shift = if is_pair { 85.0 } else { 0.0 };
        let at = Point { x: self.width / 2.0 + shift, y: self.height / 2.0 };
        self.seats = vec![Seat { node, at, ..Seat::default() }];
        self.place_clients(if is_pair {
            Point { x: at.x - 170.0, ..at }
        } else {
            Point { y: 0.0, ..at }
        });
        self
    }

    fn best_ring(self) -> Geometry {
        let mut ring = Geometry::default();
        // Many large nodes would crowd the picture.
        let largest = match self.plan.nodes.len() {
            // The ring of real members is small, and their labels are above and below the nodes.
            ..=3 if self.plan.is_live => 3,
            4 | 5 if self.plan.is_live => 4,
            _ if self.plan.is_live => 6,
            ..=4 => 0,
            5 | 6 if self.plan.call == Call::Omitted => 1,
            5 | 6 => 2,
            _ => 3,
        };
        for (radius, labels) in SIZES.into_iter().skip(largest) {
            for sides in [Sides::Around, Sides::Upright, Sides::Beside] {
                // With more nodes, links would cross these labels.
                if sides == Sides::Upright && (self.has_terminal() || self.plan.nodes.len() > 6) {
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

    /// Places everything. Returns whether it fits without overlaps.
    fn arrange(&mut self, sides: Sides) -> bool {
        let count = self.plan.nodes.len();
        let seat = |(index, node): (usize, &NodeNumber)| {
            let at = direction(index, count);
            Seat { node: *node, at, side: self.side(at, sides), tally: None }
        };
        self.seats = self.plan.nodes.iter().enumerate().map(seat).collect();
        // A message with a label needs room between two nodes.
        let radii = match (count <= 3 && !self.plan.is_live, self.radius > SMALL) {
            _ if self.plan.call == Call::Omitted && self.is_crowded() => 3.4,
            _ if self.plan.call == Call::Omitted => 4.2,
            (true, true) => 6.0,
            (true, false) | (false, true) => 4.6,
            (false, false) if self.plan.is_live && count > 3 && self.labels == Labels::Full => 3.9,
            (false, false) => 3.3,
        };
        // Without labels above and below, a large ring would touch its neighbours on the page.
        let is_bare = sides == Sides::Beside && self.radius > SMALL;
        let distance = self.spread(if is_bare { radii + 0.8 } else { SPREAD_MAX });
        let shade = if self.is_crowded() && sides == Sides::Around { 12.0 } else { 9.0 };
        self.reach = (self.radius + shade).min(distance / 2.0 - 3.0);

        let taken = self.taken();
        let is_clear = (0..taken.len()).all(|at| self.is_free(taken[at], &taken[..at]));
        let first = self.seats.first().map_or_else(Point::default, |seat| seat.at);
        let has_clients = self.place_clients(Point { x: first.x - 190.0, y: first.y });
        is_clear && has_clients && distance >= radii * self.radius
    }

    /// The side of the label for a node in this direction from the centre of the ring.
    fn side(&self, direction: Point, sides: Sides) -> Side {
        let count = self.plan.nodes.len();
        let is_upright = match sides {
            _ if self.plan.is_live => count != 5 || direction.y.abs() > 0.7,
            Sides::Around => self.labels != Labels::Full || count <= 3 || direction.y.abs() > 0.7,
            Sides::Upright => true,
            // In a large ring, the links of these nodes are nearly level.
            Sides::Beside => count > 5 && direction.y.abs() > 0.95,
        };
        match is_upright {
            true if direction.y < -0.1 => Side::Above,
            true => Side::Below,
            false if direction.y < -0.99 && !self.has_terminal() && self.labels == Labels::Full => {
                Side::UpperRight
            }
            false if direction.x < -0.01 => Side::Left,
            false => Side::Right,
        }
    }

    /// Enlarges the circle of the seats from the radius 1 as far as the edges permit, and centres
    /// it. Returns the distance between two neighbours, which is at most `radii` of a node.
    fn spread(&mut self, radii: f64) -> f64 {
        let rim = self.timer_radius() + 1.0;
        let extents = |seat: &Seat| {
            let label = self.label(seat.side);
            let extent = |direction, low: f64, high: f64| Extent {
                direction,
                low: low.min(-rim),
                high: high.max(rim),
            };
            (extent(seat.at.x, label.x, label.right()), extent(seat.at.y, label.y, label.bottom()))
        };
        let (across, down): (Vec<_>, Vec<_>) = self.seats.iter().map(extents).unzip();
        let chord = 2.0 * (PI / self.seats.len().max(2) as f64).sin();
        let radius = widest(&across, self.width).min(widest(&down, self.height));
        let radius = radius.min(radii * self.radius / chord).max(10.0);
        let x = centre(&across, radius, self.width);
        let y = centre(&down, radius, self.height);
        for seat in &mut self.seats {
            seat.at = Point { x: x + radius * seat.at.x, y: y + radius * seat.at.y };
        }
        radius * chord
    }

    /// Gives each client a free place, the terminal at `favourite` if possible. Returns whether all
    /// have found one.
    fn place_clients(&mut self, favourite: Point) -> bool {
        if self.plan.is_live {
            return true;
        }
        let mut taken = self.taken();
        for (one, next) in self.seats.iter().zip(self.seats.iter().cycle().skip(1)) {
            let on_link = |part| Rect::around(one.at.towards(next.at, part), 8.0, 8.0);
            taken.push(Rect::around(one.at, 2.0 * self.timer_radius(), 2.0 * self.timer_radius()));
            taken.extend([0.3, 0.4, 0.5, 0.6, 0.7].map(on_link));
        }
        let mut fits = true;
        let terminal = self.has_terminal().then_some(CLIENT);
        for client in terminal.into_iter().chain(self.plan.clients.clone()) {
            let sizes = if client == CLIENT { &TERMINAL_SIZES[..] } else { &PROGRAM_SIZES };
            let favourite = (client == CLIENT).then_some(favourite);
            let spots = sizes.iter().flat_map(|size| self.spots(client, size, favourite));
            let covered =
                |it: &Stand| taken.iter().map(|other| other.overlap(it.area)).sum::<f64>();
            // Of equally good places, this is the first one.
            let best = spots.min_by(|one, other| covered(one).total_cmp(&covered(other)));
            let Some(stand) = best else { continue };
            let lacks_call =
                client == CLIENT && self.plan.call == Call::Needed && !stand.has_details;
            fits &= self.is_free(stand.area, &taken) && !lacks_call;
            taken.push(stand.area);
            self.stands.push(stand);
        }
        fits
    }

    /// The places for a client of this size: its favourite, the left edge, and the right edge.
    fn spots(&self, client: NodeNumber, size: &Size, favourite: Option<Point>) -> Vec<Stand> {
        let Size { area, has_details } = *size;
        if area.width + 2.0 > self.width && has_details {
            return Vec::new();
        }
        let level = |row: u32| self.height * f64::from(row) / 12.0;
        let edge = |x: f64| (0..=12).map(move |row| Point { x, y: level(row) });
        let stand = |wanted: Point| {
            let x = wanted.x.min(self.width - area.right() - 1.0).max(1.0 - area.x);
            let y = wanted.y.min(self.height - area.bottom() - 1.0).max(1.0 - area.y);
            let at = Point { x, y };
            Stand { client, at, area: area.moved(at), has_details }
        };
        favourite.into_iter().chain(edge(0.0)).chain(edge(self.width)).map(stand).collect()
    }
}

/// The place of a node on a circle with radius 1.
fn direction(index: usize, count: usize) -> Point {
    // Two nodes are side by side, and four are a square; otherwise the first one is at the top.
    let start = match count {
        2 => 0.5,
        4 => -0.375,
        _ => -0.25,
    };
    Point::default().ahead((start + index as f64 / count as f64) * TAU, 1.0)
}

/// A node on one axis: its direction, and the ends of its boxes around its centre.
struct Extent {
    direction: f64,
    low: f64,
    high: f64,
}

/// The largest radius of the ring at which all nodes fit into `room`.
fn widest(extents: &[Extent], room: f64) -> f64 {
    let limit = |first: &Extent, last: &Extent| {
        let apart = last.direction - first.direction;
        (apart > 0.01).then(|| (room - 2.0 * MARGIN + first.low - last.high) / apart)
    };
    let limits = extents.iter().flat_map(|one| extents.iter().filter_map(move |it| limit(one, it)));
    limits.fold(f64::MAX, f64::min)
}

/// The position of the ring's centre at which the picture is in the middle of `room`.
fn centre(extents: &[Extent], radius: f64, room: f64) -> f64 {
    let low = extents.iter().map(|it| it.direction * radius + it.low).fold(0.0, f64::min);
    let high = extents.iter().map(|it| it.direction * radius + it.high).fold(0.0, f64::max);
    (room - low - high) / 2.0
}

#[cfg(test)]
mod tests {
    use super::super::geometry::ring;
    use super::*;

    fn assert_apart(ring: &Geometry, gap: f64) {
        for (index, Seat { at: one, .. }) in ring.seats.iter().enumerate() {
            assert!(one.x > ring.radius && one.x + ring.radius < ring.width, "{:?}", ring.plan);
            assert!(one.y > ring.radius && one.y + ring.radius < ring.height, "{:?}", ring.plan);
            for other in &ring.seats[index + 1..] {
                assert!(one.distance(other.at) > 2.0 * ring.radius + gap, "{:?}", ring.plan);
            }
        }
    }

    #[test]
    fn nine_nodes_fit_a_phone_without_touching() {
        assert_apart(&ring((340.0, 340.0), 9, &[]), 0.0);
        assert_apart(&ring((150.0, 170.0), 9, &[]), 0.0);
    }

    #[test]
    fn nodes_do_not_touch_on_a_phone_in_landscape_format() {
        for (size, count) in [((640.0, 200.0), 3), ((800.0, 230.0), 5), ((800.0, 230.0), 9)] {
            assert_apart(&ring(size, count, &[]), 8.0);
        }
    }

    #[test]
    fn up_to_five_nodes_have_all_labels_on_a_phone_and_nine_on_a_laptop() {
        let phones = (1..=5).map(|count| ((366.0, 260.0), count));
        for (size, count) in phones.chain((1..=9).map(|count| ((540.0, 490.0), count))) {
            let ring = ring(size, count, &[]);
            assert_apart(&ring, 8.0);
            assert_eq!(ring.labels, Labels::Full, "{count} in {size:?}");
        }
    }

    #[test]
    fn five_nodes_have_their_terms_beside_the_logs_of_a_phone() {
        let ring = ring((150.0, 176.0), 5, &[]);
        assert_apart(&ring, 8.0);
        assert_eq!(ring.labels, Labels::Brief);
    }

    #[test]
    fn the_ring_is_a_circle_in_a_wide_room() {
        for count in 3..=9 {
            let seats = ring((1200.0, 300.0), count, &[]).seats;
            let side = |at: usize| seats[at].at.distance(seats[(at + 1) % seats.len()].at);
            assert!((0..seats.len()).all(|at| (side(at) - side(0)).abs() < 1e-6), "{count}");
        }
    }

    #[test]
    fn clients_are_beside_the_nodes() {
        let clients = [11, 12, 13, 14, 15];
        for size in [(360.0, 330.0), (550.0, 330.0), (1000.0, 600.0)] {
            let ring = ring(size, 3, &clients);
            for node in [1, 2, 3] {
                for client in clients {
                    let distance = ring.place(node).unwrap().distance(ring.place(client).unwrap());
                    assert!(distance > ring.radius + 24.0, "{client} and {node} in {size:?}");
                }
            }
        }
    }
}
