//! Tests the rules and the report on recorded events, without starting processes or waiting.

#![allow(clippy::unwrap_used)] // `unwrap` is also allowed in the helpers of these tests.

mod lookalikes;
mod properties;
mod recorded;
mod script;
mod scripted;
mod verdicts;
