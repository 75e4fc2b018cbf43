//! Draws the network link between two nodes, which may be cut (one way or both), slow or lossy.

use std::f64::consts::FRAC_PI_2;

use coracle_lab::protocol::{LinkView, NodeNumber};
use coracle_ring::geometry::{CHAR_WIDTH, Geometry};
use coracle_ring::plane::Point;
use yew::prelude::*;

use crate::cluster_view::{Selection, use_view, use_view_control};
use crate::shapes;
use crate::strings::{panels, raft};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// The node with the lower number.
    pub(crate) a: NodeNumber,
    pub(crate) b: NodeNumber,
    pub(crate) start: Point,
    pub(crate) end: Point,
    /// The point where the link crosses a partition line, if any. The line is then drawn instead of
    /// the link's cut mark.
    pub(crate) crossing: Option<Point>,
    /// The link's end points at nodes that are leaders.
    pub(crate) leaders: Vec<Point>,
    /// Whether one of the link's nodes has crashed.
    pub(crate) is_idle: bool,
}

#[component]
pub(crate) fn LinkShape(props: &Props) -> Html {
    let control = use_view_control();
    let Props { a, b, start, end, crossing, ref leaders, is_idle } = *props;
    let is_between = crossing.is_some();
    let (there, back, is_selected) = use_view((a, b), |state, (a, b)| {
        let is_selected = state.selection == Some(Selection::Link(*a, *b));
        (state.directed_link(*a, *b), state.directed_link(*b, *a), is_selected)
    });
    let network = use_view((), |state, ()| state.lab.network);
    let (measured, is_slow) = use_view((a, b), |state, link| state.round_trip(*link)).unzip();
    let condition = condition(there, back);
    let own = there.own.or(back.own);
    let mut class = classes!("link", format!("is-{condition}"));
    class.extend(own.map(|_| "is-own"));
    class.extend(is_slow.map(|is_slow| if is_slow { "is-distant" } else { "is-near" }));
    class.extend(is_between.then_some("is-between"));
    class.extend((!leaders.is_empty()).then_some("is-led"));
    class.extend(is_idle.then_some("is-idle"));
    class.extend(is_selected.then_some("is-selected"));
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            control.open_actions(Selection::Link(a, b));
        }
    });
    let middle = start.lerp(end, 0.5);
    let line = |class: &'static str, from: Point, to: Point| {
        let [x1, y1, x2, y2] = [from.x, from.y, to.x, to.y].map(|value| value.to_string());
        html! { <line {class} {x1} {y1} {x2} {y2} /> }
    };
    let network = own.unwrap_or(network);
    let place =
        use_view((start, end, measured.clone()), |state, (start, end, measured)| match measured {
            Some(text) => rtt_label_position(&state.geometry, *start, *end, text),
            None => Some(start.lerp(*end, 0.5)),
        });
    let quality = measured.or_else(|| raft::link_quality_label(network.delay_us, network.loss_ppm));
    let quality = quality.filter(|_| condition == "whole");
    let ends = use_view((a, b), |state, (a, b)| state.format_link_endpoints(*a, *b));
    let label = panels::link_label(&ends, there, back, quality.as_deref());
    html! {
        <g {class} role="button" tabindex="0" aria-label={label} data-link={format!("{a}-{b}")}
            data-testid={format!("link-{a}-{b}")} data-condition={condition} {onkeydown}>
            { line("link-hit", start, end) }
            if there.cut && back.cut && !is_between {
                { line("link-line", start, start.lerp(end, 0.44)) }
                { line("link-line", end, end.lerp(start, 0.44)) }
            } else {
                { line("link-line", start, end) }
            }
            if let Some(at) = crossing {
                { for leaders.iter().map(|leader| line("link-stub", *leader, at)) }
                if !leaders.is_empty() {
                    <circle class="link-gap" r="9" cx={at.x.to_string()} cy={at.y.to_string()} />
                    { cut_mark(there, back, at, at) }
                }
            } else {
                { cut_mark(there, back, start, end) }
            }
            if let Some((quality, at)) = quality.zip(place) {
                <text class="link-quality" x={at.x.to_string()} y={at.y.to_string()}>
                    { quality }
                </text>
            } else if condition == "one-way" {
                <text class="link-quality" x={middle.x.to_string()}
                    y={(middle.y + 20.0).to_string()} aria-hidden="true">
                    { raft::ONE_WAY }
                </text>
            } else if own.is_some() {
                <circle class="link-own" r="5" cx={middle.x.to_string()}
                    cy={middle.y.to_string()} />
            }
        </g>
    }
}

/// The position of a link's round-trip time label, outside the ring. `None` with more than three
/// nodes, because it would cover other links or labels.
fn rtt_label_position(ring: &Geometry, start: Point, end: Point, text: &str) -> Option<Point> {
    let middle = start.lerp(end, 0.5);
    let heading = start.heading(end) + FRAC_PI_2;
    let half_width = text.chars().count() as f64 * CHAR_WIDTH / 2.0;
    let distance = 6.0 + half_width * heading.cos().abs() + 7.0 * heading.sin().abs();
    let remoteness =
        |at: &Point| ring.node_slots.iter().map(|seat| seat.at.distance(*at)).sum::<f64>();
    let sides = [distance, -distance].map(|distance| middle.moved_towards(heading, distance));
    let outer =
        sides.into_iter().max_by(|one, other| remoteness(one).total_cmp(&remoteness(other)));
    outer.filter(|_| ring.node_slots.len() <= 3)
}

/// The link's condition, as an ID for style sheets and tests.
fn condition(there: LinkView, back: LinkView) -> &'static str {
    match (there.cut, back.cut) {
        (true, true) => "cut",
        (true, false) | (false, true) => "one-way",
        (false, false) => "whole",
    }
}

/// A cross in the middle of a cut link, or an arrow if one direction works.
fn cut_mark(there: LinkView, back: LinkView, start: Point, end: Point) -> Html {
    let middle = start.lerp(end, 0.5);
    let turn = (end.y - start.y).atan2(end.x - start.x).to_degrees();
    let place = |turn: f64, size: f64| {
        format!("translate({} {}) rotate({turn}) scale({size})", middle.x, middle.y)
    };
    match (there.cut, back.cut) {
        (true, true) => {
            html! { <path class="link-cross" d={shapes::CROSS} transform={place(0.0, 6.0)} /> }
        }
        (false, false) => html! {},
        (is_back_only, _) => {
            let turn = if is_back_only { turn + 180.0 } else { turn };
            let arrow = "M-.8 -.9L1 0L-.8 .9";
            html! { <path class="link-arrow" d={arrow} transform={place(turn, 7.0)} /> }
        }
    }
}
