//! Waits until the page shows the effects of all requests so far.
//!
//! A frame can cause further requests: a picture asks for keys, a lesson checks its goals, or the
//! terminal starts its next command. The page therefore asks for frames until one causes nothing.

use coracle_lab::protocol::Request;
use futures_channel::oneshot;

use crate::control::Controller;
use crate::dom;
use crate::state::classroom::View;

/// While time runs, every frame causes requests. The wait then ends after this many frames.
const MOVING_FRAMES_MAX: u32 = 3;
/// How often the wait looks whether a lesson is ready, in milliseconds.
const LESSON_POLL_MS: u32 = 20;

impl Controller {
    /// Carries out `coracle.settled()`. Fails if the engine has ended.
    pub(crate) async fn settled(&self) -> Result<(), String> {
        let (mut time, mut moving_frames) = (None, 0);
        loop {
            while self.is_loading() {
                dom::rest(LESSON_POLL_MS).await;
            }
            let sent = self.engine().sent() + 1;
            self.engine().ask_quietly(|id| Request::Frame { id }).await?;
            let (now, is_paused) = {
                let state = self.store.read();
                (state.present().time, state.present().is_paused())
            };
            moving_frames += u32::from(time.replace(now) != Some(now) && !is_paused);
            let counts = (sent, self.store.dispatched());
            let is_settled = || {
                moving_frames >= MOVING_FRAMES_MAX
                    || (self.engine().sent(), self.store.dispatched()) == counts
            };
            self.rests.take();
            self.react();
            dom::rendered().await;
            if is_settled() {
                // The browser's layout can resize the stage, which changes the state again.
                dom::painted().await;
                // A changed address may have opened a lesson while this frame was awaited.
                if is_settled() && !self.is_loading() {
                    return Ok(());
                }
            }
        }
    }

    fn is_loading(&self) -> bool {
        let state = self.store.read();
        let is_opening = state.classroom.view == View::Loading || state.classroom.is_preparing();
        (is_opening || state.awaits_nodes() || dom::awaits_script()) && state.fatal.is_none()
    }

    /// Continues everything that waits for a state of the cluster or the page.
    pub(crate) fn react(&self) {
        self.advance_preset();
        self.look_for_goals();
        self.advance_tour();
        self.catch_up_for_laboratory();
        self.resume_after_message();
    }

    /// The pause of a task that looks at the state regularly. [`Controller::settled`] ends it early.
    pub(crate) async fn rest(&self, millis: u32) {
        let (end, ended) = oneshot::channel();
        self.rests.borrow_mut().retain(|end| !end.is_canceled());
        self.rests.borrow_mut().push(end);
        dom::ends_within(millis, ended).await;
    }
}
