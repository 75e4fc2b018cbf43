//! Waits until the UI shows the effects of all requests sent so far.
//!
//! A frame can trigger further requests: a picture queries keys, a lesson checks its goals, or the
//! terminal starts its next command. This module therefore requests frames until one triggers
//! nothing.

use coracle_lab::protocol::Request;

use crate::classroom::actions::ClassroomControl;
use crate::control::Controller;
use crate::dom;
use crate::pictures::contents::missing_past_moment;
use crate::state::classroom::ClassroomView;

/// While virtual time is running, every frame triggers requests, so the wait gives up after this
/// many frames.
const UNPAUSED_FRAMES_MAX: u32 = 3;
/// How often to poll whether a lesson is ready, in milliseconds.
const LESSON_POLL_MS: u32 = 20;

/// Implements `coracle.settled()`. Fails if the engine has stopped.
pub(super) async fn settled(control: &Controller) -> Result<(), String> {
    let (mut time, mut moving_frames) = (None, 0);
    loop {
        while is_loading(control) {
            dom::sleep(LESSON_POLL_MS).await;
        }
        let sent = control.engine.requests_sent() + 1;
        control.engine.request_quietly(|id| Request::Frame { id }).await?;
        let (now, is_paused) =
            control.store.get(|it| (it.current_lab().time, it.current_lab().is_paused()));
        moving_frames += u32::from(time.replace(now) != Some(now) && !is_paused);
        let counts = (sent, control.store.dispatch_count());
        let is_settled = || {
            moving_frames >= UNPAUSED_FRAMES_MAX
                || (control.engine.requests_sent(), control.store.dispatch_count()) == counts
        };
        control.store.wake_sleepers();
        ClassroomControl::new(control.clone()).poll();
        dom::rendered().await;
        if is_settled() {
            // The browser's layout can resize the stage, which changes the state again.
            dom::painted().await;
            // A URL change may have opened a lesson while this frame was awaited.
            if is_settled() && !is_loading(control) {
                return Ok(());
            }
        }
    }
}

fn is_loading(control: &Controller) -> bool {
    let state = control.store.read();
    let is_opening =
        state.classroom.view == ClassroomView::Loading || state.classroom.is_preparing();
    let is_waiting = state.playback.has_deferred_action()
        || control.past.is_busy()
        || missing_past_moment(&state).is_some();
    (is_opening || is_waiting || dom::has_calls_in_flight()) && state.fatal_error.is_none()
}
