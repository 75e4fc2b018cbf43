//! Selects the cases that a sweep of the course plays by default.
//!
//! Most of a sweep's CPU time goes into simulating the cluster while the learner waits, and a
//! running cluster cannot be copied to share its set-up. The sample depends only on the names of
//! the cases, so a new lesson does not change it for the others.

use std::env;

/// Whether sweeps play every case: with `--long`, and for the lessons or answers that an author
/// selects.
pub(crate) fn is_disabled() -> bool {
    ["CORACLE_LONG", "LESSON", "ANSWERS"].into_iter().any(|name| env::var_os(name).is_some())
}

/// Whether the case `name` is played, if the sample has one in `count` cases.
pub(crate) fn has(name: &str, count: usize) -> bool {
    has_variant(name, 0, count)
}

/// Whether variant `index` of the case `name` is played. The sample has one of `count` variants.
pub(crate) fn has_variant(name: &str, index: usize, count: usize) -> bool {
    is_disabled() || crc32c::crc32c(name.as_bytes()) as usize % count == index
}
