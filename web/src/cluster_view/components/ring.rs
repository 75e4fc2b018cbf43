//! The ring: nodes, links, clients, and the canvas on which messages move.
//!
//! This file handles all clicks and drags, because a message's dot can overlap a link, and a drag
//! can start on one node and end on another.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, CLIENT, Condition, NodeNumber};
use coracle_lessons::symbol::{FocusPart, Symbol};
use coracle_ring::geometry::Geometry;
use coracle_ring::plane::{Point, Viewport};
use yew::prelude::*;

use super::client_shape::ClientShape;
use super::link::LinkShape;
use super::node::NodeShape;
use super::partition::PartitionOverlay;
use super::tally::Tallies;
use super::terminal_shape::TerminalShape;
use crate::cluster_view::layout::stroke;
use crate::cluster_view::{
    ActionSink, Selection, ViewControl, ViewMsg, use_actions, use_view, use_view_control,
};
use crate::dom;
use crate::strings::labels::faults::DRAW_ACROSS_HINT;

pub(super) const STAGE_AREA_ID: &str = "stage-area";
pub(crate) const MESSAGE_CANVAS_ID: &str = "message-canvas";
/// The element ID of the container for message labels, and the number of label elements in it.
pub(crate) const MESSAGE_LABELS_ID: &str = "message-tags";
pub(crate) const MESSAGE_LABELS_MAX: usize = 16;
const DRAG_LINE_ID: &str = "rubber";
/// The minimum pointer movement for a drag. A shorter movement is a click.
const DRAG_DISTANCE_MIN: f64 = 12.0;
/// The maximum distance at which a click hits a message's dot, for mouse and for touch input.
const HIT_RADIUS: (f64, f64) = (12.0, 24.0);

/// The minimum distance between two points of a stroke, and the maximum number of points.
const POINT_SPACING: f64 = 4.0;
const POINTS_MAX: usize = 1_000;

/// A drag that starts on a node cuts or repairs a link. One that starts elsewhere draws a
/// partition.
#[derive(Default)]
struct Drag {
    from: Option<NodeNumber>,
    /// The path of the pointer. It is empty unless a drag is in progress.
    points: Vec<Point>,
    has_moved: bool,
    is_touch: bool,
}

/// A click that did not hit a node.
pub struct StageClick {
    pub(crate) event: MouseEvent,
    pub(crate) at: Point,
    /// How close a message must be to count as hit.
    pub(crate) hit_radius: f64,
}

#[derive(Properties, PartialEq)]
pub struct Props {
    /// Returns whether the click hit something that only the parent component knows about, such as
    /// a message.
    #[prop_or_else(|| Callback::from(|_| false))]
    pub intercept: Callback<StageClick, bool>,
}

#[component]
pub fn RingArea(props: &Props) -> Html {
    let (control, actions) = (use_view_control(), use_actions());
    let zoom = use_view((), |state, ()| state.geometry.zoom);
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            let on_resize = move |width, height| {
                control.dispatch(ViewMsg::Resized(Viewport {
                    width,
                    height,
                    rem: dom::layout::rem(),
                }));
            };
            let watch = dom::SizeObserver::new(STAGE_AREA_ID, on_resize);
            move || drop(watch)
        }
    });
    let drag = use_mut_ref(Drag::default);
    let down = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| *drag.borrow_mut() = start_drag(&control, &event))
    };
    let moved = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| {
            update_drag(&control, &mut drag.borrow_mut(), &event)
        })
    };
    let up = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| {
            end_drag(&control, &actions, &mut drag.borrow_mut(), &event)
        })
    };
    // The browser cancels the drag when it scrolls or opens a context menu.
    let cancel = {
        let drag = drag.clone();
        Callback::from(move |_: PointerEvent| {
            drag.take();
            draw_drag_line(&[]);
        })
    };
    let click = {
        let (control, drag, intercept) = (control.clone(), drag.clone(), props.intercept.clone());
        Callback::from(move |event: MouseEvent| {
            let Drag { has_moved, is_touch, .. } = drag.take();
            if !has_moved {
                handle_click(&control, &intercept, &event, is_touch);
            }
        })
    };
    html! {
        <div id={STAGE_AREA_ID} class="stage-area" onpointerdown={down} onpointermove={moved}
            onpointerup={up} onpointercancel={cancel} onclick={click}>
            <Ring />
            <canvas id={MESSAGE_CANVAS_ID} data-testid="message-canvas" aria-hidden="true" />
            <div id={MESSAGE_LABELS_ID} class="tags" aria-hidden="true"
                style={format!("--zoom:{zoom}")}>
                { for (0..MESSAGE_LABELS_MAX).map(|_| html! { <span /> }) }
            </div>
        </div>
    }
}

