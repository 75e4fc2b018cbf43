//! Generates and checks `www/first-layouts.js`, from which `www/first-picture.js` draws the nodes
//! before the WebAssembly has loaded.
//!
//! A layout is the result of a search that depends on the viewport, so the script cannot have fixed
//! coordinates. It has a table of [`Frame`]s instead: it takes the last one that fits, and
//! stretches it to the viewport. The table is found by sampling viewports, from small to large, and
//! adding a frame wherever the earlier ones disagree with the real layout. So it follows any change
//! of the search.

use std::{env, fs};

use coracle_ring::arrangement::{NATURAL_HEIGHT, NATURAL_WIDTH};
use coracle_ring::circle::Rotation;
use coracle_ring::face::{TerminalIcon, VALUE_RADIUS_MIN, ValueFace, number_size};
use coracle_ring::geometry::{Geometry, LayoutPlan, RequestSpace};
use coracle_ring::plane::{Point, Rect, Viewport};
use coracle_ring::{CLIENT, NodeNumber};

const PATH: &str = "../../www/first-layouts.js";
/// How far a position or a radius may be from the real one at a sampled size.
const TOLERANCE: f64 = 1.5;

/// A kind of page, and the numbers of nodes with which such pages start.
struct Page {
    name: &'static str,
    request_space: RequestSpace,
    counts: &'static [NodeNumber],
    /// The distance between two sampled widths or heights. A lesson's nodes are only drawn faintly.
    step: usize,
}

const PAGES: [Page; 3] = [
    Page { name: "story", request_space: RequestSpace::Needed, counts: &[1], step: 2 },
    Page { name: "story", request_space: RequestSpace::Needed, counts: &[3], step: 4 },
    Page { name: "lesson", request_space: RequestSpace::IfItFits, counts: &[1, 3, 4, 5], step: 8 },
];

/// The nodes' directions, relative to the centre of their bounding box, and that box's size.
struct Polygon {
    corners: Vec<Point>,
    span: Point,
}

impl Polygon {
    fn new(count: usize) -> Polygon {
        let corners = Vec::from_iter((0..count).map(|at| Rotation::Compact.direction(at, count)));
        let bounds = bounding_box(&corners);
        let centre = bounds.centre();
        let centred = |it: &Point| Point { x: it.x - centre.x, y: it.y - centre.y };
        let span = Point { x: bounds.width, y: bounds.height };
        Polygon { corners: corners.iter().map(centred).collect(), span }
    }
}

fn bounding_box(points: &[Point]) -> Rect {
    let fold = |pick: fn(f64, f64) -> f64| {
        let step = |one: Point, it: &Point| Point { x: pick(one.x, it.x), y: pick(one.y, it.y) };
        points.iter().fold(points[0], step)
    };
    let (low, high) = (fold(f64::min), fold(f64::max));
    Rect { x: low.x, y: low.y, width: high.x - low.x, height: high.y - low.y }
}

/// A layout that can be stretched. The generated file describes the fields.
struct Frame {
    size_min: Point,
    node_radius: f64,
    ring_radius_max: f64,
    padding: Point,
    shift: Point,
    terminal: Option<Anchored>,
}

/// A horizontal position: a fraction of the width, plus a length.
#[derive(Clone, Copy)]
struct Anchored {
    fraction: f64,
    offset: f64,
}

/// The terminal's x, if it is level with a single node. Only then does the script draw it.
fn terminal_x(real: &Geometry) -> Option<f64> {
    let [node] = real.node_slots[..] else { return None };
    let is_story = real.plan.request_space == RequestSpace::Needed;
    let slot = real.client_slot(CLIENT).filter(|it| is_story && it.has_details)?;
    (slot.at.y == node.at.y && slot.at.x < node.at.x).then_some(slot.at.x)
}

