//! The positions of nodes, logs and clients in the picture of the cluster.
//!
//! Nodes are on an ellipse in the order of their numbers, with the first one at the top. Each has
//! the end of its log beside or below it, and clients take the free places at the edges. The layout
//! is the first one of [`SIZES`] in which nothing overlaps, so that it fills phones and
//! projectors alike.

use std::f64::consts::TAU;

use coracle_lab::protocol::{CLIENT, NodeNumber};

/// The radius of a node, and the rows and width of its log, from the best layout.
const SIZES: [(f64, u64, f64); 15] = [
    (50.0, 5, 160.0),
    (44.0, 5, 150.0),
    (40.0, 4, 144.0),
    (36.0, 4, 136.0),
    (32.0, 3, 136.0),
    (28.0, 3, 124.0),
    (25.0, 3, 108.0),
    (24.0, 2, 108.0),
    (20.0, 3, 100.0),
    (19.0, 3, 84.0),
    (22.0, 2, 84.0),
    (20.0, 1, 100.0),
    (19.0, 1, 76.0),
    (17.0, 1, 52.0),
    (17.0, 0, 0.0),
];
/// The height of an entry in a log, with the space below it.
pub(crate) const ROW: f64 = 21.0;
/// The picture is enlarged if the stage is larger than this.
const NATURAL: (f64, f64) = (760.0, 430.0);
/// The same for a picture with few symbols, and its largest layout. Its text is then large.
const SPARSE: (f64, f64) = (340.0, 310.0);
const SPARSE_SIZE: (f64, u64, f64) = (30.0, 3, 92.0);
/// The enlargement with which the smallest text is readable from a distance of ten metres, if the
/// picture is 2.5 metres wide, and the size that must remain for the layout.
const PROJECTOR: (f64, (f64, f64)) = (2.4, (400.0, 290.0));
/// If nodes are closer than this, long labels do not fit between them.
const LABEL_ROOM: f64 = 200.0;
/// The room for the name of a real member.
const NAME_WIDTH: f64 = 88.0;
/// Nodes below this radius have only one line of text.
const CROWDED: f64 = 23.0;
/// Nodes up to this radius may be close together, which leaves room for their logs.
const PACKED: f64 = 20.0;
/// The difference between the radius of an outline and that of its node, if there is enough space.
const OUTLINE: f64 = 11.0;
/// The maximum ratio of the ring's width to its height.
const STRETCH_MAX: f64 = 2.4;
/// The mean width of a character of a label, in the widest usual font.
const LETTER: f64 = 7.2;
const MARGIN: f64 = 6.0;
/// The size of a client with its name, and the height of the terminal with its last call.
const CLIENT_SIZE: (f64, f64) = (92.0, 66.0);
const TERMINAL_HEIGHT: f64 = 78.0;
/// The distance from the top of a client's box to the centre of its icon, and the same for the
/// terminal, whose labels are above it.
const ICON: (f64, f64) = (18.0, 63.0);

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Point {
    pub(crate) x: f64,
    pub(crate) y: f64,
}

impl Point {
    pub(crate) fn distance(self, other: Point) -> f64 {
        ((self.x - other.x).powi(2) + (self.y - other.y).powi(2)).sqrt()
    }

    /// The direction to `other`, in radians.
    pub(crate) fn heading(self, other: Point) -> f64 {
        (other.y - self.y).atan2(other.x - self.x)
    }

