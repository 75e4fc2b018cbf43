//! Checks of the source text and of the pages that are generated from it. They depend on no other
//! crate of the workspace, so they fail within seconds, before the long builds.

mod bugs;
mod compatibility;
mod flags_page;
mod licenses;
mod provoked;
mod tidy;

use std::path::PathBuf;

/// The repository's root. Tests run in the folder of their package.
fn root() -> PathBuf {
    PathBuf::from("..")
}
