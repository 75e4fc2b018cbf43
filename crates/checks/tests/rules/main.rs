//! Tests the rules and the report on records, without processes or waiting.

#![allow(clippy::unwrap_used)] // Also in the helpers of these tests.

mod recorded;
mod script;
mod scripted;
