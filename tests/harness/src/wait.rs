//! Polling helpers for tests that run real processes.
//!
//! A condition returns `Ok` with a [`PollOutcome`]. An `Err` aborts the wait immediately.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The timeout of every wait and every call. It only serves to fail a test that hangs: a passing
/// test never reaches it.
pub const DEADLINE: Duration = Duration::from_mins(3);

/// The outcome of polling a condition once: `true`, `Some` and `Ok` mean that the condition holds.
pub trait PollOutcome {
    type Value;

    /// Converts to the awaited value, or to an error that explains why the condition does not hold
    /// yet.
    fn into_result(self) -> Result<Self::Value>;
}

impl PollOutcome for bool {
    type Value = ();

    fn into_result(self) -> Result<()> {
        self.then_some(()).into_result()
    }
}

impl<T> PollOutcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T> {
        self.context("the condition does not hold")
    }
}

impl<T> PollOutcome for Result<T> {
    type Value = T;

    fn into_result(self) -> Result<T> {
        self
    }
}

/// Calls `condition` until it holds. `what` names the awaited state in the error.
pub fn eventually<P: PollOutcome>(
    what: &str,
    mut condition: impl FnMut() -> Result<P>,
) -> Result<P::Value> {
    let start = Instant::now();
    loop {
        match condition()?.into_result() {
            Ok(value) => return Ok(value),
            Err(reason) => thread::sleep(backoff(what, start, reason)?),
        }
    }
}

/// [`eventually`] for an asynchronous condition.
pub async fn eventually_async<P: PollOutcome>(
    what: &str,
    mut condition: impl AsyncFnMut() -> Result<P>,
) -> Result<P::Value> {
    let start = Instant::now();
    loop {
        match condition().await?.into_result() {
            Ok(value) => return Ok(value),
            Err(reason) => tokio::time::sleep(backoff(what, start, reason)?).await,
        }
    }
}

/// The delay before the next poll, or an error after [`DEADLINE`]. The delay grows, because some
/// conditions spawn a process.
fn backoff(what: &str, start: Instant, reason: anyhow::Error) -> Result<Duration> {
    let waited = start.elapsed();
    if waited > DEADLINE {
        return Err(reason.context(format!("waited {DEADLINE:?} for {what}")));
    }
    Ok((waited / 5).clamp(Duration::from_millis(5), Duration::from_millis(500)))
}
