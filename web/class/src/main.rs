//! The program of `class.html`: homework and "You are the node". It is separate from the
//! laboratory's program, so that it does not delay a visitor's first cluster.
//!
//! | module | holds |
//! |---|---|
//! | [`app`] | the header, and the view that the address selects |
//! | [`teacher`] | the teacher's view, with the next two side by side |
//! | [`set`] | a teacher chooses tasks |
//! | [`sheet`] | a student's tasks and file |
//! | [`grade`], [`marks`] | a teacher's files and buttons; the table |
//! | [`checks`] | loads tasks, and checks answers one after the other |
//! | [`decide`], [`arrival`] | "You are the node"; its picture |
//! | [`jobs`] | runs nodes in a worker |
//! | [`inputs`] | text fields, and chosen or dropped files |
//! | [`archive`] | the files in a ZIP |

mod app;
mod archive;
mod arrival;
mod checks;
mod decide;
mod grade;
mod inputs;
mod jobs;
mod marks;
mod set;
mod sheet;
mod teacher;

use coracle_web::dom;

fn main() {
    // A worker has no window, and calls `work`.
    if web_sys::window().is_some() {
        dom::apply_theme(dom::stored_theme());
        coracle_web::widgets::render::<app::App>();
    }
}

/// Carries out a job of `www/class-worker.js`. The job and its result are JSON.
#[wasm_bindgen::prelude::wasm_bindgen]
pub fn work(job: &str) -> Result<String, String> {
    jobs::work(job).map_err(|error| error.to_string())
}
