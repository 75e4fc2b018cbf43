//! Generates and checks `docs/results/errors.md` from `api/src/error.rs` and from
//! `tests/data/errors.txt`, which names a test for each error.
//!
//! The tests are listed by hand, because a search cannot tell a test that triggers an error from
//! one that only uses it as an example. This check ensures that the list is complete and that its
//! tests exist. `CORACLE_BLESS=1` writes the page.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::root;

const TESTS: &str = "tests/data/errors.txt";
const PAGE: &str = "docs/results/errors.md";
const INTRODUCTION: &str = "\
# Errors

This page lists the error messages of etcd's API by gRPC status code. Unless noted, each is \
triggered by a test named in `tests/data/errors.txt`.
";

/// The name, code and text of each error. They are read from the source text, because compiling
/// the core takes minutes.
fn errors(source: &str) -> Result<Vec<[String; 3]>> {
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

/// Checks that `test`, in the form `file: function` or `file`, exists and expects the error.
fn check_test(test: &str, name: &str, message: &str) -> Result<()> {
    let (file, function) = test.split_once(": ").unwrap_or((test, ""));
    let text = fs::read_to_string(root().join(file)).with_context(|| format!("{name}: {file}"))?;
    ensure!(text.contains(function), "{name}: {file} has no test {function}");
    let expects = text.contains(message) || text.contains(&format!("Error::{name}"));
    ensure!(expects, "{name}: {file} does not expect this error");
    Ok(())
}

/// Generates the page. Fails unless `list` has a test or a reason for exactly the errors in
/// `source`.
fn page(source: &str, list: &str) -> Result<String> {
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    let mut tests: BTreeMap<&str, &str> = lines.filter_map(|line| line.split_once(' ')).collect();
    let mut by_code: BTreeMap<String, String> = BTreeMap::new();
    for [name, code, message] in errors(source)? {
        let test = tests.remove(name.as_str());
        let test = test.with_context(|| format!("{TESTS} needs a line `{name} FILE: TEST`"))?;
        let line = match test.strip_prefix("none: ") {
            Some(reason) => format!("- `{message}` (no test: {reason})\n"),
            None => {
                check_test(test, &name, &message)?;
                format!("- `{message}`\n")
            }
        };
        by_code.entry(code).or_default().push_str(&line);
    }
    ensure!(tests.is_empty(), "{TESTS} has errors that do not exist: {tests:?}");
    let mut page = INTRODUCTION.to_owned();
    for (code, lines) in &by_code {
        page += &format!("\n## {code}\n\n{lines}");
    }
    Ok(page)
}

#[test]
fn every_error_has_a_test_or_a_reason() -> Result<()> {
    let source = fs::read_to_string(root().join("api/src/error.rs"))?;
    let page = page(&source, &fs::read_to_string(root().join(TESTS))?)?;
    if std::env::var_os("CORACLE_BLESS").is_some() {
        fs::write(root().join(PAGE), &page)?;
    }
    let is_current = fs::read_to_string(root().join(PAGE))? == page;
    ensure!(is_current, "{PAGE} is out of date: run this test with CORACLE_BLESS=1");
    Ok(())
}

#[test]
fn a_bad_list_of_tests_is_rejected() {
    let source = "\nerrors! {\n    Lost NotFound \"it is lost\";\n}";
    page(source, "Lost none: a reason").unwrap();
    for (list, expected) in [
        ("", "needs a line"),
        ("Lost none: a reason\nGone none: a reason", "do not exist"),
        ("Lost Cargo.toml: a_missing_test", "has no test"),
        ("Lost Cargo.toml", "does not expect"),
    ] {
        let error = page(source, list).unwrap_err().to_string();
        assert!(error.contains(expected), "{list}: {error}");
    }
}
