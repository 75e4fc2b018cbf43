//! Checks `docs/results/errors.md`, which names a test for each error in `crates/api/src/error.rs`.
//!
//! The author of a row chooses its test, because a search cannot tell a test that causes an error
//! from one that only uses it as an example. This check keeps the rows complete and their tests in
//! existence.

use std::fs;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::root;

/// The name, code and text of each error. They are read from the source text, because compiling
/// the core takes minutes.
fn errors() -> Result<Vec<[String; 3]>> {
    let source = fs::read_to_string(root().join("crates/api/src/error.rs"))?;
    let (_, table) = source.split_once("\nerrors! {\n").context("the table of errors has moved")?;
    let row = Regex::new(r#"^(\w+) (\w+) "(.*)";$"#)?;
    let lines = table.lines().take_while(|line| *line != "}").map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .map(|line| {
            let parts = row.captures(line).with_context(|| format!("not an error: {line}"))?;
            Ok(parts.extract().1.map(str::to_owned))
        })
        .collect()
}

#[test]
fn every_error_has_a_test_or_a_reason() -> Result<()> {
    let (page, errors) = (fs::read_to_string(root().join("docs/results/errors.md"))?, errors()?);
    for [name, code, message] in &errors {
        let start = format!("| {name} | {code} | `{message}` | ");
        let test = page.lines().find_map(|line| line.strip_prefix(&start)?.strip_suffix(" |"));
        let test =
            test.with_context(|| format!("docs/results/errors.md needs a row `{start}TEST |`"))?;
        if test.starts_with("none: ") {
            continue;
        }
        let test = test.trim_matches('`');
        let (file, function) = test.split_once(": ").unwrap_or((test, ""));
        let text =
            fs::read_to_string(root().join(file)).with_context(|| format!("{name}: {file}"))?;
        ensure!(text.contains(function), "{name}: {file} has no test {function}");
        let expects = text.contains(message) || text.contains(&format!("Error::{name}"));
        ensure!(expects, "{name}: {file} does not expect this error");
    }
    let rows = page.lines().filter(|line| line.starts_with("| ")).count();
    ensure!(
        rows == errors.len() + 1,
        "docs/results/errors.md has rows for errors that do not exist"
    );
    Ok(())
}
