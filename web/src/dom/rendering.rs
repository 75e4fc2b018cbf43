//! Waits until Yew and the browser have rendered a state change.

use futures_channel::oneshot;
use js_sys::Promise;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::{JsFuture, spawn_local};
use yew::scheduler::{self, Runnable};

use super::{completes_within, is_out_of_sight, sleep, window};

/// How often to check that the page is still visible while waiting for a repaint, in milliseconds.
const VISIBILITY_POLL_MS: u32 = 100;

struct SchedulerProbe(oneshot::Sender<()>);

impl Runnable for SchedulerProbe {
    fn run(self: Box<Self>) {
        let _ = self.0.send(());
    }
}

/// Returns a receiver that resolves when Yew's scheduler next runs.
fn probe() -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    scheduler::push(Box::new(SchedulerProbe(sender)));
    receiver
}

/// Waits until Yew has changed the document and run all effects.
pub(crate) async fn rendered() {
    loop {
        let _ = probe().await;
        // Probe again to check that Yew's scheduler is idle: an idle scheduler runs the probe in
        // the next microtask, but one that has yielded during long work resumes only after a timer.
        let mut second = probe();
        let _ = JsFuture::from(Promise::resolve(&JsValue::NULL)).await;
        if second.try_recv() == Ok(Some(())) {
            return;
        }
    }
}

/// Calls back once, when the DOM reflects the current state.
pub(crate) fn after_rendering(callback: impl FnOnce() + 'static) {
    spawn_local(async move {
        rendered().await;
        callback();
    });
}

/// Resolves just before the next repaint.
pub(crate) fn animation_frame() -> JsFuture {
    JsFuture::from(Promise::new(&mut |resolve, _| _ = window().request_animation_frame(&resolve)))
}

/// Waits until after the next repaint. Returns early if the page is not visible, because the
/// browser does not repaint it then.
pub(crate) async fn painted() {
    let mut frame = animation_frame();
    while !is_out_of_sight() {
        if completes_within(VISIBILITY_POLL_MS, &mut frame).await {
            // Yield once more: resize observers run after the animation frame's callbacks.
            sleep(0).await;
            return rendered().await;
        }
    }
}
