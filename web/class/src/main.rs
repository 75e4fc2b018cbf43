//! The program behind `class.html`: homework and the quiz "You are the node". It is separate from
//! the laboratory's program, so that it does not delay the start of a visitor's first cluster.
//!
//! | module | holds |
//! |---|---|
//! | [`app`] | the header, and the view that the URL selects |
//! | [`teacher`] | the teacher's view: the task picker next to the results |
//! | [`task_picker`] | lets a teacher choose tasks |
//! | [`sheet`] | a student's task list and submission |
//! | [`grade`], [`marks`] | the teacher's grading controls; the grading table |
//! | [`gradebook`] | the submitted files and their results, which the tab keeps |
//! | [`checks`] | loads tasks, and checks answers one at a time |
//! | [`quiz`], [`quiz_diagram`] | "You are the node"; its picture |
//! | [`jobs`] | runs nodes in a worker |
//! | [`inputs`] | text fields, and chosen or dropped files |
//! | [`archive`] | extracts submissions from a ZIP |

mod app;
mod archive;
mod checks;
mod grade;
mod gradebook;
mod inputs;
mod jobs;
mod marks;
mod quiz;
mod quiz_diagram;
mod sheet;
mod task_picker;
mod teacher;

use coracle_web::dom;

fn main() {
    // In a web worker there is no window and nothing to render; the worker calls `work`.
    if web_sys::window().is_some() {
        dom::apply_theme(dom::stored_theme());
        coracle_web::widgets::render::<app::App>();
    }
}

/// Runs a job for `www/class-worker.js`. The job and its result are JSON.
#[wasm_bindgen::prelude::wasm_bindgen]
pub fn work(job: &str) -> Result<String, String> {
    jobs::execute_job(job).map_err(|error| error.to_string())
}
