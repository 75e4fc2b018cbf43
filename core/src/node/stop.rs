//! Why and when a node stops: each waiting task is told once.

use futures_channel::oneshot;

use super::StopReason;
use crate::sync::Mutex;

/// Stops once; later reasons are ignored.
#[derive(Default)]
pub(crate) struct StopSignal {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    reason: Option<StopReason>,
    waiters: Vec<oneshot::Sender<()>>,
}

impl StopSignal {
    pub(crate) fn stop(&self, reason: StopReason) {
        let mut state = self.state.lock();
        if state.reason.is_some() {
            return;
        }
        state.reason = Some(reason);
        for waiter in state.waiters.drain(..) {
            // Fails if the waiter is gone.
            let _ = waiter.send(());
        }
    }

    pub(crate) fn reason(&self) -> Option<StopReason> {
        self.state.lock().reason.clone()
    }

    pub(crate) async fn wait(&self) -> StopReason {
        loop {
            let receiver = {
                let mut state = self.state.lock();
                if let Some(reason) = &state.reason {
                    return reason.clone();
                }
                state.waiters.retain(|waiter| !waiter.is_canceled());
                let (sender, receiver) = oneshot::channel();
                state.waiters.push(sender);
                receiver
            };
            // Woken or cancelled, the loop checks the reason again.
            let _ = receiver.await;
        }
    }
}
