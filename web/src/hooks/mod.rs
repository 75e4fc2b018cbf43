//! How components use the page's state and the engine: [`use_visitor`] for the visitor's actions,
//! [`use_slice`] for a part of the state, and [`use_looks`] for queries to the engine.

mod guide;
mod looks;
mod settled;
mod store;
mod visitor;

pub(crate) use looks::{Answers, use_looks};
pub use store::use_slice;
pub use visitor::Visitor;
pub(crate) use visitor::{SCENARIO, seed_of};

use yew::prelude::*;

/// The visitor's actions.
#[hook]
pub fn use_visitor() -> Visitor {
    use_context::<Visitor>().expect("the app provides the visitor to all that is in it")
}
