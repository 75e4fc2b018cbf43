//! An empty replacement for the crate `chrono-tz`.
//!
//! openraft depends on `display-more`, which lists `chrono-tz` and never uses it. Building the real
//! crate compiles a regular expression engine and generates tables of all time zones.
