//! Repeats a question whose answer may take long or be lost.

use std::time::Duration;

use futures_util::future::{BoxFuture, select_all};

use crate::platform::Runtime;

/// Returns the first answer to `ask`, which is called again after `pause`, and then after twice as
/// long each time, at most `longest`, until there is an answer. Earlier questions stay open: on a
/// slow connection the first one is answered first, and if messages are lost, a later one.
///
/// If each question has a time limit, this returns when the first one ends. Otherwise it may never
/// return.
pub(crate) async fn ask_until_answered<'a, T>(
    runtime: Runtime,
    mut pause: Duration,
    longest: Duration,
    mut ask: impl FnMut() -> BoxFuture<'a, T>,
) -> T {
    let mut asked = Vec::new();
    loop {
        asked.push(ask());
        if let Ok((answer, ..)) = runtime.timeout(pause, select_all(asked.iter_mut())).await {
            return answer;
        }
        pause = pause.saturating_mul(2).min(longest.max(pause));
    }
}
