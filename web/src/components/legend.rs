//! Explains the shapes on the canvas.

use coracle_lab::protocol::MessageKind;
use yew::prelude::*;

use crate::hooks::{use_slice, use_visitor};
use crate::state::Msg;
use crate::words::labels::legend as text;
use crate::{dom, shapes, words};

/// The shape for a kind of message, as on the canvas: filled for requests, hollow for answers.
pub(crate) fn glyph(kind: MessageKind, answer: bool) -> Html {
    let color = format!("var({})", shapes::color(kind));
    let fill = if answer { "none".into() } else { color.clone() };
    html! {
        <svg class="glyph" viewBox="-2 -2 4 4" aria-hidden="true">
            <path d={shapes::message(kind)} {fill} stroke={color} stroke-width=".3" />
        </svg>
    }
}

#[component]
pub(crate) fn Legend() -> Html {
    let visitor = use_visitor();
    let (heartbeats, is_slow) =
        use_slice((), |state, ()| (state.heartbeats, state.wants_slow_motion));
    let slow = {
        let visitor = visitor.clone();
        Callback::from(move |event: Event| {
            visitor.dispatch(Msg::SlowMotion(dom::is_checked(&event)))
        })
    };
    let onchange = Callback::from(move |event: Event| {
        visitor.dispatch(Msg::Heartbeats(dom::is_checked(&event)))
    });
    let entry = |kind: MessageKind| {
        let (name, about) = words::kind(kind);
        html! { <li title={about}>{ glyph(kind, false) }{ name }</li> }
    };
    html! {
        <div class="legend">
            <label class="tick">
                <input type="checkbox" data-testid="heartbeats" checked={heartbeats} {onchange} />
                { text::HEARTBEATS }
            </label>
            <label class="tick" title={text::SLOW_MOTION_HINT}>
                <input type="checkbox" data-testid="slow-motion" checked={is_slow}
                    onchange={slow} />
                { text::SLOW_MOTION }
            </label>
            <details>
                <summary>{ text::TITLE }</summary>
                <div class="legend-text">
                    <ul class="legend-kinds">{ for shapes::KINDS.into_iter().map(entry) }</ul>
                    <p class="faint">{ text::MORE }</p>
                </div>
            </details>
        </div>
    }
}
