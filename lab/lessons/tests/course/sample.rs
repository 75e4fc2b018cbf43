//! Selects the cases that the course-wide tests play by default.
//!
//! These tests spend most of their CPU time simulating the cluster while the learner waits, and a
//! running cluster cannot be cloned to share its setup. The sample depends only on the names of the
//! cases, so adding a lesson does not change it for existing ones.

use std::env;

/// Whether sampling is disabled, so that every case is played: with `--long`, or when an author
/// selects lessons or answers.
pub(crate) fn is_disabled() -> bool {
    ["CORACLE_LONG", "LESSON", "ANSWERS"].into_iter().any(|name| env::var_os(name).is_some())
}

/// Whether the case `name` is in a sample that includes one in `count` cases.
pub(crate) fn includes(name: &str, count: usize) -> bool {
    includes_variant(name, 0, count)
}

/// Whether variant `index` of the case `name` is in the sample, which includes one of its `count`
/// variants.
pub(crate) fn includes_variant(name: &str, index: usize, count: usize) -> bool {
    is_disabled() || crc32c::crc32c(name.as_bytes()) as usize % count == index
}
