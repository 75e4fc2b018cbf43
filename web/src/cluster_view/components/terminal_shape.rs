//! Draws the terminal as a client: its latest request, the receiving node, and the response.

use coracle_lab::protocol::CLIENT;
use coracle_ring::face::TerminalIcon;
use coracle_ring::plane::Point;
use yew::prelude::*;

use crate::cluster_view::presentation::TerminalDisplay;
use crate::cluster_view::{ClusterView, use_view};
use crate::strings::pictures::ellipsize;
use crate::strings::raft as text;

/// The width of a character of the labels.
const CHAR_WIDTH: f64 = 7.25;

/// The end points of the line from the terminal to the node that received its latest request.
pub(super) fn call_line(state: &ClusterView, (): &()) -> Option<(Point, Point)> {
    state.geometry.client_slot(CLIENT)?;
    state.geometry.message_path(CLIENT, state.presentation.terminal.call.as_ref()?.origin.node)
}

#[component]
pub(crate) fn TerminalShape() -> Html {
    let (ring, TerminalDisplay { is_shown, shows_responder, call, is_running }) =
        use_view((), |state, ()| (state.geometry.clone(), state.presentation.terminal.clone()));
    let (top, line_height) = if shows_responder { (-60, 16) } else { (-53, 20) };
    let Some(stand) = ring.client_slot(CLIENT).filter(|_| is_shown) else { return html! {} };
    let letters = (stand.area.width / CHAR_WIDTH) as usize;
    let line = call.as_ref().and_then(|it| ring.message_path(CLIENT, it.origin.node));
    let line = line.map(|(from, to)| arrow(from, to.moved_towards(to.heading(from), 4.0)));
    let is_error = call
        .as_ref()
        .is_some_and(|it| it.reply.as_ref().map_or(!is_running, |reply| reply.is_error));
    let lines = call.map(|it| text::call_lines(&it, is_running)).unwrap_or_default();
    let [request, response, source] = lines.map(|line| ellipsize(&line, letters));
    let TerminalIcon { area, corner_radius } = TerminalIcon::new(stand.has_details);
    html! {
        <>
            if let Some(d) = line { <path class="call-line" {d} /> }
            <g class="client" data-testid="you" data-terminal=""
                transform={format!("translate({} {})", stand.at.x, stand.at.y)}>
                <rect x={area.x.to_string()} y={area.y.to_string()} width={area.width.to_string()}
                    height={area.height.to_string()} rx={corner_radius.to_string()} />
                <text class="client-name">{ text::YOU }{ " " }</text>
                if stand.has_details {
                    <text class="call" y={top.to_string()}>{ request }{ " " }</text>
                    <text class={classes!("call", "is-answer", is_error.then_some("is-error"))}
                        y={(top + line_height).to_string()}>
                        { response }{ " " }
                    </text>
                    if shows_responder { <text y="-29">{ source }</text> }
                }
            </g>
        </>
    }
}

/// The SVG path of an arrow.
fn arrow(from: Point, to: Point) -> String {
    let [left, right] = [-0.6, 0.6].map(|turn| to.moved_towards(to.heading(from) + turn, 7.0));
    let point = |point: Point| format!("{} {}", point.x, point.y);
    format!("M{}L{}M{}L{}L{}", point(from), point(to), point(left), point(to), point(right))
}
