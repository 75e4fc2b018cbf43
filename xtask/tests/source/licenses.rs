//! Checks that Coracle can be distributed under Apache-2.0, and that its crates declare it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use spdx::{Expression, ParseMode};

use crate::{packages, root};

/// Permissive licences. A multi-licensed crate is allowed if these satisfy its SPDX expression.
const ALLOWED: [&str; 12] = [
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "CC0-1.0",
    "CDLA-Permissive-2.0",
    "ISC",
    "MIT",
    "MIT-0",
    "Unicode-3.0",
    "Zlib",
];
/// The crates that are distributed, and their targets.
const PRODUCTS: [(&str, &str); 3] = [
    ("coracle-cli", "x86_64-unknown-linux-musl"),
    (
        "coracle-laboratory coracle-class coracle-console coracle-exercises coracle-yaml",
        "wasm32-unknown-unknown",
    ),
    ("coracle-edge", "wasm32-unknown-unknown"),
];

fn is_allowed(license: &str) -> bool {
    Expression::parse_mode(license, ParseMode::LAX).is_ok_and(|expression| {
        expression.evaluate(|part| part.license.id().is_some_and(|id| ALLOWED.contains(&id.name)))
    })
}

#[test]
fn all_dependencies_have_permissive_licenses() -> Result<()> {
    let mut rejected = BTreeSet::new();
    for (packages, target) in PRODUCTS {
        let mut tree = Command::new(env!("CARGO"));
        tree.current_dir(root()).args(["tree", "--locked", "--edges=normal", "--prefix=none"]);
        tree.args(packages.split(' ').flat_map(|package| ["-p", package]));
        let output = tree.args(["--format={l}|{p}", "--target", target]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // An empty line separates the trees of two packages.
        let listed = String::from_utf8(output.stdout)?.replace("\n\n", "\n");
        ensure!(listed.lines().count() > 50, "cargo lists too few crates:\n{listed}");
        let is_rejected = |line: &&str| !is_allowed(line.split('|').next().unwrap_or_default());
        rejected.extend(listed.lines().filter(is_rejected).map(str::to_owned));
    }
    ensure!(rejected.is_empty(), "these licences are not in ALLOWED: {rejected:#?}");
    Ok(())
}

/// Cargo packages only the files in a crate's directory, but follows symbolic links there.
#[test]
fn each_published_crate_contains_the_license() -> Result<()> {
    let license = fs::read(root().join("LICENSE"))?;
    for package in packages(".")?.iter().filter(|package| package["publish"].is_null()) {
        let manifest = package["manifest_path"].as_str().context("a package has no manifest")?;
        let link = Path::new(manifest).with_file_name("LICENSE");
        let is_equal = fs::read(&link).is_ok_and(|text| text == license);
        ensure!(is_equal, "{} must be a link to the repository's LICENSE", link.display());
    }
    Ok(())
}

#[test]
fn every_license_in_a_conjunction_must_be_allowed() {
    assert!(is_allowed("MIT/Apache-2.0") && is_allowed("ISC AND (GPL-3.0-only OR MIT)"));
    assert!(!is_allowed("MIT AND GPL-3.0-only") && !is_allowed(""));
}
