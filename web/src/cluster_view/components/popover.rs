//! The popover with the actions for the selected node, link, client or message.

use coracle_ring::plane::{Point, Rect};
use yew::prelude::*;

use super::ring::STAGE_AREA_ID;
use crate::cluster_view::layout::placement;
use crate::cluster_view::{
    ClusterView, PopoverMode as Extent, Selection, use_view, use_view_control,
};
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::strings::labels::{CLOSE, stage as text};

pub(crate) const POPOVER_ID: &str = "popover";
/// The CSS classes of elements that the popover should not cover, each with a cost per covered
/// pixel. The stage has a negative cost, so that the popover stays within it.
const OBSTACLES: [(&str, f64); 8] = [
    ("stage", -0.2),
    ("node-body", 20.0),
    ("log-table", 0.5),
    ("node-role", 3.0),
    ("client", 3.0),
    ("classroom", 0.6),
    ("situation", 0.3),
    ("panel-terminal", 0.5),
];

#[derive(Properties, PartialEq)]
pub struct Props {
    pub content: Callback<Selection, Html>,
    #[prop_or_default]
    pub disabled: bool,
}

#[component]
pub fn Popover(&Props { ref content, disabled }: &Props) -> Html {
    let control = use_view_control();
    let selection = use_view((), |state, ()| {
        let has_actions = |it: &Selection| match it {
            Selection::Client(id) => state.lab.clients.iter().any(|client| client.id == *id),
            it => !matches!(it, Selection::Command(_)),
        };
        state.selection.clone().filter(|it| state.popover != Extent::Closed && has_actions(it))
    });
    let Some(content) = selection.map(|it| content.emit(it)) else { return html! {} };
    let onclick = Callback::from(move |_| control.close_popover());
    html! {
        <div id={POPOVER_ID} class="popover" data-testid="popover" role="group"
            aria-label={text::ACTIONS}>
            <fieldset class="popover-content" {disabled}>{ content }</fieldset>
            <button class="popover-close" data-testid="popover-close" aria-label={CLOSE} {onclick}>
                { icon(Icon::Close) }
            </button>
        </div>
    }
}

/// The CSS selector of the selected element.
pub(crate) fn selector(selection: &Selection) -> Option<String> {
    match selection {
        Selection::Node(node) => Some(format!(".ring [data-node='{node}']")),
        Selection::Link(a, b) => Some(format!("[data-link='{a}-{b}']")),
        Selection::Client(client) => Some(format!("[data-client='{client}']")),
        Selection::Message(_) | Selection::Command(_) => None,
    }
}

fn anchor(state: &ClusterView, message: Option<Point>) -> Option<Rect> {
    let selection = state.selection.as_ref()?;
    let (area, ring) = (layout::rect(&dom::element(STAGE_AREA_ID)?), &state.geometry);
    let (at, radius) = match selection {
        Selection::Node(node) => (ring.position(*node)?, ring.radius + 12.0),
        Selection::Link(a, b) => (ring.position(*a)?.lerp(ring.position(*b)?, 0.5), 8.0),
        Selection::Message(flight) => {
            let lane =
                ring.message_path(flight.from, flight.to).map(|(from, to)| from.lerp(to, 0.5));
            (message.or(lane).unwrap_or_default(), 14.0)
        }
        _ => {
            // Several pictures can show the same client. Prefer the focused or hovered element.
            let selector = selector(selection)?;
            let used = layout::find(&format!("{selector}:is(:focus, :hover)"));
            return Some(layout::rect(&used.or_else(|| layout::find(&selector))?));
        }
    };
    let (x, y) = (area.x + (at.x - radius) * ring.zoom, area.y + (at.y - radius) * ring.zoom);
    Some(Rect { x, y, width: 2.0 * radius * ring.zoom, height: 2.0 * radius * ring.zoom })
}

/// Positions the popover. It runs before each repaint, because the popover's content can change its
/// size, and the page can scroll or rearrange its pictures.
#[derive(Default)]
pub struct PopoverPlacer(Option<(Rect, (f64, f64))>);

impl PopoverPlacer {
    /// Moves the popover next to the selected element. `message` is the position of the selected
    /// message, if it is in flight.
    pub fn update(&mut self, state: &ClusterView, message: Option<Point>) {
        let Some(popover) = dom::element(POPOVER_ID) else { return self.0 = None };
        let Some(anchor) = anchor(state, message) else { return };
        let own = layout::rect(&popover);
        let size = (own.width.round(), own.height.round());
        if self.0.replace((anchor, size)) == Some((anchor, size)) && popover.has_attribute("style")
        {
            return;
        }
        let boxes = |(class, cost): (&str, f64)| {
            layout::by_class(class).into_iter().map(move |it| (layout::rect(&it), cost))
        };
        let obstacles: Vec<_> = OBSTACLES.into_iter().flat_map(boxes).collect();
        let at = placement::place_popover(anchor, size, layout::window_size(), &obstacles);
        let arrow = anchor.centre().y - at.y;
        let side = match () {
            () if !(16.0..size.1 - 16.0).contains(&arrow) => "none",
            () if at.x >= anchor.right() => "left",
            () if at.x + size.0 <= anchor.x => "right",
            () => "none",
        };
        dom::set_attribute(&popover, "data-arrow", side);
        let style = format!("left:{:.0}px;top:{:.0}px;--arrow:{arrow:.0}px", at.x, at.y);
        dom::set_attribute(&popover, "style", &style);
    }
}