    /// The point after this part of the way to `other`.
    pub(crate) fn towards(self, other: Point, part: f64) -> Point {
        Point { x: self.x + (other.x - self.x) * part, y: self.y + (other.y - self.y) * part }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Rect {
    pub(crate) x: f64,
    pub(crate) y: f64,
    pub(crate) width: f64,
    pub(crate) height: f64,
}

impl Rect {
    pub(crate) fn right(self) -> f64 {
        self.x + self.width
    }

    pub(crate) fn bottom(self) -> f64 {
        self.y + self.height
    }

    pub(crate) fn centre(self) -> Point {
        Point { x: self.x + self.width / 2.0, y: self.y + self.height / 2.0 }
    }

    /// The area that both cover.
    pub(crate) fn overlap(self, other: Rect) -> f64 {
        let width = self.right().min(other.right()) - self.x.max(other.x);
        let height = self.bottom().min(other.bottom()) - self.y.max(other.y);
        width.max(0.0) * height.max(0.0)
    }

    fn moved(self, by: Point) -> Rect {
        Rect { x: self.x + by.x, y: self.y + by.y, ..self }
    }
}

/// What the layout depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    /// The size of the stage in CSS pixels.
    pub(crate) size: (f64, f64),
    pub(crate) nodes: Vec<NodeNumber>,
    /// The clients besides the terminal.
    pub(crate) clients: Vec<NodeNumber>,
    /// Whether the nodes are only a small row below other pictures.
    pub(crate) is_row: bool,
    /// Whether it has few symbols and short entries.
    pub(crate) is_sparse: bool,
    pub(crate) omits_logs: bool,
    pub(crate) is_projected: bool,
    /// Whether the nodes are real members, which have names and no terminal beside them.
    pub(crate) is_live: bool,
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
    /// Whether labels must be short, and whether they have only one line.
    pub(crate) is_dense: bool,
    pub(crate) is_crowded: bool,
    /// The maximum radius of an outline that does not touch the next node's.
    pub(crate) reach: f64,
    /// The terminal and the other clients.
    pub(crate) clients: Vec<(NodeNumber, Point)>,
    /// The width of the terminal's labels.
    pub(crate) terminal_width: f64,
    pub(crate) logs: Vec<(NodeNumber, Rect)>,
    places: Vec<(NodeNumber, Point)>,
}

impl Geometry {
    pub(crate) fn new(plan: Plan) -> Geometry {
        let (width, height) = plan.size;
        let fitting = |(least_width, least_height)| {
            f64::min(width / least_width, height / least_height).max(1.0)
        };
        let zoom = match () {
            () if plan.is_row => (height / 60.0).max(0.5),
            () if plan.is_sparse => fitting(SPARSE),
            () if plan.is_projected => fitting(PROJECTOR.1).min(PROJECTOR.0).max(fitting(NATURAL)),
            () => fitting(NATURAL),
        };
        let (width, height) = (width / zoom, height / zoom);
        let empty = Geometry { plan, zoom, width, height, ..Geometry::default() };
        if empty.plan.is_row {
            return empty.row();
        }
        let mut last = Geometry::default();
        let sizes = empty.plan.is_sparse.then_some(SPARSE_SIZE).into_iter().chain(SIZES);
        for (size, is_below) in sizes.flat_map(|size| [(size, false), (size, true)]) {
            last = empty.clone();
            if last.arrange(size, is_below) {
                break;
            }
        }
        last
    }

    fn row(mut self) -> Geometry {
        let step = self.width / self.plan.nodes.len().max(1) as f64;
        let place = |index: usize| Point { x: step * (index as f64 + 0.5), y: 35.0 };
        self.places = self.plan.nodes.iter().enumerate().map(|(at, it)| (*it, place(at))).collect();
        (self.radius, self.reach) = ((step / 2.0 - 9.0).clamp(6.0, 15.0), step / 2.0 - 2.0);
        (self.is_dense, self.is_crowded) = (true, true);
        self
    }

    /// Places everything. Returns whether it fits without overlaps.
    fn arrange(&mut self, (radius, rows, log_width): (f64, u64, f64), is_below: bool) -> bool {
        (self.radius, self.is_crowded) = (radius, radius < CROWDED);
        let directions = directions(self.plan.nodes.len());
        let body = self.body();
        let rows = if self.plan.omits_logs { 0 } else { rows };
        let size = if rows == 0 { (0.0, 0.0) } else { (log_width, rows as f64 * ROW) };
        let logs: Vec<Rect> = directions.iter().map(|it| log(body, *it, size, is_below)).collect();
        let centres = self.spread(&directions, body, &logs);
        self.places = self.plan.nodes.iter().copied().zip(centres.iter().copied()).collect();
        let placed = self.places.iter().zip(&logs).map(|((node, at), log)| (*node, log.moved(*at)));
        self.logs = placed.filter(|_| rows > 0).collect();

        let pairs = centres.iter().zip(centres.iter().cycle().skip(1));
        let distances = pairs.map(|(one, next)| one.distance(*next)).filter(|_| centres.len() > 1);
        let closest = distances.fold(f64::MAX, f64::min);
        self.is_dense = closest < LABEL_ROOM || radius < 36.0;
        self.reach = (radius + OUTLINE).min(closest / 2.0 - 3.0);

        let bodies = centres.iter().map(|at| body.moved(*at));
        let mut taken: Vec<Rect> = bodies.chain(self.logs.iter().map(|(_, log)| *log)).collect();
        let is_clear = |at: usize| self.is_free(taken[at], &taken[..at]);
        // A labelled message needs room between two nodes.
        let way = if centres.len() <= 5 && radius > PACKED { 2.0 * radius + 20.0 } else { 16.0 };
        let fits = (0..taken.len()).all(is_clear) && closest >= 2.0 * radius + way;
        (self.plan.is_live || self.place_clients(&mut taken)) && fits
    }

