//! The ring: nodes, links, clients, and the canvas on which messages move.
//!
//! This file handles all clicks and drags, because a dot can be over a link, and a drag ends at
//! another node than it began.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, CLIENT, Condition, NodeNumber};
use coracle_lessons::symbol::{Part, Symbol};
use yew::prelude::*;

use super::client_shape::ClientShape;
use super::division::Division;
use super::link::LinkShape;
use super::node::NodeShape;
use super::tally::Tallies;
use super::terminal_shape::TerminalShape;
use crate::cluster_view::layout::geometry::Geometry;
use crate::cluster_view::layout::stroke;
use crate::cluster_view::{
    Actions, Selection, ViewControl, ViewMsg, use_actions, use_view, use_view_control,
};
use crate::dom;
use crate::model::{Point, Room};
use crate::words::labels::faults::DRAW_ACROSS;

pub(super) const AREA: &str = "stage-area";
pub(crate) const CANVAS: &str = "message-canvas";
/// The element whose children show the labels, and their number.
pub(crate) const TAGS: &str = "message-tags";
pub(crate) const TAGS_MAX: usize = 16;
const RUBBER: &str = "rubber";
/// A pointer that moves less than this is clicking, not dragging.
const DRAG_MIN: f64 = 12.0;
/// The maximum distance between a click and a dot, for a mouse and for a finger.
const REACH: (f64, f64) = (12.0, 24.0);

/// The least distance between two points of a stroke, and their maximum number.
const POINTS_APART: f64 = 4.0;
const POINTS_MAX: usize = 1_000;

/// From a node, a drag cuts or mends a link. From elsewhere, it draws a partition.
#[derive(Default)]
struct Drag {
    from: Option<NodeNumber>,
    /// The path of the pointer. It is empty unless a drag is in progress.
    points: Vec<Point>,
    is_moved: bool,
    is_touch: bool,
}

/// A click beside the nodes.
pub struct Click {
    pub(crate) event: MouseEvent,
    pub(crate) at: Point,
    /// The maximum distance to a message that it hits.
    pub(crate) reach: f64,
}

#[derive(Properties, PartialEq)]
pub struct Props {
    /// Returns whether the click has hit something that only the page knows, such as a message.
    #[prop_or_else(|| Callback::from(|_| false))]
    pub intercept: Callback<Click, bool>,
}

#[component]
pub fn RingArea(props: &Props) -> Html {
    let (control, actions) = (use_view_control(), use_actions());
    let zoom = use_view((), |state, ()| state.geometry.zoom);
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            let tell = move |width, height| {
                control.dispatch(ViewMsg::Resized(Room { width, height, rem: dom::layout::rem() }));
            };
            let watch = dom::SizeWatch::new(AREA, tell);
            move || drop(watch)
        }
    });
    let drag = use_mut_ref(Drag::default);
    let down = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| *drag.borrow_mut() = begin(&control, &event))
    };
    let moved = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| follow(&control, &mut drag.borrow_mut(), &event))
    };
    let up = {
        let (control, drag) = (control.clone(), drag.clone());
        Callback::from(move |event: PointerEvent| {
            end(&control, &actions, &mut drag.borrow_mut(), &event)
        })
    };
    // The browser scrolls or shows a menu, which ends the drag.
    let cancel = {
        let drag = drag.clone();
        Callback::from(move |_: PointerEvent| {
            drag.take();
            draw_rubber(&[]);
        })
    };
    let click = {
        let (control, drag, intercept) = (control.clone(), drag.clone(), props.intercept.clone());
        Callback::from(move |event: MouseEvent| {
            let Drag { is_moved, is_touch, .. } = drag.take();
            if !is_moved {
                clicked(&control, &intercept, &event, is_touch);
            }
        })
    };
    html! {
        <div id={AREA} class="stage-area" onpointerdown={down} onpointermove={moved}
            onpointerup={up} onpointercancel={cancel} onclick={click}>
            <Ring />
            <canvas id={CANVAS} data-testid="message-canvas" aria-hidden="true" />
            <div id={TAGS} class="tags" aria-hidden="true" style={format!("--zoom:{zoom}")}>
                { for (0..TAGS_MAX).map(|_| html! { <span /> }) }
            </div>
        </div>
    }
}

fn begin(control: &ViewControl, event: &PointerEvent) -> Drag {
    let (start, is_touch) = dom::pointer(event, AREA);
    let state = control.read();
    let start = state.geometry.unzoomed(start);
    let from = state.geometry.node_at(start).filter(|_| !state.is_read_only());
    if from.is_some() {
        dom::capture(event, AREA);
    }
    // In a lesson, a finger scrolls or turns the page.
    let may_draw =
        state.is_laboratory() || state.is_focused() && !is_touch && !state.geometry.plan.is_row;
    let is_drag = (from.is_some() || may_draw) && event.button() == 0;
    Drag { from, points: Vec::from_iter(is_drag.then_some(start)), is_moved: false, is_touch }
}

