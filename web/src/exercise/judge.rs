//! Judges a solution in a worker of its own.

use coracle_lessons::exercise::{Exercise, Failure, Verdict};
use wasm_bindgen::closure::Closure;

use super::tools::{self, Search};
use crate::words::exercise as words;

struct Running(Search);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Runs `code` until a run fails or all have passed. `on_progress` receives the number of passed
/// runs. Dropping the future ends the worker.
///
/// The code may be a stranger's, so call this only after a click. An error is a sentence on why the
/// page cannot judge; it says nothing about the code.
pub async fn judge(
    exercise: &Exercise,
    code: &str,
    on_progress: impl Fn(u32) + 'static,
) -> Result<Verdict, String> {
    let tools = tools::load().await?;
    let exercise = serde_json::to_string(exercise).map_err(|error| error.to_string())?;
    let on_progress = Closure::new(on_progress);
    let search = Running(tools.search(&exercise, code, &on_progress));
    let answer = search.0.verdict().await.map_err(|reason| words::broken(reason.as_string()))?;
    match answer.as_string() {
        Some(json) => serde_json::from_str(&json).map_err(|error| error.to_string()),
        None => {
            let failure = Failure { sentence: words::SILENT.to_owned(), line: None };
            Ok(Verdict { failure: Some(failure), ..Verdict::default() })
        }
    }
}
