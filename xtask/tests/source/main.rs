//! Checks of the source text and of the pages that are generated from it. They depend on no other
//! crate of the workspace, so they fail within seconds, before the long builds.

mod bugs;
mod ci_cache;
mod compatibility;
mod concurrency;
mod doctests;
mod errors_page;
mod finding_kinds;
mod flags_page;
mod imports;
mod layers;
mod licenses;
mod text;
mod tidy;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

/// The repository's root. Tests run in the directory of their package.
fn root() -> PathBuf {
    PathBuf::from("..")
}

/// The members of the workspace in `directory`, as `cargo metadata` describes them.
fn packages(directory: &str) -> Result<Vec<Value>> {
    let mut metadata = Command::new(env!("CARGO"));
    metadata.current_dir(root().join(directory)).args([
        "metadata",
        "--no-deps",
        "--format-version=1",
    ]);
    let metadata: Value = serde_json::from_slice(&metadata.output()?.stdout)?;
    metadata["packages"].as_array().cloned().context("cargo lists no packages")
}
