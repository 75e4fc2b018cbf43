//! Runs copies of a student's code as clients of three real nodes, and judges what they do.
//!
//! A run depends only on the exercise, the code and the number of its schedule. The code can
//! replace anything in its interpreter, so checkers see only the store and the calls that leave the
//! interpreter. `www/exercises/search.js` calls this program once for each run.
//!
//! | module | holds |
//! |---|---|
//! | [`schedule`] | the clients and the faults of each run |
//! | [`scripts`] | the runs for single demands of an exercise |
//! | [`mod@run`] | virtual time, the clients, and their connections to the nodes |
//! | [`sandbox`] | the messages to and from a client's interpreter |
//! | [`cluster`], [`store`] | the nodes; their keys at one revision |
//! | [`checkers`] | each kind of exercise: its calls and its properties |
//! | [`journal`], [`event`] | the record of a run; one of its events |
//! | [`diagram`] | the order of the events in the picture |
//! | [`describe`], [`label`] | requests and answers in sentences; in the picture |

mod checkers;
mod cluster;
mod describe;
mod diagram;
mod event;
mod journal;
mod label;
mod run;
mod sandbox;
mod schedule;
mod scripts;
mod store;

use coracle_lessons::exercise::{Exercise, RUNS};
use wasm_bindgen::prelude::*;

use crate::run::Run;
use crate::sandbox::Sandboxes;

/// Virtual time in milliseconds.
type Millis = u32;

fn main() {}

/// The number of schedules that a solution must pass.
#[wasm_bindgen]
pub fn runs() -> u32 {
    RUNS
}

/// Tries one schedule, and returns a verdict in JSON. Schedules from [`runs`] on are random.
///
/// # Errors
/// If `exercise` is not an exercise in JSON, or the nodes do not start.
#[wasm_bindgen]
pub fn try_schedule(
    exercise: &str,
    code: &str,
    number: u32,
    sandboxes: Sandboxes,
) -> Result<String, JsError> {
    let exercise: Exercise = serde_json::from_str(exercise)?;
    let run = Run::new(&exercise, code, number, sandboxes).map_err(JsError::new)?;
    Ok(serde_json::to_string(&run.judge())?)
}
