//! Runs nodes in a web worker, so that the UI stays responsive and can terminate them at any time.

use coracle_lessons::decide::{self, QuizCase, QuizRound};
use coracle_lessons::homework::file::StudentAnswer;
use coracle_lessons::homework::replay::{self, ReplayOutcome};
use coracle_lessons::homework::table::AnswerCheck;
use coracle_lessons::lesson::Task;
use futures_util::FutureExt;
use futures_util::future::abortable;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wasm_bindgen::prelude::*;

#[wasm_bindgen]
extern "C" {
    /// Starts a job in a new web worker. Implemented in `www/class-page.js`.
    #[wasm_bindgen(catch, js_name = startJob)]
    fn start_job(job: &str) -> Result<Started, JsValue>;

    type Started;
    #[wasm_bindgen(method, catch)]
    async fn result(this: &Started) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method)]
    fn end(this: &Started);
}

#[derive(Serialize, Deserialize)]
enum Job {
    Replay {
        task: Box<Task>,
        variant: Option<u64>,
        answer: StudentAnswer,
        is_solved_elsewhere: bool,
    },
    Find(QuizRound),
}

struct JobGuard(Started);

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Runs a job in a worker. Dropping the future terminates the worker.
async fn run<T: DeserializeOwned>(job: Job) -> Result<T, String> {
    let reason = |error: JsValue| error.as_string().unwrap_or_else(|| format!("{error:?}"));
    let job = serde_json::to_string(&job).map_err(|error| error.to_string())?;
    let running = JobGuard(start_job(&job).map_err(reason)?);
    let result = running.0.result().await.map_err(reason)?;
    serde_json::from_str(&result.as_string().unwrap_or_default()).map_err(|it| it.to_string())
}

pub(crate) async fn replay(task: &Task, check: &AnswerCheck) -> Result<ReplayOutcome, String> {
    let AnswerCheck { variant, answer, is_solved_elsewhere, .. } = check.clone();
    run(Job::Replay { task: task.clone().into(), variant, answer, is_solved_elsewhere }).await
}

pub(crate) async fn find_quiz_case(round: QuizRound) -> Result<QuizCase, String> {
    run(Job::Find(round)).await?
}

/// Executes a job. This runs inside the worker.
pub(crate) fn execute_job(job: &str) -> serde_json::Result<String> {
    match serde_json::from_str(job)? {
        Job::Replay { task, variant, answer, is_solved_elsewhere: false } => {
            serde_json::to_string(&replay::replay_once(&task, variant, &answer).now_or_never())
        }
        Job::Replay { task, variant, answer, is_solved_elsewhere: true } => {
            serde_json::to_string(&replay::replay(&task, variant, &answer).now_or_never())
        }
        Job::Find(round) => serde_json::to_string(&decide::find(round).now_or_never()),
    }
}

/// Spawns a future from a Yew effect. Returns the effect's cleanup function, which aborts the
/// future.
pub(crate) fn spawn(work: impl Future<Output = ()> + 'static) -> Box<dyn FnOnce()> {
    let (work, handle) = abortable(work.boxed_local());
    wasm_bindgen_futures::spawn_local(work.map(drop));
    Box::new(move || handle.abort())
}
