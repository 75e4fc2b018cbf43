//! Installs programs from conda-forge, for the long tests and the benchmarks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::files::remove_dir;
use crate::{paths, run};

/// Installs `packages` (each `name=release`) into `.cache/NAME`; returns their programs' directory.
pub(super) fn install(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let prefix = paths::cache().join(name);
    if !packages.iter().all(|package| is_installed(&prefix, package)) {
        let installer = ["micromamba", "mamba", "conda"].into_iter().find_map(paths::program);
        let installer = installer.context("please install micromamba, mamba or conda")?;
        remove_dir(&prefix)?;
        let mut create = Command::new(installer);
        create.args(["create", "-y", "--override-channels", "-c", "conda-forge", "-p"]);
        run::run(create.arg(&prefix).args(packages))?;
    }
    Ok(prefix.join("bin"))
}

/// Whether `package` is installed, according to conda's `NAME-VERSION-BUILD.json` records.
fn is_installed(prefix: &Path, package: &str) -> bool {
    let start = package.replace('=', "-");
    let mut records = fs::read_dir(prefix.join("conda-meta")).into_iter().flatten().flatten();
    records.any(|record| {
        let name = record.file_name();
        name.to_string_lossy().strip_prefix(&start).is_some_and(|it| it.starts_with(['.', '-']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_version_pin_is_detected() -> Result<()> {
        let prefix = tempfile::tempdir()?;
        fs::create_dir(prefix.path().join("conda-meta"))?;
        fs::write(prefix.path().join("conda-meta/skopeo-1.22.0-hfc2019e_0.json"), "")?;
        let found = ["skopeo=1.22", "skopeo=1.2", "skopeo=1.23", "age=1.22"]
            .map(|package| is_installed(prefix.path(), package));
        assert_eq!(found, [true, false, false, false]);
        Ok(())
    }
}
