//! Advances an edge store's clock; see `tests/src/edge/js/clock.js`.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::http_get;

const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// Takes over the clock of the store at `address`, and sends ticks until the returned guard is
/// dropped.
pub(super) fn drive(address: String) -> Result<Arc<()>> {
    let tick = move || http_get(&address, &format!("/test/tick/{}", TICK_INTERVAL.as_millis()));
    tick()?;
    let guard = Arc::new(());
    let weak_guard = Arc::downgrade(&guard);
    thread::spawn(move || {
        while weak_guard.strong_count() > 0 {
            // The error is ignored: ticks fail once the process has exited.
            let _ = tick();
            thread::sleep(TICK_INTERVAL);
        }
    });
    Ok(guard)
}
