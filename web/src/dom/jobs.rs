//! Runs jobs in a web worker that loads the site's own WebAssembly module.

use std::rc::Rc;

use wasm_bindgen::prelude::*;
use web_sys::{ErrorEvent, MessageEvent, Worker};

use super::Listener;

#[wasm_bindgen]
extern "C" {
    /// See `www/boot.js`.
    #[wasm_bindgen(catch, js_name = startJobWorker)]
    fn start_worker() -> Result<Worker, JsValue>;
}

/// A batch of jobs running in a worker. Dropping it cancels the remaining jobs.
pub(crate) struct WorkerJobs {
    worker: Worker,
    _listeners: [Listener; 2],
}

impl WorkerJobs {
    /// Starts the jobs, and calls `on_result` with each result in order, or with the error message
    /// if the worker fails.
    pub(crate) fn start(
        jobs: impl IntoIterator<Item = String>,
        on_result: impl Fn(String) + 'static,
    ) -> Result<WorkerJobs, String> {
        let worker = start_worker().map_err(|error| format!("{error:?}"))?;
        let on_result = Rc::new(on_result);
        let listeners = ["message", "error"].map(|name| {
            let on_result = on_result.clone();
            Listener::new(worker.clone().into(), name, move |event| {
                let result = event.dyn_ref::<MessageEvent>().and_then(|it| it.data().as_string());
                let error = || event.dyn_ref::<ErrorEvent>().map(ErrorEvent::message);
                on_result(result.or_else(error).unwrap_or_default());
            })
        });
        let started = WorkerJobs { worker, _listeners: listeners };
        jobs.into_iter().try_for_each(|job| started.push(&job))?;
        Ok(started)
    }

    /// Adds a job after the others.
    pub(crate) fn push(&self, job: &str) -> Result<(), String> {
        self.worker.post_message(&job.into()).map_err(|error| format!("{error:?}"))
    }
}

impl Drop for WorkerJobs {
    fn drop(&mut self) {
        self.worker.terminate();
    }
}
