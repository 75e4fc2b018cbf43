//! The banner that shows the progress of a replay.

use coracle_lab::protocol::MILLISECOND;
use yew::prelude::*;

use crate::control::use_slice;
use crate::strings::permalinks as text;

#[component]
pub(crate) fn ReplayBanner() -> Html {
    // Round to tenths of a second, to avoid a re-render for each frame.
    let progress = use_slice((), |state, ()| {
        let tenths = |time| time / (100 * MILLISECOND);
        // Hide the banner while rewound: an old frame may have been recorded during a replay that
        // has since finished.
        let until = state.view.lab.repeated_until.filter(|_| !state.playback.is_rewound());
        until.map(|until| (tenths(state.view.lab.time), tenths(until).max(1)))
    });
    let Some((done, all)) = progress else { return html! {} };
    html! {
        <div class="banner" data-testid="replaying">
            <label for="replayed">{ text::REPLAYING }</label>
            <progress id="replayed" max={all.to_string()} value={done.to_string()} />
            <span>{ text::replay_progress(done as f64 / 10.0, all as f64 / 10.0) }</span>
        </div>
    }
}
