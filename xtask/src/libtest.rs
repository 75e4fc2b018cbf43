//! Builds the workspace's test binaries, and lists their tests.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::run::{capture, cargo};
use crate::runner::{Format, Load, Test};

/// Builds the test binary `only`, or all of them. Returns their tests, including those that
/// `cargo test` ignores because they need external programs. Each name is prefixed with its
/// binary's.
pub(crate) fn tests(only: Option<&str>) -> Result<Vec<Test>> {
    let mut build = cargo();
    build.args(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
    build.args(only.iter().flat_map(|name| ["--test", name]));
    let built = build.stderr(Stdio::inherit()).output().context("cargo does not start")?;
    ensure!(built.status.success(), "the tests do not compile");
    let mut tests = Vec::new();
    for line in String::from_utf8(built.stdout)?.lines() {
        let artifact: Value = serde_json::from_str(line)?;
        if artifact["profile"]["test"] == true {
            tests.extend(list(&artifact)?);
        }
    }
    tests.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(tests)
}

/// Runs the doctests. A long run also searches the libraries that have `doctest = false`.
pub(crate) fn run_doctests(is_long: bool) -> Result<()> {
    // Every doctest's name contains this, and no other test's name does.
    const FILTER: &str = "(line";
    let mut command = cargo();
    // Only `--doc` overrides `doctest = false`. Use `--workspace`, because selecting individual
    // packages would change their features.
    command.args(["test", "--workspace", "--no-fail-fast"]).args(is_long.then_some("--doc"));
    let output = capture(command.args(["--", FILTER]))?;
    let results = Vec::from_iter(output.lines().filter(|line| line.contains(FILTER)));
    ensure!(!results.is_empty(), "no doctest has run:\n{output}");
    println!("{}", results.join("\n"));
    Ok(())
}

fn list(artifact: &Value) -> Result<Vec<Test>> {
    let text = |pointer| {
        let found = artifact.pointer(pointer).and_then(Value::as_str);
        found.with_context(|| format!("cargo reports no {pointer} for a test binary"))
    };
    let (binary, program) = (text("/target/name")?, text("/executable")?);
    let package = Path::new(text("/manifest_path")?).with_file_name("");
    let listed = capture(Command::new(program).args(["--list", "--format=terse"]))?;
    let ignored = capture(Command::new(program).args(["--list", "--format=terse", "--ignored"]))?;
    let test = |name: &str| {
        let mut command = Command::new(program);
        command.current_dir(&package).env("CARGO_MANIFEST_DIR", &package);
        // Disable error backtraces, which would push the error message out of the output tail shown
        // for a failure.
        command.env("RUST_LIB_BACKTRACE", "0");
        command.args([name, "--exact", "--include-ignored", "--nocapture"]);
        let needs_only_rust = !test_names(&ignored).any(|other| other == name);
        let name = format!("{binary}::{name}");
        Test { name, command, load: Load::CpuBound, format: Format::Libtest, needs_only_rust }
    };
    Ok(test_names(&listed).map(test).collect())
}

fn test_names(listed: &str) -> impl Iterator<Item = &str> {
    listed.lines().filter_map(|line| line.strip_suffix(": test"))
}