fn follow(control: &ViewControl, drag: &mut Drag, event: &PointerEvent) {
    let Some((&start, &last)) = drag.points.first().zip(drag.points.last()) else { return };
    // The button was released outside of the picture, before the pointer was captured.
    if event.buttons() == 0 {
        return drag.points.clear();
    }
    let ring = control.read().geometry.clone();
    let point = ring.unzoomed(dom::pointer(event, AREA).0);
    if point.distance(last) >= POINTS_APART && drag.points.len() < POINTS_MAX {
        drag.points.push(point);
    }
    drag.is_moved |= point.distance(start) > DRAG_MIN;
    if drag.is_moved {
        // An earlier capture would take a click away from its link.
        dom::capture(event, AREA);
        match drag.from.and_then(|node| ring.place(node)) {
            Some(centre) => draw_rubber(&[centre, point]),
            None => draw_rubber(&drag.points),
        }
    }
}

/// Draws the line of a drag. Without points, removes it.
fn draw_rubber(points: &[Point]) {
    let Some(line) = dom::element(RUBBER) else { return };
    let points: Vec<_> = points.iter().map(|it| format!("{:.0},{:.0}", it.x, it.y)).collect();
    dom::set_attribute(&line, "points", &points.join(" "));
}

fn end(control: &ViewControl, actions: &Actions, drag: &mut Drag, event: &PointerEvent) {
    let mut points = std::mem::take(&mut drag.points);
    draw_rubber(&[]);
    if points.is_empty() || !drag.is_moved {
        return;
    }
    let ring = control.read().geometry.clone();
    let point = ring.unzoomed(dom::pointer(event, AREA).0);
    points.push(point);
    let Some(from) = drag.from else {
        return match stroke::groups(&ring, &points) {
            Some(groups) => actions.act(Action::Partition(groups)),
            None => control.notice(DRAW_ACROSS),
        };
    };
    if let Some(to) = ring.node_at(point).filter(|to| *to != from) {
        let is_cut = |from, to| control.read().way(from, to).cut;
        let is_cut = is_cut(from, to) || is_cut(to, from);
        actions.act(if is_cut { Action::Mend(from, to) } else { Action::Cut(from, to) });
    }
}

fn clicked(
    control: &ViewControl,
    page: &Callback<Click, bool>,
    event: &MouseEvent,
    is_touch: bool,
) {
    let reach = if is_touch { REACH.1 } else { REACH.0 };
    let ring = control.read().geometry.clone();
    let at = ring.unzoomed(dom::mouse(event, AREA));
    if let Some(node) = ring.node_at(at) {
        control.select(Some(Selection::Node(node)));
    } else if !page.emit(Click { event: event.clone(), at, reach }) {
        let marked = |name| dom::marked(event, name).and_then(|number| number.parse().ok());
        let client = marked("data-client").map(Selection::Client);
        let link = dom::marked(event, "data-link").and_then(|link| parse_link(&link));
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
    // A scenario highlights rows of the logs instead.
    let focus =
        use_view((), |state, ()| state.is_focused().then(|| state.presentation.focus.clone()));
    let focus = focus.unwrap_or_default();
    let is_receded = |node| !focus.nodes.is_empty() && !focus.nodes.contains(&node);
    let about = match focus.part {
        Some(Part::Timers) => Some("is-about-timers"),
        Some(Part::Terms) => Some("is-about-terms"),
        Some(Part::Logs) | None => None,
    };
    let Geometry { width, height, .. } = *ring;
    let pairs = nodes
        .iter()
        .enumerate()
        .flat_map(|(index, a)| nodes[index + 1..].iter().map(move |b| (*a.min(b), *a.max(b))));
    let is_known = |(a, b): &(_, _)| !(unknown.contains(a) && unknown.contains(b));
    let links = pairs.filter(|pair| !ring.plan.is_row && is_known(pair)).filter_map(|(a, b)| {
        let (start, end) = (ring.place(a)?, ring.place(b)?);
        let rim = (ring.timer_radius() + 3.0) / start.distance(end).max(1.0);
        let (start, end) = (start.towards(end, rim), end.towards(start, rim));
        let crossing = ring.crossing(start, end).map(|part| start.towards(end, part));
        let ends = [(a, start), (b, end)].into_iter();
        let leaders: Vec<_> = ends.filter(|it| leaders.contains(&it.0)).map(|it| it.1).collect();
        let is_idle = down.contains(&a) || down.contains(&b);
        Some(html! {
            <LinkShape key={format!("{a}-{b}")} {a} {b} {start} {end} {crossing} {leaders}
                {is_idle} />
        })
    });
    let shapes = ring.seats.iter().map(|seat| {
        html! { <NodeShape key={seat.node} seat={*seat} is_receded={is_receded(seat.node)} /> }
    });
    let programs = ring.stands.iter().filter(|stand| stand.client != CLIENT);
    let clients = programs.map(|it| html! { <ClientShape key={it.client} stand={*it} /> });
    html! {
        <svg class={classes!("ring", about, ring.is_crowded().then_some("is-crowded"))}
            viewBox={format!("0 0 {} {}", width.max(1.0), height.max(1.0))}>
            <TerminalShape />
            <Division />
            <g class="links">{ for links }</g>
            <polyline id={RUBBER} class="rubber" />
            <g>{ for clients }</g>
            <g>{ for shapes }</g>
            <Tallies />
        </svg>
    }
}
