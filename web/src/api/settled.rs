//! Waits until the page shows the effects of all requests so far.
//!
//! A frame can cause further requests: a picture asks for keys, a lesson checks its goals, or the
//! terminal starts its next command. The page therefore asks for frames until one causes nothing.

use coracle_lab::protocol::Request;

use crate::classroom::actions::ClassroomControl;
use crate::control::Controller;
use crate::dom;
use crate::state::classroom::View;

/// While time runs, every frame causes requests. The wait then ends after this many frames.
const MOVING_FRAMES_MAX: u32 = 3;
/// How often the wait looks whether a lesson is ready, in milliseconds.
const LESSON_POLL_MS: u32 = 20;

/// Carries out `coracle.settled()`. Fails if the engine has ended.
pub(super) async fn settled(control: &Controller) -> Result<(), String> {
    let (mut time, mut moving_frames) = (None, 0);
    loop {
        while is_loading(control) {
            dom::rest(LESSON_POLL_MS).await;
        }
        let sent = control.engine.sent() + 1;
        control.engine.ask_quietly(|id| Request::Frame { id }).await?;
        let (now, is_paused) =
            control.store.get(|it| (it.present().time, it.present().is_paused()));
        moving_frames += u32::from(time.replace(now) != Some(now) && !is_paused);
        let counts = (sent, control.store.dispatched());
        let is_settled = || {
            moving_frames >= MOVING_FRAMES_MAX
                || (control.engine.sent(), control.store.dispatched()) == counts
        };
        control.store.end_rests();
        ClassroomControl::new(control.clone()).react();
        dom::rendered().await;
        if is_settled() {
            // The browser's layout can resize the stage, which changes the state again.
            dom::painted().await;
            // A changed address may have opened a lesson while this frame was awaited.
            if is_settled() && !is_loading(control) {
                return Ok(());
            }
        }
    }
}

fn is_loading(control: &Controller) -> bool {
    let state = control.store.read();
    let is_opening = state.classroom.view == View::Loading || state.classroom.is_preparing();
    (is_opening || state.playback.awaits_nodes() || dom::awaits_script()) && state.fatal.is_none()
}
