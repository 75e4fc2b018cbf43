//! Finds bugs in a client program by analysing the requests that it made during `coracle test
//! --faults`.
//!
//! ```text
//! Event ──► History ──► rules ──► Report ──► terminal, JSON, HTML, JUnit XML
//! ```
//!
//! Recorded requests show what a program did, not what it intended. A finding is an error if it
//! shows harm or a client that does not recover, and a warning if the program may have meant it.
//! This crate never reads a clock or waits, so the rules can be tested on recorded runs.

#![forbid(unsafe_code)]

pub mod history;
pub mod keys;
pub mod operations;
pub mod record;
pub mod report;
pub mod rules;

/// Formats `number` followed by the singular or plural noun.
pub fn pluralize(number: usize, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}
