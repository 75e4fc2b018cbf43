//! Waits for conditions in tests with processes.
//!
//! A condition returns `Ok` with its [`Progress`]. An `Err` ends the wait at once.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The limit of every wait and every call. It only ends a test that hangs: a test that passes never
/// waits for it.
pub const DEADLINE: Duration = Duration::from_secs(180);

/// Whether a wait is over: `true`, `Some` and `Ok` end it.
pub trait Progress {
    type Value;

    /// The result of the wait, or the reason why it continues.
    fn value(self) -> Result<Self::Value>;
}

impl Progress for bool {
    type Value = ();

    fn value(self) -> Result<()> {
        self.then_some(()).value()
    }
}

impl<T> Progress for Option<T> {
    type Value = T;

    fn value(self) -> Result<T> {
        self.context("the condition does not hold")
    }
}

impl<T> Progress for Result<T> {
    type Value = T;

    fn value(self) -> Result<T> {
        self
    }
}

/// Calls `condition` until it holds. `what` names the awaited state in the error.
pub fn eventually<P: Progress>(
    what: &str,
    mut condition: impl FnMut() -> Result<P>,
) -> Result<P::Value> {
    let began = Instant::now();
    loop {
        match condition()?.value() {
            Ok(value) => return Ok(value),
            Err(reason) => thread::sleep(pause(what, began, reason)?),
        }
    }
}

/// [`eventually`] for an asynchronous condition.
pub async fn eventually_async<P: Progress>(
    what: &str,
    mut condition: impl AsyncFnMut() -> Result<P>,
) -> Result<P::Value> {
    let began = Instant::now();
    loop {
        match condition().await?.value() {
            Ok(value) => return Ok(value),
            Err(reason) => tokio::time::sleep(pause(what, began, reason)?).await,
        }
    }
}

/// The time until the next attempt. It grows, because some conditions start a process.
fn pause(what: &str, began: Instant, reason: anyhow::Error) -> Result<Duration> {
    let waited = began.elapsed();
    if waited > DEADLINE {
        return Err(reason.context(format!("waited {DEADLINE:?} for {what}")));
    }
    Ok((waited / 5).clamp(Duration::from_millis(5), Duration::from_millis(500)))
}
