//! How components use the page's state and the engine: [`use_controller`] for the visitor's actions,
//! [`use_slice`] for a part of the state, and [`use_looks`] for queries to the engine.

pub(crate) mod bench;
pub(crate) mod controller;
pub(crate) mod director;
mod guide;
mod looks;
pub(crate) mod step_cluster;
pub(crate) mod stops;
mod store;

pub use controller::Controller;
pub(crate) use controller::{SCENARIO, seed_of};
pub(crate) use looks::{Answers, use_looks};
pub use store::use_slice;

use yew::prelude::*;

/// The visitor's actions.
#[hook]
pub fn use_controller() -> Controller {
    use_context::<Controller>().expect("the app provides the visitor to all that is in it")
}
