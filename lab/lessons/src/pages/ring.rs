//! Draws the nodes, links and messages of a question's still image as SVG.

use coracle_lessons::question::still::{Message, Node, Status, Still};
use coracle_ring::circle::{Circle, Rotation};
use coracle_ring::plane::Point;

use super::html::{escape, term_class};

const WIDTH: f64 = 504.0;
const CIRCLE: Circle = Circle { centre: Point { x: WIDTH / 2.0, y: 228.0 }, radius: 146.0 };
/// The length of the longest value that fits inside a node.
const VALUE_CHARS_MAX: usize = 7;
const REPLICA_BADGE_WIDTH: f64 = 116.0;
/// The maximum length of an entry label that fits in the replica count badge, next to its dots.
const REPLICA_BADGE_CHARS_MAX: usize = 4;
const LEADER_CROWN_SVG: &str = r#"<path class="crown" d="M-15-5l-1-7 4 3 3-5 3 5 4-3-1 7z"/>"#;

struct Ring<'a>(&'a Still);

pub(super) fn draw(still: &Still, description: &str) -> String {
    let ring = Ring(still);
    let nodes = still.nodes.iter().enumerate();
    let nodes: String = nodes
        .map(|(at, it)| draw_node(it, ring.node_position(at)) + &ring.draw_replica_badge(at))
        .collect();
    let messages: String = still.messages.iter().filter_map(|it| ring.draw_message(it)).collect();
    let (label, parts) =
        (escape(description), ring.draw_groups() + &ring.draw_links() + &messages + &nodes);
    format!(r#"<svg viewBox="0 0 {WIDTH} 440" role="img" aria-label="{label}">{parts}</svg>"#)
}

/// Whether a partition separates the nodes at these positions.
pub(super) fn are_partitioned(still: &Still, pair: [usize; 2]) -> bool {
    let ring = Ring(still);
    ring.is_link_down(pair) && ring.partition_line().is_some()
}

impl Ring<'_> {
    fn node_position(&self, at: usize) -> Point {
        CIRCLE.point(Rotation::FirstAtTop.direction(at, self.0.nodes.len()))
    }

    fn pairs(&self) -> impl Iterator<Item = [usize; 2]> + use<> {
        let count = self.0.nodes.len();
        (0..count).flat_map(move |a| (a + 1..count).map(move |b| [a, b]))
    }

    fn is_link_down(&self, pair: [usize; 2]) -> bool {
        let [a, b] = pair.map(|at| self.0.nodes[at].id);
        self.0.cuts.contains(&[a.min(b), a.max(b)])
    }

    /// Two points on the straight line that crosses all disconnected links and no others, if such a
    /// line exists.
    fn partition_line(&self) -> Option<[Point; 2]> {
        let count = self.0.nodes.len();
        let edges =
            (0..count).map(|at| [at, (at + 1) % count]).filter(|edge| self.is_link_down(*edge));
        let middles = edges.map(|[a, b]| self.node_position(a).lerp(self.node_position(b), 0.5));
        let line: [Point; 2] = middles.collect::<Vec<_>>().try_into().ok()?;
        let crosses = |[a, b]: [usize; 2]| {
            self.node_position(a).crossing(self.node_position(b), line).is_some()
        };
        self.pairs().all(|pair| crosses(pair) == self.is_link_down(pair)).then_some(line)
    }

    /// Shades each side of a partition.
    fn draw_groups(&self) -> String {
        let Some([start, end]) = self.partition_line() else { return String::new() };
        let group = |is_left: bool| {
            let places = (0..self.0.nodes.len()).map(|at| self.node_position(at));
            let corners = places.filter(|point| point.is_left_of(start, end) == is_left);
            let corners: Vec<_> = corners.map(|point| format!("{point:.0}")).collect();
            format!(r#"<path class="group" d="M{}z"/>"#, corners.join("L"))
        };
        group(false) + &group(true)
    }

    fn draw_link(&self, pair: [usize; 2], partition: Option<[Point; 2]>) -> String {
        let [a, b] = pair.map(|at| self.node_position(at));
        let has = |status| pair.map(|at| self.0.nodes[at].status == status);
        let leads = has(Status::Leader);
        let class = match () {
            () if has(Status::Crashed).contains(&true) => "link idle",
            () if leads.contains(&true) => "link used",
            () => "link",
        };
        let path = |a: Point, b: Point| format!(r#"<path class="{class}" d="M{a:.0}L{b:.0}"/>"#);
        let cross = |at: Point| format!(r#"<path class="lost" d="M{at:.0}m-4-4l8 8m0-8l-8 8"/>"#);
        match partition {
            _ if !self.is_link_down(pair) => path(a, b),
            None => path(a, b) + &cross(a.lerp(b, 0.5)),
            Some(_) if !leads.contains(&true) => String::new(),
            // Draw links only from leaders, which keep sending, and end them at the partition line.
            Some(line) => {
                let end = a.lerp(b, a.crossing(b, line).expect("the line crosses each cut link"));
                let stub =
                    |(from, _): (Point, bool)| path(from, end.lerp(from, 9.0 / end.distance(from)));
                let leaders = [a, b].into_iter().zip(leads).filter(|(_, leads)| *leads);
                leaders.map(stub).chain([cross(end)]).collect()
            }
        }
    }

    fn draw_links(&self) -> String {
        let partition = self.partition_line();
        let line = partition.map(|[a, b]| {
            let more = 64.0 / a.distance(b);
            let [a, b] = [a.lerp(b, -more), a.lerp(b, 1.0 + more)];
            let top = if a.y < b.y { a } else { b };
            let word = Point { y: top.y - 14.0, ..top };
            format!(
                "<path class=\"cut\" d=\"M{a:.0}L{b:.0}\"/>\
                 <text class=\"cut-word\" transform=\"translate({word:.0})\">partition</text>"
            )
        });
        self.pairs().map(|pair| self.draw_link(pair, partition)).chain(line).collect()
    }

    /// Draws a message, closer to its sender so that messages in opposite directions do not
    /// overlap.
    fn draw_message(&self, message: &Message) -> Option<String> {
        let position = |id| self.0.nodes.iter().position(|node| node.id == id);
        let pair = [position(message.from)?, position(message.to)?];
        let [from, to] = pair.map(|at| self.node_position(at));
        let shape = match &message.label {
            None if self.is_link_down(pair) => return None,
            None => r#"<circle r="5"/>"#.to_owned(),
            Some(label) => {
                let half = 4.5 * label.len() as f64 + 10.0;
                let degrees = from.heading(to).to_degrees();
                let tip = 4.0 + if (to.y - from.y).abs() < 1.0 { half } else { 14.0 };
                format!(
                    "<path d=\"M{tip} -5l8 5-8 5z\" transform=\"rotate({degrees:.0})\"/>\
                     <rect x=\"-{half}\" y=\"-11\" width=\"{}\" height=\"22\" rx=\"11\"/>\
                     <text class=\"value\">{}</text>",
                    2.0 * half,
                    escape(label),
                )
            }
        };
        let point = from.lerp(to, 0.36);
        Some(format!(r#"<g class="message" transform="translate({point:.0})">{shape}</g>"#))
    }

    /// Draws the replica count for a leader whose last entry is a write: how many nodes have stored
    /// that entry.
    fn draw_replica_badge(&self, at: usize) -> String {
        let Still { nodes, store, .. } = self.0;
        let (node, point) = (&nodes[at], self.node_position(at));
        let Some(column) = node.entries.iter().rposition(Option::is_some) else {
            return String::new();
        };
        let is_shown = node.status == Status::Leader && store.is_none();
        let last = &node.entries[column];
        let fits = |label: &str| label.contains('=') && label.len() <= REPLICA_BADGE_CHARS_MAX;
        let Some(entry) = last.as_ref().filter(|it| is_shown && fits(&it.label)) else {
            return String::new();
        };
        let copies = nodes.iter().filter(|other| other.entries[column] == *last).count();
        let dot = |at: usize| {
            let x = REPLICA_BADGE_WIDTH - 4.0 - 11.0 * (nodes.len() - at) as f64;
            let class = if at < copies { r#" class="has""# } else { "" };
            format!(r#"<circle{class} cx="{x}" cy="15" r="3.5"/>"#)
        };
        let open = if self.0.first + column as u64 > node.commit { " open" } else { "" };
        format!(
            "<g class=\"tally {}{open}\" transform=\"translate({:.0})\">\
             <rect width=\"{REPLICA_BADGE_WIDTH}\" height=\"48\" rx=\"8\"/>\
             <text class=\"value\" x=\"12\" y=\"15\">{}</text>{}\
             <text x=\"12\" y=\"34\">{copies} of {} stored</text></g>",
            term_class(entry.term),
            replica_badge_corner(point),
            escape(&entry.label),
            (0..nodes.len()).map(dot).collect::<String>(),
            nodes.len(),
        )
    }
}

/// The top left corner of a replica count badge: next to its node, outside the ring, and clear of
/// the role label.
fn replica_badge_corner(node: Point) -> Point {
    let outwards = if node.x < CIRCLE.centre.x - 1.0 { -1.0 } else { 1.0 };
    let Point { x: right, y: down } = CIRCLE.direction(node);
    let (x, y) = match () {
        () if right.abs() < 0.1 => (116.0, down * 18.0),
        () if right.abs() < 0.7 => (106.0, 0.0),
        () if down > 0.4 => (0.0, 96.0),
        () => (40.0, -72.0),
    };
    Point { x: node.x + outwards * x - REPLICA_BADGE_WIDTH / 2.0, y: node.y + y - 24.0 }
}

fn draw_node(node: &Node, point: Point) -> String {
    let Node { id, term, status, .. } = *node;
    let (name, is_leader) = (status.name(), status == Status::Leader);
    let mut values = node.write.iter().flat_map(|[key, it]| [format!("{key} = {it}"), it.clone()]);
    let value = values.find(|it| it.chars().count() <= VALUE_CHARS_MAX);
    let value = value.map(|it| format!(r#"<text class="value" y="13">{}</text>"#, escape(&it)));
    let (number_x, number_y) =
        (if is_leader { 8 } else { 0 }, if value.is_some() { -9 } else { 0 });
    let crown = match is_leader {
        true => format!(r#"<g transform="translate(0 {})">{LEADER_CROWN_SVG}</g>"#, number_y + 9),
        false => String::new(),
    };
    // The role and term labels go outside the ring: in a row above or below the node, or stacked
    // next to it.
    let Point { x: right, y: down } = CIRCLE.direction(point);
    let (is_row, half) = (down.abs() > 0.4, 3.4 * name.len() as f64);
    // In a row, right-align the role label against the term badge, since phones use a larger font.
    let anchor = if is_row { "end" } else { "middle" };
    let [role, badge] = match is_row {
        true => [half - 16.0, half + 4.0].map(|x| Point { x, y: down.signum() * 56.0 }),
        false => [-11.0, 11.0].map(|y| Point { x: right.signum() * 76.0, y }),
    };
    format!(
        "\n<g class=\"{name}\" transform=\"translate({point:.0})\"><circle r=\"34\"/>{crown}\
         <text class=\"number\" x=\"{number_x}\" y=\"{number_y}\">{id}</text>{}\
         <text class=\"role\" text-anchor=\"{anchor}\" transform=\"translate({role:.0})\">{name}\
         </text><g class=\"badge {}\" transform=\"translate({badge:.0})\">\
         <rect x=\"-14\" y=\"-10\" width=\"28\" height=\"20\" rx=\"10\"/>\
         <text>t{term}</text></g></g>",
        value.unwrap_or_default(),
        term_class(term),
    )
}