fn start_drag(control: &ViewControl, event: &PointerEvent) -> Drag {
    let (start, is_touch) = dom::pointer_position(event, STAGE_AREA_ID);
    let state = control.read();
    let start = state.geometry.unzoomed(start);
    let from = state.geometry.node_at(start).filter(|_| !state.is_read_only());
    if from.is_some() {
        dom::capture_pointer(event, STAGE_AREA_ID);
    }
    // In a lesson, touch gestures scroll or switch stops instead of drawing.
    let may_draw =
        state.is_laboratory() || state.is_focused() && !is_touch && !state.geometry.plan.is_row;
    let is_drag = (from.is_some() || may_draw) && event.button() == 0;
    Drag { from, points: Vec::from_iter(is_drag.then_some(start)), has_moved: false, is_touch }
}

fn update_drag(control: &ViewControl, drag: &mut Drag, event: &PointerEvent) {
    let Some((&start, &last)) = drag.points.first().zip(drag.points.last()) else { return };
    // The button was released outside of the picture, before the pointer was captured.
    if event.buttons() == 0 {
        return drag.points.clear();
    }
    let ring = control.read().geometry.clone();
    let point = ring.unzoomed(dom::pointer_position(event, STAGE_AREA_ID).0);
    if point.distance(last) >= POINT_SPACING && drag.points.len() < POINTS_MAX {
        drag.points.push(point);
    }
    drag.has_moved |= point.distance(start) > DRAG_DISTANCE_MIN;
    if drag.has_moved {
        // Capturing the pointer any earlier would steal clicks from links.
        dom::capture_pointer(event, STAGE_AREA_ID);
        match drag.from.and_then(|node| ring.position(node)) {
            Some(centre) => draw_drag_line(&[centre, point]),
            None => draw_drag_line(&drag.points),
        }
    }
}

/// Draws the line of a drag, or removes it if `points` is empty.
fn draw_drag_line(points: &[Point]) {
    let Some(line) = dom::element(DRAG_LINE_ID) else { return };
    let points: Vec<_> = points.iter().map(|it| format!("{:.0},{:.0}", it.x, it.y)).collect();
    dom::set_attribute(&line, "points", &points.join(" "));
}

fn end_drag(control: &ViewControl, actions: &ActionSink, drag: &mut Drag, event: &PointerEvent) {
    let mut points = std::mem::take(&mut drag.points);
    draw_drag_line(&[]);
    if points.is_empty() || !drag.has_moved {
        return;
    }
    let ring = control.read().geometry.clone();
    let point = ring.unzoomed(dom::pointer_position(event, STAGE_AREA_ID).0);
    points.push(point);
    let Some(from) = drag.from else {
        return match stroke::groups(&ring, &points) {
            Some(groups) => actions.act(Action::Partition(groups)),
            None => control.show_notice(DRAW_ACROSS_HINT),
        };
    };
    if let Some(to) = ring.node_at(point).filter(|to| *to != from) {
        let is_cut = |from, to| control.read().directed_link(from, to).cut;
        let is_cut = is_cut(from, to) || is_cut(to, from);
        actions.act(if is_cut { Action::Mend(from, to) } else { Action::Cut(from, to) });
    }
}