    /// The box of a node with its crown and labels, around its centre.
    fn body(&self) -> Rect {
        let above = if self.is_crowded { 22.0 } else { 32.0 };
        // A real member can have a problem below its name.
        let below = if self.is_crowded && !self.plan.is_live { 28.0 } else { 42.0 };
        let half =
            (self.radius + 10.0).max(if self.plan.is_live { NAME_WIDTH / 2.0 } else { 32.0 });
        let height = 2.0 * self.radius + above + below;
        Rect { x: -half, y: -self.radius - above, width: 2.0 * half, height }
    }

    /// Moves the nodes as far apart as the edges of the stage permit.
    fn spread(&self, directions: &[Point], body: Rect, logs: &[Rect]) -> Vec<Point> {
        let boxes = || directions.iter().zip(logs);
        let across: Vec<_> = boxes()
            .map(|(it, log)| (it.x, log.x.min(body.x), log.right().max(body.right())))
            .collect();
        let down: Vec<_> = boxes()
            .map(|(it, log)| (it.y, log.y.min(body.y), log.bottom().max(body.bottom())))
            .collect();
        let vertical = widest(&down, self.height).min(self.height);
        // Two nodes are side by side, and a low stage uses its whole width.
        let most = (vertical * STRETCH_MAX).max(body.width * directions.len() as f64 / 2.0);
        let horizontal = widest(&across, self.width).min(most);
        let x = centre(&across, horizontal, self.width);
        let y = centre(&down, vertical, self.height);
        let place = |it: &Point| Point { x: x + horizontal * it.x, y: y + vertical * it.y };
        directions.iter().map(place).collect()
    }

    fn is_free(&self, wanted: Rect, taken: &[Rect]) -> bool {
        let is_inside = wanted.x >= 0.0 && wanted.right() <= self.width;
        let is_inside = is_inside && wanted.y >= 0.0 && wanted.bottom() <= self.height;
        is_inside && taken.iter().all(|other| other.overlap(wanted) < 1.0)
    }

    /// The box of a client with its labels, around the centre of its icon.
    fn client_box(&self, client: NodeNumber) -> Rect {
        let ((width, height), icon) = match client {
            CLIENT => ((self.terminal_width, TERMINAL_HEIGHT), ICON.1),
            _ => (CLIENT_SIZE, ICON.0),
        };
        Rect { x: -width / 2.0, y: -icon, width, height }
    }

    /// Gives each client the first free place at the edges. Returns whether all have found one.
    fn place_clients(&mut self, taken: &mut Vec<Rect>) -> bool {
        let wide = (self.width * 0.34).clamp(CLIENT_SIZE.0, 220.0);
        let wide = if self.plan.is_sparse && self.places.len() == 1 { 140.0 } else { wide };
        self.terminal_width = if self.is_crowded { CLIENT_SIZE.0 } else { wide };
        let mut fits = true;
        for (index, client) in [CLIENT].iter().chain(&self.plan.clients).enumerate() {
            let Rect { y, width, height, .. } = self.client_box(*client);
            let icon = -y;
            let (right, bottom) = (self.width - width - 1.0, self.height - height - 1.0);
            let spots: Vec<Rect> = [1.0, right, right / 2.0]
                .into_iter()
                .flat_map(|x| {
                    (0..=8).map(move |row| (x, 1.0 + (bottom - 1.0) * f64::from(row) / 8.0))
                })
                .map(|(x, y)| Rect { x, y, width, height })
                .collect();
            // A single node has the terminal beside it or above it.
            let near = match self.places[..] {
                [(_, at)] => vec![
                    Rect { x: at.x - 260.0 - width / 2.0, y: at.y - icon, width, height },
                    Rect { x: at.x - width / 2.0, y: 1.0, width, height },
                ],
                _ => Vec::new(),
            };
            let free = near.iter().chain(&spots).find(|spot| self.is_free(**spot, taken));
            fits &= free.is_some();
            let spot = *free.unwrap_or(&spots[index % 2 * 9 + index / 2 * 3]);
            taken.push(spot);
            self.clients.push((*client, Point { x: spot.x + width / 2.0, y: spot.y + icon }));
        }
        fits
    }

