//! Type checks and lints for JavaScript and Python.

use std::process::Command;

use anyhow::Result;

use crate::{paths, setup, vendor};

/// Each check's name and its `tsc` project (a file or directory) of scripts with JSDoc types.
const TSC_PROJECTS: [(&str, &str); 4] = [
    ("tsc-edge", "edge/js"),
    ("tsc-client", "clients/js"),
    ("tsc-testing", "edge/js/testing.tsconfig.json"),
    ("tsc-page", "xtask/types"),
];

/// The commands that check the types of the published scripts and lint all scripts (`biome.jsonc`,
/// `ruff.toml`), with their names.
pub(crate) fn checks() -> Result<Vec<(&'static str, Command)>> {
    let checkers = setup::script_checkers()?;
    // The search's libraries bring their own types.
    vendor::files()?;
    let check = |name, program, arguments: [&str; 2]| {
        let mut command = Command::new(program);
        command.current_dir(paths::root()).args(arguments);
        (name, command)
    };
    let mut checks = Vec::from(
        TSC_PROJECTS.map(|(name, project)| check(name, &checkers.tsc, ["--project", project])),
    );
    checks.push(check("biome", &checkers.biome, ["lint", "--error-on-warnings"]));
    checks.push(check("ruff", &checkers.ruff, ["check", "--quiet"]));
    Ok(checks)
}
