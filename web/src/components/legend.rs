//! Selects how messages are drawn, and explains the picture.

use yew::prelude::*;

use crate::dom;
use crate::hooks::{use_slice, use_visitor};
use crate::state::Msg;
use crate::words::labels::legend as text;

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
                <ul class="legend-text">
                    { for text::SENTENCES.map(|sentence| html! { <li>{ sentence }</li> }) }
                </ul>
            </details>
        </div>
    }
}