    /// How far a label that is centred at `at` must move to the right to be inside the picture.
    pub(crate) fn inset(&self, at: Point, label: &str) -> f64 {
        let half = label.chars().count() as f64 * LETTER / 2.0;
        at.x.min(self.width - half).max(half) - at.x
    }

    /// Converts a point of the stage in CSS pixels to the picture's units.
    pub(crate) fn unzoomed(&self, point: Point) -> Point {
        Point { x: point.x / self.zoom, y: point.y / self.zoom }
    }

    /// The centre of a node or of a client.
    pub(crate) fn place(&self, node: NodeNumber) -> Option<Point> {
        let mut all = self.places.iter().chain(&self.clients);
        all.find(|(number, _)| *number == node).map(|(_, point)| *point)
    }

    /// Both ends of the way from one node to another. They are at the edges of the nodes, and to
    /// the right of the centre line, so that messages in both directions do not overlap. A row has
    /// no room for messages.
    pub(crate) fn lane(&self, from: NodeNumber, to: NodeNumber) -> Option<(Point, Point)> {
        let (start, end) = (self.place(from).filter(|_| !self.plan.is_row)?, self.place(to)?);
        let length = start.distance(end).max(1.0);
        let (along_x, along_y) = ((end.x - start.x) / length, (end.y - start.y) / length);
        let aside = (self.radius / 6.0).clamp(4.0, 8.0);
        let is_client = |node| self.clients.iter().any(|(client, _)| *client == node);
        let rim = |node| if is_client(node) { 18.0 } else { self.radius + 6.0 };
        let shifted = |point: Point, along: f64| Point {
            x: point.x + along_x * along - along_y * aside,
            y: point.y + along_y * along + along_x * aside,
        };
        Some((shifted(start, rim(from)), shifted(end, -rim(to))))
    }

    /// The place near `at` where a message's label of this size covers no node, no text and none
    /// of the `others`, if there is one.
    pub(crate) fn place_tag(
        &self,
        at: Point,
        (width, height): (f64, f64),
        others: &[Rect],
    ) -> Option<Rect> {
        let (radius, body) = (self.radius, self.body());
        let texts = Rect {
            x: -50.0,
            y: radius + 12.0,
            width: 100.0,
            height: body.bottom() - radius - 12.0,
        };
        let votes = Rect { y: -radius - 38.0, height: 26.0, ..texts };
        let face = Rect { x: -radius, y: -radius, width: 2.0 * radius, height: 2.0 * radius };
        let nodes =
            self.places.iter().flat_map(|(_, at)| [texts, votes, face].map(|it| it.moved(*at)));
        let logs = self.logs.iter().map(|(_, log)| *log);
        let clients = self.clients.iter().map(|(client, at)| self.client_box(*client).moved(*at));
        let taken: Vec<Rect> =
            nodes.chain(logs).chain(clients).chain(others.iter().copied()).collect();
        let centred = Rect { x: at.x - width / 2.0, y: at.y - height / 2.0, width, height };
        let around = directions(16);
        let shifts = (0..=28).map(|step| f64::from(step) * 5.0);
        let shifts =
            shifts.flat_map(|by| around.iter().map(move |it| Point { x: it.x * by, y: it.y * by }));
        shifts.map(|by| centred.moved(by)).find(|it| self.is_free(*it, &taken))
    }

