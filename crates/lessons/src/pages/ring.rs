//! Draws the nodes, links and messages of a still as SVG.

use std::f64::consts::TAU;
use std::fmt;

use coracle_lessons::question::still::{Message, Node, Status, Still};

use super::html::{escape, term_class};

const WIDTH: f64 = 504.0;
const CENTRE: Point = Point { x: WIDTH / 2.0, y: 228.0 };
const RADIUS: f64 = 146.0;
/// Longer values do not fit into a node.
const VALUE_LETTERS_MAX: usize = 7;
const TALLY_WIDTH: f64 = 116.0;
/// Longer labels leave no room for a tally's dots.
const TALLY_LETTERS_MAX: usize = 4;
const CROWN: &str = r#"<path class="crown" d="M-15-5l-1-7 4 3 3-5 3 5 4-3-1 7z"/>"#;

#[derive(Clone, Copy)]
struct Point {
    x: f64,
    y: f64,
}

impl fmt::Display for Point {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.0} {:.0}", self.x, self.y)
    }
}

impl Point {
    fn towards(self, other: Point, part: f64) -> Point {
        Point { x: self.x + (other.x - self.x) * part, y: self.y + (other.y - self.y) * part }
    }

    fn distance(self, other: Point) -> f64 {
        (self.x - other.x).hypot(self.y - other.y)
    }

    /// Proportional to its signed distance from the line through these points.
    fn side(self, [a, b]: [Point; 2]) -> f64 {
        (b.x - a.x) * (self.y - a.y) - (b.y - a.y) * (self.x - a.x)
    }
}

struct Ring<'a>(&'a Still);

