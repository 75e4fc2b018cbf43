//! Waits until Yew and the browser have drawn a change of the state.

use futures_channel::oneshot;
use js_sys::Promise;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::{JsFuture, spawn_local};
use yew::scheduler::{self, Runnable};

use super::{ends_within, is_out_of_sight, rest, window};

/// How often a wait for a repaint looks whether the page is still visible, in milliseconds.
const SIGHT_POLL_MS: u32 = 100;

struct Probe(oneshot::Sender<()>);

impl Runnable for Probe {
    fn run(self: Box<Self>) {
        let _ = self.0.send(());
    }
}

/// Receives a message when Yew's scheduler runs next.
fn probe() -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    scheduler::push(Box::new(Probe(sender)));
    receiver
}

/// Waits until Yew has changed the document and run all effects.
pub(crate) async fn rendered() {
    loop {
        let _ = probe().await;
        // An idle scheduler runs in the next microtask. One that has interrupted long work
        // continues only after a timer.
        let mut second = probe();
        let _ = JsFuture::from(Promise::resolve(&JsValue::NULL)).await;
        if second.try_recv() == Ok(Some(())) {
            return;
        }
    }
}

/// Calls back once, when the document has the elements of the present state.
pub(crate) fn after_rendering(callback: impl FnOnce() + 'static) {
    spawn_local(async move {
        rendered().await;
        callback();
    });
}

/// Ends before the next repaint.
pub(crate) fn animation_frame() -> JsFuture {
    JsFuture::from(Promise::new(&mut |resolve, _| _ = window().request_animation_frame(&resolve)))
}

/// Waits until after the next repaint, unless the page is out of sight and gets none.
pub(crate) async fn painted() {
    let mut frame = animation_frame();
    while !is_out_of_sight() {
        if ends_within(SIGHT_POLL_MS, &mut frame).await {
            // Observers of sizes are called after the callbacks of the animation frame.
            rest(0).await;
            return rendered().await;
        }
    }
}
