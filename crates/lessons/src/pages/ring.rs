//! Draws the nodes and links of a still as SVG.

use std::f64::consts::TAU;
use std::fmt;

use coracle_lessons::question::still::{Node, Status, Still};

use super::html::{escape, term_class};

const CENTRE: Point = Point { x: 252.0, y: 228.0 };
const RADIUS: f64 = 146.0;
/// Longer values do not fit into a node.
const VALUE_LETTERS_MAX: usize = 7;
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
    let (label, links) = (escape(description), ring.links());
    format!(r#"<svg viewBox="0 0 504 440" role="img" aria-label="{label}">{links}{nodes}</svg>"#)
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

    fn links(&self) -> String {
        let partition = self.partition();
        let cross = |at: Point| format!(r#"<path class="lost" d="M{at}m-4-4l8 8m0-8l-8 8"/>"#);
        let link = |pair: [usize; 2]| {
            let [a, b] = pair.map(|at| self.place(at));
            let has = |status| pair.iter().any(|at| self.0.nodes[*at].status == status);
            let class = match () {
                () if has(Status::Crashed) => "link idle",
                () if has(Status::Leader) => "link used",
                () => "link",
            };
            let path = format!(r#"<path class="{class}" d="M{a}L{b}"/>"#);
            match partition {
                _ if !self.is_cut(pair) => path,
                Some(_) if !has(Status::Leader) => String::new(),
                Some(line) => {
                    path + &cross(a.towards(b, a.side(line) / (a.side(line) - b.side(line))))
                }
                None => path + &cross(a.towards(b, 0.5)),
            }
        };
        let line = partition.map(|[a, b]| {
            let more = 64.0 / (a.x - b.x).hypot(a.y - b.y);
            let [a, b] = [a.towards(b, -more), a.towards(b, 1.0 + more)];
            let top = if a.y < b.y { a } else { b };
            let word = Point { y: top.y - 14.0, ..top };
            format!(
                "<path class=\"cut\" d=\"M{a}L{b}\"/>\
                 <text class=\"cut-word\" transform=\"translate({word})\">partition</text>"
            )
        });
        self.pairs().map(link).chain(line).collect()
    }

    /// For a leader whose last entry is a write: how many nodes have it, in the nearest corner.
    fn tally(&self, at: usize) -> String {
        let Still { nodes, store, .. } = self.0;
        let (node, place) = (&nodes[at], self.place(at));
        let Some(column) = node.entries.iter().rposition(Option::is_some) else {
            return String::new();
        };
        let is_shown = node.status == Status::Leader && store.is_none();
        let last = &node.entries[column];
        let Some(entry) = last.as_ref().filter(|it| is_shown && it.label.contains('=')) else {
            return String::new();
        };
        let copies = nodes.iter().filter(|other| other.entries[column] == *last).count();
        let corner = Point {
            x: if place.x < CENTRE.x - 1.0 { 2.0 } else { 390.0 },
            y: if place.y < CENTRE.y { 10.0 } else { 388.0 },
        };
        let open = if self.0.first + column as u64 > node.commit { " open" } else { "" };
        format!(
            "<g class=\"tally {}{open}\" transform=\"translate({corner})\">\
             <rect width=\"112\" height=\"48\" rx=\"8\"/><text class=\"value\" x=\"56\" y=\"15\">{}\
             </text><text x=\"56\" y=\"34\">{copies} of {} stored</text></g>",
            term_class(entry.term),
            escape(&entry.label),
            nodes.len(),
        )
    }
}

fn node(node: &Node, place: Point) -> String {
    let Node { id, term, status, .. } = *node;
    let (name, is_leader) = (status.name(), status == Status::Leader);
    let value = node.value.as_deref().filter(|it| it.chars().count() <= VALUE_LETTERS_MAX);
    let value = value.map(|it| format!(r#"<text class="value" y="13">{}</text>"#, escape(it)));
    let (number_x, number_y) =
        (if is_leader { 8 } else { 0 }, if value.is_some() { -9 } else { 0 });
    let crown = match is_leader {
        true => format!(r#"<g transform="translate(0 {})">{CROWN}</g>"#, number_y + 9),
        false => String::new(),
    };
    // The role and the term stand outside the ring: in a row above or below, or stacked beside it.
    let (right, down) = ((place.x - CENTRE.x) / RADIUS, (place.y - CENTRE.y) / RADIUS);
    let [role, badge] = match down.abs() > 0.4 {
        true => {
            [-16.0, 3.4 * name.len() as f64 + 4.0].map(|x| Point { x, y: down.signum() * 54.0 })
        }
        false => [-11.0, 11.0].map(|y| Point { x: right.signum() * 72.0, y }),
    };
    format!(
        "\n<g class=\"{name}\" transform=\"translate({place})\"><circle r=\"34\"/>{crown}\
         <text class=\"number\" x=\"{number_x}\" y=\"{number_y}\">{id}</text>{}\
         <text class=\"role\" transform=\"translate({role})\">{name}</text>\
         <g class=\"badge {}\" transform=\"translate({badge})\">\
         <rect x=\"-14\" y=\"-10\" width=\"28\" height=\"20\" rx=\"10\"/>\
         <text>t{term}</text></g></g>",
        value.unwrap_or_default(),
        term_class(term),
    )
}
