//! The step executor: runs a node as a pure function of its inputs.
//!
//! Tasks run on one thread, in the order in which they were woken, and the host sets the time. The
//! host passes inputs to the node, calls [`Executor::run_until_idle`], collects the outputs, and
//! asks [`Executor::next_timer`] when the next timer fires. Nothing here reads a clock or has
//! randomness of its own, so the same inputs give the same outputs on every platform. The browser,
//! the edge and the simulator run nodes on it.
//!
//! Every task has a [`Tag`], the ID of the node to which it belongs; tasks that it spawns inherit
//! it. [`Executor::crash`] drops exactly one node's tasks, as killing a process ends its threads.
//!
//! [`StepRuntime`] is the executor as openraft's runtime. It finds the executor in a thread-local
//! variable, which is set while tasks run.

mod executor;
mod mpsc;
mod runtime;
mod watch;
mod worker;

pub use executor::{Executor, Sleep, Tag};
pub use mpsc::StepMpsc;
pub use runtime::{Elapsed, JoinError, JoinHandle, StepInstant, StepRandom, StepRuntime, Timeout};
pub use watch::StepWatch;
pub use worker::StepWorker;

#[cfg(test)]
mod tests;