impl Frame {
    fn new(real: &Geometry, polygon: &Polygon) -> Frame {
        let nodes = bounding_box(&Vec::from_iter(real.node_slots.iter().map(|slot| slot.at)));
        let padding = real.fit.map(|fit| Point {
            x: fit.width - fit.circle.radius * polygon.span.x,
            y: fit.height - fit.circle.radius * polygon.span.y,
        });
        let is_at_edge = real.client_slot(CLIENT).is_some_and(|slot| slot.area.x <= 1.0);
        let fraction = if is_at_edge { 0.0 } else { 0.5 };
        let anchored = |x: f64| Anchored { fraction, offset: x - fraction * real.width };
        let centre = nodes.centre();
        Frame {
            size_min: Point { x: real.width, y: real.height },
            node_radius: real.radius.round(),
            ring_radius_max: real.fit.map_or(0.0, |fit| fit.radius_max),
            padding: padding.unwrap_or_default(),
            shift: Point { x: centre.x - real.width / 2.0, y: centre.y - real.height / 2.0 },
            terminal: terminal_x(real).map(anchored),
        }
    }

    /// Whether the script, which stretches a frame in the same way, draws `real` from this one.
    fn reproduces(&self, real: &Geometry, Polygon { corners, span }: &Polygon) -> bool {
        let Geometry { width, height, .. } = *real;
        let room = f64::min((width - self.padding.x) / span.x, (height - self.padding.y) / span.y);
        let radius = room.min(self.ring_radius_max);
        let place = |corner: &Point| Point {
            x: width / 2.0 + self.shift.x + radius * corner.x,
            y: height / 2.0 + self.shift.y + radius * corner.y,
        };
        let has_terminal = match (self.terminal, terminal_x(real)) {
            (Some(it), Some(x)) => (it.fraction * width + it.offset - x).abs() <= TOLERANCE,
            (own, real) => own.is_none() && real.is_none(),
        };
        let mut nodes = corners.iter().map(place).zip(&real.node_slots);
        has_terminal
            && (self.node_radius - real.radius).abs() <= TOLERANCE
            && nodes.all(|(own, slot)| own.distance(slot.at) <= TOLERANCE)
    }

    fn script(&self) -> String {
        let Frame { size_min, node_radius, ring_radius_max, padding, shift, terminal } = *self;
        let mut numbers = vec![size_min.x, size_min.y, node_radius, ring_radius_max];
        numbers.extend([padding.x, padding.y, shift.x, shift.y]);
        numbers.extend(terminal.into_iter().flat_map(|it| [it.fraction, it.offset]));
        format!("[{}]", Vec::from_iter(numbers.into_iter().map(|it| number(it, 1))).join(","))
    }
}

/// The plans for the sizes that zooming leaves, by height and then by width. `offset` is
/// added to each size.
fn samples(page: &Page, count: NodeNumber, offset: f64) -> impl Iterator<Item = LayoutPlan> {
    let lengths =
        move |min: u32, max| (min..=max).step_by(page.step).map(move |it| it as f64 + offset);
    let row =
        move |height| lengths(200, 800).map(move |width| Viewport { width, height, rem: 16.0 });
    let is_unzoomed = |it: &Viewport| it.width <= NATURAL_WIDTH || it.height <= NATURAL_HEIGHT;
    lengths(120, 600).flat_map(row).filter(is_unzoomed).map(move |viewport| {
        let (nodes, request_space) = ((1..=count).collect(), page.request_space);
        LayoutPlan { viewport, nodes, request_space, ..LayoutPlan::default() }
    })
}

fn is_reproduced(frames: &[Frame], real: &Geometry, polygon: &Polygon) -> bool {
    let fits = |it: &&Frame| it.size_min.x <= real.width && it.size_min.y <= real.height;
    frames.iter().rfind(fits).is_some_and(|frame| frame.reproduces(real, polygon))
}

/// A frame fits no earlier sample, so adding one leaves the earlier ones as they are.
fn frames(page: &Page, count: NodeNumber, polygon: &Polygon) -> Vec<Frame> {
    let mut frames = Vec::new();
    for real in samples(page, count, 0.0).map(Geometry::new) {
        if !is_reproduced(&frames, &real, polygon) {
            frames.push(Frame::new(&real, polygon));
            assert!(is_reproduced(&frames, &real, polygon), "{:?}", real.plan);
        }
    }
    frames
}

/// Just above a size at which the layout changes, the table still has the smaller layout. Checks
/// that this is the exception.
fn check_between_samples(frames: &[Frame], page: &Page, count: NodeNumber, polygon: &Polygon) {
    let between = samples(page, count, page.step as f64 / 2.0).step_by(13).map(Geometry::new);
    let hits = Vec::from_iter(between.map(|real| is_reproduced(frames, &real, polygon)));
    let misses = hits.iter().filter(|is_hit| !**is_hit).count();
    assert!(misses * 5 < hits.len(), "{} {count}: {misses} of {} differ", page.name, hits.len());
}