fn handle_click(
    control: &ViewControl,
    page: &Callback<StageClick, bool>,
    event: &MouseEvent,
    is_touch: bool,
) {
    let hit_radius = if is_touch { HIT_RADIUS.1 } else { HIT_RADIUS.0 };
    let ring = control.read().geometry.clone();
    let at = ring.unzoomed(dom::mouse_position(event, STAGE_AREA_ID));
    if let Some(node) = ring.node_at(at) {
        control.select(Some(Selection::Node(node)));
    } else if !page.emit(StageClick { event: event.clone(), at, hit_radius }) {
        let marked =
            |name| dom::closest_attribute(event, name).and_then(|number| number.parse().ok());
        let client = marked("data-client").map(Selection::Client);
        let link = dom::closest_attribute(event, "data-link").and_then(|link| parse_link(&link));
        control.select(client.or(marked("data-node").map(Selection::Node)).or(link));
    }
}

fn parse_link(text: &str) -> Option<Selection> {
    let (a, b) = text.split_once('-')?;
    Some(Selection::Link(a.parse().ok()?, b.parse().ok()?))
}

#[component]
fn Ring() -> Html {
    let (ring, nodes) = use_view((), |state, ()| (state.geometry.clone(), state.ring()));
    let leaders = use_view((), |state, ()| {
        let nodes = state.lab.nodes.iter().filter(|_| state.shows(Symbol::Roles));
        nodes.filter(|node| node.role == Role::Leader).map(|node| node.id).collect::<Vec<_>>()
    });
    let unknown = use_view((), |state, ()| state.unknown_nodes());
    let down = use_view((), |state, ()| {
        let down = state.lab.nodes.iter().filter(|node| node.condition == Condition::Down);
        down.map(|node| node.id).collect::<Vec<_>>()
    });
    // Only lessons dim nodes. A scenario highlights rows of the log table instead.
    let focus =
        use_view((), |state, ()| state.is_focused().then(|| state.presentation.focus.clone()));
    let focus = focus.unwrap_or_default();
    let is_receded = |node| !focus.nodes.is_empty() && !focus.nodes.contains(&node);
    let about = match focus.part {
        Some(FocusPart::Timers) => Some("is-about-timers"),
        Some(FocusPart::Terms) => Some("is-about-terms"),
        Some(FocusPart::Logs) | None => None,
    };
    let Geometry { width, height, .. } = *ring;
    let pairs = nodes
        .iter()
        .enumerate()
        .flat_map(|(index, a)| nodes[index + 1..].iter().map(move |b| (*a.min(b), *a.max(b))));
    let is_known = |(a, b): &(_, _)| !(unknown.contains(a) && unknown.contains(b));
    let links = pairs.filter(|pair| !ring.plan.is_row && is_known(pair)).filter_map(|(a, b)| {
        let (start, end) = (ring.position(a)?, ring.position(b)?);
        let rim = (ring.timer_radius() + 3.0) / start.distance(end).max(1.0);
        let (start, end) = (start.lerp(end, rim), end.lerp(start, rim));
        let crossing = ring.partition_crossing(start, end).map(|part| start.lerp(end, part));
        let ends = [(a, start), (b, end)].into_iter();
        let leaders: Vec<_> = ends.filter(|it| leaders.contains(&it.0)).map(|it| it.1).collect();
        let is_idle = down.contains(&a) || down.contains(&b);
        Some(html! {
            <LinkShape key={format!("{a}-{b}")} {a} {b} {start} {end} {crossing} {leaders}
                {is_idle} />
        })
    });
    let shapes = ring.node_slots.iter().map(|seat| {
        html! { <NodeShape key={seat.node} seat={*seat} is_receded={is_receded(seat.node)} /> }
    });
    let programs = ring.client_slots.iter().filter(|stand| stand.client != CLIENT);
    let clients = programs.map(|it| html! { <ClientShape key={it.client} stand={*it} /> });
    html! {
        <svg class={classes!("ring", about, ring.is_crowded().then_some("is-crowded"))}
            viewBox={format!("0 0 {} {}", width.max(1.0), height.max(1.0))}>
            <TerminalShape />
            <PartitionOverlay />
            <g class="links">{ for links }</g>
            <polyline id={DRAG_LINE_ID} class="rubber" />
            <g>{ for clients }</g>
            <g>{ for shapes }</g>
            <Tallies />
        </svg>
    }
}