pub(super) fn draw(still: &Still, description: &str) -> String {
    let ring = Ring(still);
    let nodes = still.nodes.iter().enumerate();
    let nodes: String = nodes.map(|(at, it)| node(it, ring.place(at)) + &ring.tally(at)).collect();
    let messages: String = still.messages.iter().filter_map(|it| ring.message(it)).collect();
    let (label, parts) = (escape(description), ring.groups() + &ring.links() + &messages + &nodes);
    format!(r#"<svg viewBox="0 0 {WIDTH} 440" role="img" aria-label="{label}">{parts}</svg>"#)
}

/// Whether a partition separates the nodes at these positions.
pub(super) fn separates(still: &Still, pair: [usize; 2]) -> bool {
    let ring = Ring(still);
    ring.is_cut(pair) && ring.partition().is_some()
}

impl Ring<'_> {
    fn place(&self, at: usize) -> Point {
        let (sine, cosine) = (TAU * at as f64 / self.0.nodes.len() as f64).sin_cos();
        Point { x: CENTRE.x + RADIUS * sine, y: CENTRE.y - RADIUS * cosine }
    }

    fn pairs(&self) -> impl Iterator<Item = [usize; 2]> + use<> {
        let count = self.0.nodes.len();
        (0..count).flat_map(move |a| (a + 1..count).map(move |b| [a, b]))
    }

    fn is_cut(&self, pair: [usize; 2]) -> bool {
        let [a, b] = pair.map(|at| self.0.nodes[at].id);
        self.0.cuts.contains(&[a.min(b), a.max(b)])
    }

    /// Two points of the straight line that crosses exactly the cut links, if there is one.
    fn partition(&self) -> Option<[Point; 2]> {
        let count = self.0.nodes.len();
        let edges = (0..count).map(|at| [at, (at + 1) % count]).filter(|edge| self.is_cut(*edge));
        let middles = edges.map(|[a, b]| self.place(a).towards(self.place(b), 0.5));
        let line: [Point; 2] = middles.collect::<Vec<_>>().try_into().ok()?;
        let crosses =
            |[a, b]: [usize; 2]| self.place(a).side(line) * self.place(b).side(line) < 0.0;
        self.pairs().all(|pair| crosses(pair) == self.is_cut(pair)).then_some(line)
    }

    /// Shades each side of a partition.
    fn groups(&self) -> String {
        let Some(line) = self.partition() else { return String::new() };
        let group = |sign: f64| {
            let places = (0..self.0.nodes.len()).map(|at| self.place(at));
            let corners = places.filter(|place| place.side(line) * sign > 0.0);
            let corners: Vec<_> = corners.map(|place| place.to_string()).collect();
            format!(r#"<path class="group" d="M{}z"/>"#, corners.join("L"))
        };
        group(1.0) + &group(-1.0)
    }

    fn link(&self, pair: [usize; 2], partition: Option<[Point; 2]>) -> String {
        let [a, b] = pair.map(|at| self.place(at));
        let has = |status| pair.map(|at| self.0.nodes[at].status == status);
        let leads = has(Status::Leader);
        let class = match () {
            () if has(Status::Crashed).contains(&true) => "link idle",
            () if leads.contains(&true) => "link used",
            () => "link",
        };
        let path = |a: Point, b: Point| format!(r#"<path class="{class}" d="M{a}L{b}"/>"#);
        let cross = |at: Point| format!(r#"<path class="lost" d="M{at}m-4-4l8 8m0-8l-8 8"/>"#);
        match partition {
            _ if !self.is_cut(pair) => path(a, b),
            None => path(a, b) + &cross(a.towards(b, 0.5)),
            Some(_) if !leads.contains(&true) => String::new(),
            // Only leaders keep sending, and their messages get as far as the partition.
            Some(line) => {
                let end = a.towards(b, a.side(line) / (a.side(line) - b.side(line)));
                let stub = |(from, _): (Point, bool)| {
                    path(from, end.towards(from, 9.0 / end.distance(from)))
                };
                let leaders = [a, b].into_iter().zip(leads).filter(|(_, leads)| *leads);
                leaders.map(stub).chain([cross(end)]).collect()
            }
        }
    }

    fn links(&self) -> String {
        let partition = self.partition();
        let line = partition.map(|[a, b]| {
            let more = 64.0 / a.distance(b);
            let [a, b] = [a.towards(b, -more), a.towards(b, 1.0 + more)];
            let top = if a.y < b.y { a } else { b };
            let word = Point { y: top.y - 14.0, ..top };
            format!(
                "<path class=\"cut\" d=\"M{a}L{b}\"/>\
                 <text class=\"cut-word\" transform=\"translate({word})\">partition</text>"
            )
        });
        self.pairs().map(|pair| self.link(pair, partition)).chain(line).collect()
    }

    /// It is drawn nearer to its sender, so that messages in opposite directions do not overlap.
    fn message(&self, message: &Message) -> Option<String> {
        let position = |id| self.0.nodes.iter().position(|node| node.id == id);
        let pair = [position(message.from)?, position(message.to)?];
        let [from, to] = pair.map(|at| self.place(at));
        let shape = match &message.label {
            None if self.is_cut(pair) => return None,
            None => r#"<circle r="5"/>"#.to_owned(),
            Some(label) => {
                let half = 4.5 * label.len() as f64 + 10.0;
                let degrees = (to.y - from.y).atan2(to.x - from.x).to_degrees();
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
        let place = from.towards(to, 0.36);
        Some(format!(r#"<g class="message" transform="translate({place})">{shape}</g>"#))
    }

    /// For a leader whose last entry is a write: how many nodes have it.
    fn tally(&self, at: usize) -> String {
        let Still { nodes, store, .. } = self.0;
        let (node, place) = (&nodes[at], self.place(at));
        let Some(column) = node.entries.iter().rposition(Option::is_some) else {
            return String::new();
        };
        let is_shown = node.status == Status::Leader && store.is_none();
        let last = &node.entries[column];
        let fits = |label: &str| label.contains('=') && label.len() <= TALLY_LETTERS_MAX;
        let Some(entry) = last.as_ref().filter(|it| is_shown && fits(&it.label)) else {
            return String::new();
        };
        let copies = nodes.iter().filter(|other| other.entries[column] == *last).count();
        let dot = |at: usize| {
            let x = TALLY_WIDTH - 4.0 - 11.0 * (nodes.len() - at) as f64;
            let class = if at < copies { r#" class="has""# } else { "" };
            format!(r#"<circle{class} cx="{x}" cy="15" r="3.5"/>"#)
        };
        let open = if self.0.first + column as u64 > node.commit { " open" } else { "" };
        format!(
            "<g class=\"tally {}{open}\" transform=\"translate({})\">\
             <rect width=\"{TALLY_WIDTH}\" height=\"48\" rx=\"8\"/>\
             <text class=\"value\" x=\"12\" y=\"15\">{}</text>{}\
             <text x=\"12\" y=\"34\">{copies} of {} stored</text></g>",
            term_class(entry.term),
            tally_corner(place),
            escape(&entry.label),
            (0..nodes.len()).map(dot).collect::<String>(),
            nodes.len(),
        )
    }
}

/// The top left corner of a tally: next to its node, outside the ring, and clear of the role.
fn tally_corner(node: Point) -> Point {
    let outwards = if node.x < CENTRE.x - 1.0 { -1.0 } else { 1.0 };
    let (right, down) = ((node.x - CENTRE.x).abs() / RADIUS, (node.y - CENTRE.y) / RADIUS);
    let (x, y) = match () {
        () if right < 0.1 => (116.0, down * 18.0),
        () if right < 0.7 => (106.0, 0.0),
        () if down > 0.4 => (0.0, 96.0),
        () => (40.0, -72.0),
    };
    Point { x: node.x + outwards * x - TALLY_WIDTH / 2.0, y: node.y + y - 24.0 }
}

fn node(node: &Node, place: Point) -> String {
    let Node { id, term, status, .. } = *node;
    let (name, is_leader) = (status.name(), status == Status::Leader);
    let mut values = node.write.iter().flat_map(|[key, it]| [format!("{key} = {it}"), it.clone()]);
    let value = values.find(|it| it.chars().count() <= VALUE_LETTERS_MAX);
    let value = value.map(|it| format!(r#"<text class="value" y="13">{}</text>"#, escape(&it)));
    let (number_x, number_y) =
        (if is_leader { 8 } else { 0 }, if value.is_some() { -9 } else { 0 });
    let crown = match is_leader {
        true => format!(r#"<g transform="translate(0 {})">{CROWN}</g>"#, number_y + 9),
        false => String::new(),
    };
    // The role and the term stand outside the ring: in a row above or below, or stacked beside it.
    let (right, down) = ((place.x - CENTRE.x) / RADIUS, (place.y - CENTRE.y) / RADIUS);
    let (is_row, half) = (down.abs() > 0.4, 3.4 * name.len() as f64);
    // A row's role ends at its badge, since phones use a larger font.
    let anchor = if is_row { "end" } else { "middle" };
    let [role, badge] = match is_row {
        true => [half - 16.0, half + 4.0].map(|x| Point { x, y: down.signum() * 56.0 }),
        false => [-11.0, 11.0].map(|y| Point { x: right.signum() * 76.0, y }),
    };
    format!(
        "\n<g class=\"{name}\" transform=\"translate({place})\"><circle r=\"34\"/>{crown}\
         <text class=\"number\" x=\"{number_x}\" y=\"{number_y}\">{id}</text>{}\
         <text class=\"role\" text-anchor=\"{anchor}\" transform=\"translate({role})\">{name}\
         </text><g class=\"badge {}\" transform=\"translate({badge})\">\
         <rect x=\"-14\" y=\"-10\" width=\"28\" height=\"20\" rx=\"10\"/>\
         <text>t{term}</text></g></g>",
        value.unwrap_or_default(),
        term_class(term),
    )
}
