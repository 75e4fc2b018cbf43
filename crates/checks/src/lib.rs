//! Judges a program by its requests during `coracle test --faults`.
//!
//! ```text
//! Event ──► History ──► rules ──► Report ──► terminal, JSON, HTML
//! ```
//!
//! Requests prove effects, not intent. Only a missed change and a lost update are therefore errors;
//! whatever depends on a deadline is a warning. Nothing here reads a clock or waits, so the rules
//! are tested on recorded runs.

#![forbid(unsafe_code)]

pub mod history;
pub mod keys;
pub mod operations;
pub mod record;
pub mod report;
pub mod rules;

/// `number` with the right form of its noun.
pub fn count(number: usize, one: &str, several: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { several })
}
