//! Scheduling: batched wake-ups between threads, and fair queuing among callers.

mod control;
pub(crate) mod fair_queue;
mod runtime;
pub(crate) mod wake_batching;

pub(crate) use self::control::{ConnectionControl, caller_id};
pub(crate) use self::runtime::BatchingRuntime;
