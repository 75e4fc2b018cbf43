//! Runs copies of a student's code as clients of three real nodes, and checks their behaviour.
//!
//! A run depends only on the exercise, the code and the schedule number. The code can overwrite
//! anything in its interpreter, so checkers observe only the store and the calls that leave the
//! interpreter. `www/exercises/search.js` calls this program once per run.
//!
//! | module | holds |
//! |---|---|
//! | [`schedule`] | the clients and the faults of each run |
//! | [`scripts`] | scripted runs that test specific requirements of an exercise |
//! | [`mod@run`] | virtual time, the clients, and their connections to the nodes |
//! | [`sandbox`] | the messages to and from a client's interpreter |
//! | [`cluster`], [`store`] | the nodes; their keys at one revision |
//! | [`checkers`] | each kind of exercise: its calls and its invariants |
//! | [`journal`], [`event`] | the record of a run; one of its events |
//! | [`diagram`] | the order of the events in the run's diagram |
//! | [`describe`], [`label`] | requests and responses as sentences; as diagram labels |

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

use coracle_lessons::exercise::{Exercise, TEST_RUNS};
use wasm_bindgen::prelude::*;

use crate::run::Run;
use crate::sandbox::Sandboxes;

/// Virtual time in milliseconds.
type Millis = u32;

fn main() {}

/// The number of schedules that a solution must pass.
#[wasm_bindgen]
pub fn runs() -> u32 {
    TEST_RUNS
}

/// Runs one schedule, and returns the verdict as JSON. Schedules numbered [`runs`] or higher are
/// random.
///
/// # Errors
/// Fails if `exercise` is not a valid JSON exercise, or if the nodes do not start.
#[wasm_bindgen]
pub fn try_schedule(
    exercise: &str,
    code: &str,
    number: u32,
    sandboxes: Sandboxes,
) -> Result<String, JsError> {
    let exercise: Exercise = serde_json::from_str(exercise)?;
    let run = Run::new(&exercise, code, number, sandboxes).map_err(JsError::new)?;
    Ok(serde_json::to_string(&run.evaluate())?)
}
