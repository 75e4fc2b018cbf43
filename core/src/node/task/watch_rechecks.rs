//! Wakes idle watch streams after access was removed, so that they cancel their watchers without
//! waiting for an event. A stream that has an event rechecks them first in any case.

use std::sync::Arc;
use std::time::Duration;

use crate::platform::Runtime;
use crate::watch::Hub;

/// Streams are woken in steps, so that their tasks do not queue up ahead of other requests.
const STREAMS_PER_STEP: usize = 500;
const STEP_INTERVAL: Duration = Duration::from_millis(5);

pub(in crate::node) async fn wake_after_access_changes(hub: Arc<Hub>, runtime: Runtime) {
    loop {
        hub.access_changed.notified().await;
        let mut from = 0;
        while let Some(next) = hub.wake_streams_from(from, STREAMS_PER_STEP) {
            from = next;
            runtime.sleep(STEP_INTERVAL).await;
        }
    }
}
