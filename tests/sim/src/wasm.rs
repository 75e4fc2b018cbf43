//! Exports the simulator to JavaScript, to check that a seed gives the same run there as natively.

use wasm_bindgen::prelude::wasm_bindgen;

use crate::{Plan, run_plan};

/// The hash of the trace of `seed`, with `minutes` of virtual time.
#[wasm_bindgen]
pub fn trace_hash(seed: u64, minutes: f64) -> String {
    run_plan(&Plan::draw(seed, minutes, None)).trace_hash
}

/// The readable trace of `seed`, for finding the first difference between two runs.
#[wasm_bindgen]
pub fn trace(seed: u64, minutes: f64) -> String {
    crate::report::replay(&Plan::draw(seed, minutes, None)).0
}
