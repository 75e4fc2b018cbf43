//! Checks that exactly the libraries with examples in their documentation have doctests enabled.
//! Rustdoc takes a second or more to search a library that has none.
//!
//! The check recognises only fenced blocks. `cargo xtask test unit --long` lets rustdoc search
//! every library.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::packages;

/// The attributes of a code block that rustdoc still compiles, besides `editionYEAR`.
const RUST_ATTRIBUTES: [&str; 6] =
    ["", "rust", "no_run", "should_panic", "compile_fail", "test_harness"];

/// Whether a doc comment in `source` has a fenced block of Rust, or comes from another file.
fn has_doctest(source: &str) -> bool {
    let comments = source.lines().map(str::trim_start).filter_map(|line| {
        line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).map(str::trim_start)
    });
    let is_rust = |info: &str| {
        let first = info.split([',', ' ']).next().unwrap_or_default();
        RUST_ATTRIBUTES.contains(&first) || first.starts_with("edition")
    };
    // Every second fence closes a block.
    let fences = comments.filter(|line| line.starts_with("```") || line.starts_with("~~~"));
    fences.step_by(2).any(|fence| is_rust(fence.trim_start_matches(['`', '~'])))
        || source.contains("doc = include_str!")
}

fn has_doctest_below(path: &Path) -> Result<bool> {
    if !path.is_dir() {
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        return Ok(is_rust && has_doctest(&fs::read_to_string(path)?));
    }
    for entry in fs::read_dir(path)? {
        if has_doctest_below(&entry?.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[test]
fn doctests_are_enabled_exactly_where_they_exist() -> Result<()> {
    for package in packages(".")? {
        let targets = package["targets"].as_array().context("a package has no targets")?;
        let is_library = |path: &&str| path.ends_with("/lib.rs");
        for target in targets {
            let Some(root) = target["src_path"].as_str().filter(is_library) else { continue };
            let exists = has_doctest_below(&Path::new(root).with_file_name(""))?;
            let manifest = &package["manifest_path"];
            assert_eq!(target["doctest"], exists, "set `doctest = {exists}` in {manifest}");
        }
    }
    Ok(())
}

#[test]
fn only_blocks_of_rust_are_doctests() {
    assert!(has_doctest("/// ```\n/// run();\n/// ```"));
    assert!(has_doctest("//! ```text\n//! ```\n//! ```no_run\n//! ```"));
    assert!(has_doctest("/// ~~~\n/// ~~~") && has_doctest("/// ````rust\n/// ````"));
    assert!(!has_doctest("//! ```text\n//! a diagram\n//! ```\n// ```"));
}