    /// The node at a point, if there is one.
    pub(crate) fn node_at(&self, point: Point) -> Option<NodeNumber> {
        let reach = self.radius + 8.0;
        let hit = self.places.iter().find(|(_, place)| place.distance(point) <= reach);
        hit.map(|(node, _)| *node)
    }
}

/// The places of the nodes on a circle with radius 1.
fn directions(count: usize) -> Vec<Point> {
    // Two nodes are side by side, and four are a square; otherwise the first one is at the top.
    let start = match count {
        0 | 1 => return vec![Point::default(); count],
        2 => 0.5,
        4 => -0.375,
        _ => -0.25,
    };
    let direction = |index: usize| {
        let angle = (start + index as f64 / count as f64) * TAU;
        Point { x: angle.cos(), y: angle.sin() }
    };
    (0..count).map(direction).collect()
}

/// The box of a node's log, around the node's centre. It is outside of the ring, clear of links.
fn log(body: Rect, direction: Point, (width, height): (f64, f64), is_below: bool) -> Rect {
    let is_top = direction.x.abs() < 0.01 && direction.y < 0.0;
    let (x, y) = match () {
        () if is_top => (body.right() + 2.0, (14.0 - height).min(-height / 2.0)),
        () if is_below && direction.y < -0.5 => (-width / 2.0, body.y - height),
        () if is_below => (-width / 2.0, body.bottom() + 2.0),
        () if direction.x < -0.01 => (body.x - 2.0 - width, -height / 2.0),
        () => (body.right() + 2.0, -height / 2.0),
    };
    Rect { x, y, width, height }
}

/// The extent of a node on one axis: its direction, and the ends of its boxes around its centre.
type Extent = (f64, f64, f64);

/// The largest radius at which all nodes fit into `room`.
fn widest(extents: &[Extent], room: f64) -> f64 {
    let pairs = extents.iter().flat_map(|low| extents.iter().map(move |high| (low, high)));
    let apart = pairs.filter(|(low, high)| high.0 - low.0 > 0.01);
    let limits = apart.map(|(low, high)| (room - 2.0 * MARGIN + low.1 - high.2) / (high.0 - low.0));
    limits.fold(room, f64::min).max(10.0)
}

/// The position of the ring's centre at which the picture is in the middle of `room`.
fn centre(extents: &[Extent], radius: f64, room: f64) -> f64 {
    let low = extents.iter().map(|it| it.0 * radius + it.1).fold(0.0, f64::min);
    let high = extents.iter().map(|it| it.0 * radius + it.2).fold(0.0, f64::max);
    (room - low - high) / 2.0
}

#[cfg(test)]
pub(crate) fn ring(size: (f64, f64), count: NodeNumber, clients: &[NodeNumber]) -> Geometry {
    let (nodes, clients) = ((1..=count).collect(), clients.to_vec());
    Geometry::new(Plan { size, nodes, clients, ..Plan::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_apart(ring: &Geometry, gap: f64) {
        for (index, (_, one)) in ring.places.iter().enumerate() {
            assert!(one.x > ring.radius && one.x + ring.radius < ring.width, "{:?}", ring.plan);
            assert!(one.y > ring.radius && one.y + ring.radius < ring.height, "{:?}", ring.plan);
            for (_, other) in &ring.places[index + 1..] {
                assert!(one.distance(*other) > 2.0 * ring.radius + gap, "{:?}", ring.plan);
            }
        }
    }

    #[test]
    fn nine_nodes_fit_a_phone_without_touching() {
        assert_apart(&ring((340.0, 340.0), 9, &[]), 0.0);
    }

    #[test]
    fn nodes_do_not_touch_on_a_phone_in_landscape_format() {
        for (size, count) in [((640.0, 200.0), 3), ((800.0, 230.0), 5), ((800.0, 230.0), 9)] {
            assert_apart(&ring(size, count, &[]), 8.0);
        }
    }

    #[test]
    fn up_to_five_nodes_have_their_logs_on_a_phone_and_nine_on_a_laptop() {
        let phones = (1..=5).map(|count| ((390.0, 360.0), count));
        for (size, count) in phones.chain((1..=9).map(|count| ((1000.0, 490.0), count))) {
            let ring = ring(size, count, &[]);
            assert_apart(&ring, 8.0);
            assert_eq!(ring.logs.len(), usize::from(count), "{count} in {size:?}");
        }
    }

    #[test]
    fn five_nodes_have_three_entries_each_on_a_phone() {
        for size in [(360.0, 350.0), (390.0, 330.0), (390.0, 380.0), (412.0, 400.0)] {
            let ring = ring(size, 5, &[]);
            assert_apart(&ring, 8.0);
            let long = ring.logs.iter().filter(|(_, log)| log.height >= 3.0 * ROW);
            assert_eq!(long.count(), 5, "{size:?}");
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

    #[test]
    fn the_first_node_is_at_the_top_and_is_found_there() {
        let ring = ring((800.0, 600.0), 3, &[]);
        let first = ring.place(1).unwrap();
        assert!((first.x - ring.width / 2.0).abs() < 1e-6);
        assert!(first.y < ring.place(2).unwrap().y);
        assert_eq!(ring.node_at(first), Some(1));
        assert_eq!(ring.node_at(Point { x: 0.0, y: 0.0 }), None);
    }

    #[test]
    fn the_two_directions_of_a_link_have_their_own_lanes() {
        let ring = ring((800.0, 600.0), 2, &[]);
        let (start, end) = ring.lane(1, 2).unwrap();
        let (back_start, back_end) = ring.lane(2, 1).unwrap();
        assert!(start.x < end.x && back_start.x > back_end.x);
        assert!((start.y - back_end.y).abs() > 7.0);
    }
}
