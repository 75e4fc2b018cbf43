//! Tests a student's solution in a dedicated Web Worker.

use coracle_lessons::exercise::{Exercise, Failure, Verdict};
use wasm_bindgen::closure::Closure;

use super::bindings::{self, Search};
use crate::strings::exercise as strings;

struct SearchGuard(Search);

impl Drop for SearchGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Runs `code` repeatedly, until a run fails or all runs have passed. `on_progress` receives the
/// number of passed runs. Dropping the future terminates the worker.
///
/// The code may be untrusted, so call this only after a click. An error says why the judge could
/// not run; it says nothing about the code.
pub async fn judge(
    exercise: &Exercise,
    code: &str,
    on_progress: impl Fn(u32) + 'static,
) -> Result<Verdict, String> {
    let tools = bindings::load().await?;
    let exercise = serde_json::to_string(exercise).map_err(|error| error.to_string())?;
    let on_progress = Closure::new(on_progress);
    let search = SearchGuard(tools.search(&exercise, code, &on_progress));
    let response =
        search.0.verdict().await.map_err(|reason| strings::checker_failed(reason.as_string()))?;
    match response.as_string() {
        Some(json) => serde_json::from_str(&json).map_err(|error| error.to_string()),
        None => {
            let failure = Failure { sentence: strings::TIMED_OUT.to_owned(), line: None };
            Ok(Verdict { failure: Some(failure), ..Verdict::default() })
        }
    }
}
