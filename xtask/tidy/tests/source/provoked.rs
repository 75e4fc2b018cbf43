//! Generates and checks `docs/errors.md`, which lists the tests that provoke each error in
//! `core/src/error.rs`.
//!
//! A test provokes an error if it expects its text or its name. This test fails if the page differs
//! from the generated one, if an error is neither provoked nor listed in [`OUT_OF_REACH`], or if a
//! listed error is provoked. `UPDATE_ERRORS=1` writes the page.

use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::root;

/// Errors that no request can cause, and the reason.
const OUT_OF_REACH: [(&str, &str); 10] = [
    ("WatchCanceled", "it occurs only after the client has disconnected"),
    ("Canceled", "it occurs only after the client has disconnected"),
    ("DeadlineExceeded", "it occurs only after the client has disconnected"),
    ("ClusterIDMismatch", "it belongs to etcd's own protocol between members"),
    ("NotCapable", "all releases of Coracle have the same capabilities"),
    ("LeaderChanged", "a read that loses its leader waits for the next one"),
    (
        "TimeoutDueToConnectionLost",
        "a forwarded write without a response ends with the usual timeout",
    ),
    ("TimeoutLeaderTransfer", "it needs a fault at a certain moment of the transfer"),
    ("MemberExist", "members with the same URLs are rejected before their ids are compared"),
    ("NoInflightDowngrade", "etcd treats it as a success since 3.6"),
];

/// The highest number of tests that the page lists for an error.
const SHOWN: usize = 3;

/// The path and text of each file with expectations.
fn expectations() -> Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> =
        ["tests", "core/src", "server/src"].iter().map(|folder| root().join(folder)).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() {
                folders.extend((name != "target").then_some(path));
                continue;
            }
            if !name.ends_with(".rs") && !name.ends_with(".txt") {
                continue;
            }
            let text = fs::read_to_string(&path)?;
            let shown = path.strip_prefix(root())?.display().to_string();
            let expects = match shown.starts_with("tests/") || name.contains("tests.rs") {
                true => Some(text.as_str()),
                false if shown.contains("/tests/") => Some(text.as_str()),
                false => text.split_once("#[cfg(test)]").map(|(_, tests)| tests),
            };
            found.extend(expects.map(|text| (shown, text.to_owned())));
        }
    }
    found.sort();
    Ok(found)
}

/// The name, code and text of each error. They are read from the source text, because compiling
/// the core takes minutes.
fn errors() -> Result<Vec<[String; 3]>> {
    let source = fs::read_to_string(root().join("core/src/error.rs"))?;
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
fn every_error_is_provoked_or_out_of_reach() -> Result<()> {
    let expectations = expectations()?;
    let mut page = String::from(
        "# Errors\n\n\
         This page lists the errors in `core/src/error.rs`, and the tests that cause them.\n\
         A test generates the page.\n\n\
         | error | code | text | tests |\n|---|---|---|---|\n",
    );
    let mut wrong = Vec::new();
    for [name, code, message] in &errors()? {
        // The complete text is compared, because several texts begin in the same way.
        let text = format!(r#"(?m){}(["'`\\}}]|$)"#, regex::escape(message));
        let provokes = Regex::new(&format!(r"{text}|\bError::{name}\b"))?;
        let all = expectations.iter().filter(|(_, text)| provokes.is_match(text));
        let all: Vec<&str> = all.map(|(path, _)| path.as_str()).collect();
        let reason = OUT_OF_REACH.iter().find(|(error, _)| error == name).map(|(_, reason)| reason);
        let proof = match (reason, &all[..]) {
            (None, []) => {
                wrong.push(format!("{name} is provoked by no test"));
                continue;
            }
            (Some(_), [path, ..]) => {
                wrong.push(format!("{name} is out of reach, and {path} provokes it"));
                continue;
            }
            (Some(reason), []) => format!("none: {reason}"),
            (None, all) => {
                let shown: Vec<_> =
                    all.iter().take(SHOWN).map(|path| format!("`{path}`")).collect();
                let more = all.len().saturating_sub(SHOWN);
                let more = if more > 0 { format!("<br>and {more} more") } else { String::new() };
                format!("{}{more}", shown.join("<br>"))
            }
        };
        // Writing to a string cannot fail.
        let _ = writeln!(page, "| {name} | {code} | `{message}` | {proof} |");
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let path = root().join("docs/errors.md");
    if std::env::var_os("UPDATE_ERRORS").is_some() {
        fs::write(&path, &page)?;
    }
    let written = fs::read_to_string(&path).context("docs/errors.md")?;
    ensure!(
        written == page,
        "docs/errors.md is not what the tests say: write it by \
         `UPDATE_ERRORS=1 cargo test -p coracle-tidy`"
    );
    Ok(())
}
