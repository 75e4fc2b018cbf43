//! Checks that `clients/rust/concurrency-lint` mirrors `clients/rust/concurrency`, which is linted
//! through it.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::packages;

/// The names of a package's dependencies and targets, and the version of `etcd-client`.
fn manifest_summary(package: &Value) -> BTreeSet<String> {
    let list = |key| package[key].as_array().into_iter().flatten();
    let client = list("dependencies").filter(|it| it["name"] == "etcd-client").map(|it| &it["req"]);
    let names = list("dependencies").chain(list("targets")).map(|it| &it["name"]);
    names.chain(client).map(Value::to_string).collect()
}

#[test]
fn the_linted_copy_has_the_same_dependencies_and_targets() -> Result<()> {
    let workspace = packages(".")?;
    let copy = workspace.iter().find(|it| it["name"] == "coracle-concurrency-lint");
    let original = &packages("clients/rust/concurrency")?[0];
    assert_eq!(
        manifest_summary(copy.context("the workspace has no such member")?),
        manifest_summary(original)
    );
    Ok(())
}

#[test]
fn detects_different_client_version_or_target() {
    let package = |version: &str, target: &str| {
        manifest_summary(&json!({
            "dependencies": [{ "name": "etcd-client", "req": version }],
            "targets": [{ "name": target }],
        }))
    };
    assert_ne!(package("^1", "lock"), package("^2", "lock"));
    assert_ne!(package("^1", "lock"), package("^1", "election"));
}
