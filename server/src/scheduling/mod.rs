//! Decides what runs next: when threads wake each other, and which caller is served.

mod control;
pub(crate) mod fair_queue;
mod runtime;
pub(crate) mod turns;

pub(crate) use self::control::{Control, caller_id};
pub(crate) use self::runtime::TurnRuntime;