/// Rounds, which also hides how platforms differ in the last digits of a sine.
fn number(value: f64, decimals: i32) -> String {
    let scale = 10_f64.powi(decimals);
    // The nudge moves halves off the edge between two results. Adding zero turns -0 into 0.
    ((value * scale + 1e-6).round() / scale + 0.0).to_string()
}

fn layout_script(page: &Page, count: NodeNumber) -> String {
    let polygon = Polygon::new(count.into());
    let pair = |it: &Point| format!("[{}, {}]", number(it.x, 3), number(it.y, 3));
    let corners = Vec::from_iter(polygon.corners.iter().map(pair)).join(", ");
    let frames = frames(page, count, &polygon);
    check_between_samples(&frames, page, count, &polygon);
    let frames = Vec::from_iter(frames.iter().map(Frame::script));
    let lines = String::from_iter(frames.chunks(3).map(|it| format!("      {},\n", it.join(", "))));
    format!(
        "  \"{} {count}\": {{\n    corners: [{corners}],\n    span: {},\n    \
         frames: [\n{lines}    ],\n  }},\n",
        page.name,
        pair(&polygon.span),
    )
}

fn face_script(radius: u32) -> String {
    let length = f64::from(radius);
    let face = ValueFace::new(length);
    let mut numbers = vec![number_size(length)];
    if length >= VALUE_RADIUS_MIN {
        numbers.extend([face.number_size, face.number_y, face.value_y]);
    }
    let numbers = Vec::from_iter(numbers.into_iter().map(|it| number(it, 2))).join(", ");
    format!("  {radius}: [{numbers}],\n")
}

fn script() -> String {
    let page = |page: &Page| String::from_iter(page.counts.iter().map(|n| layout_script(page, *n)));
    let layouts = String::from_iter(PAGES.iter().map(page));
    let faces = String::from_iter((11..=38).map(face_script));
    let TerminalIcon { area: Rect { x, y, width, height }, corner_radius } =
        TerminalIcon::new(true);
    format!(
        r#"// The layouts for first-picture.js. Generated by lab/ring/tests/first_picture.rs.
// biome-ignore-all lint/suspicious/noApproximativeNumericConstant: the numbers are rounded.

/** A picture that is wider and taller than this is scaled up. */
export const NATURAL = {{ width: {NATURAL_WIDTH}, height: {NATURAL_HEIGHT} }};

export const TERMINAL_ICON =
  `<rect x="{x}" y="{y}" width="{width}" height="{height}" rx="{corner_radius}" />`;

/**
 * By a node's radius: the font size of its number alone. If it is large enough for a value, also
 * the font size and the y of its number above the value, and the y of the value.
 * @type {{Record<number, number[]>}}
 */
export const FACES = {{
{faces}}};

/**
 * A layout for pictures of at least a size. The ring grows until only the padding is left, and is
 * shifted from the centre. The terminal's x is a fraction of the width, plus an offset.
 * @typedef {{[widthMin: number, heightMin: number, nodeRadius: number, ringRadiusMax: number,
 *   paddingX: number, paddingY: number, shiftX: number, shiftY: number,
 *   terminalFraction?: number, terminalOffset?: number]}} Frame
 */

/**
 * By the kind of page and the number of nodes: the nodes in a ring of radius 1, the width and the
 * height that they span, and the frames, of which the last one that fits applies.
 * @type {{Record<string, {{ corners: number[][], span: number[], frames: Frame[] }}>}}
 */
export const LAYOUTS = {{
{layouts}}};
"#
    )
}

#[test]
fn the_layouts_of_the_first_picture_are_up_to_date() {
    let script = script();
    if env::var_os("CORACLE_BLESS").is_some() {
        fs::write(PATH, &script).unwrap();
    }
    assert!(
        fs::read_to_string(PATH).is_ok_and(|stored| stored == script),
        "{PATH} is outdated: run `CORACLE_BLESS=1 cargo test -p coracle-ring`"
    );
}
