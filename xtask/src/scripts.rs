//! Checks of JavaScript and Python code: types and lints.

use std::process::Command;

use anyhow::Result;

use crate::run::run;
use crate::{paths, setup};

/// Configurations of `tsc`, or their folders. Each lists scripts with types in comments.
const TYPED: [&str; 4] =
    ["edge/js", "edge/js/client", "edge/js/testing.tsconfig.json", "xtask/types"];

/// Checks the types of the published scripts, and lints all scripts (`biome.jsonc`, `ruff.toml`).
pub(crate) fn check() -> Result<()> {
    let checkers = setup::script_checkers()?;
    let at_root = |program| {
        let mut command = Command::new(program);
        command.current_dir(paths::root());
        command
    };
    for folder in TYPED {
        run(at_root(&checkers.tsc).args(["--project", folder]))?;
    }
    run(at_root(&checkers.biome).args(["lint", "--error-on-warnings"]))?;
    run(at_root(&checkers.ruff).args(["check", "--quiet"]))
}
