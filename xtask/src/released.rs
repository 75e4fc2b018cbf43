//! Builds the previous release from the Git history for the upgrade tests, and the site of any
//! commit for benchmarks.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::run::{capture, cargo_in_copy, run};
use crate::{build, paths};

/// The commit of the previous release, the only one that supports a rolling upgrade to this version
/// and a rollback. The tests in `tests/containers` and `tests/machines` read it from this line.
pub(crate) const PREVIOUS: &str = "23eddb99";

/// The path of the previous release's binary, which is built if it does not exist. The build uses
/// the dependencies that were compiled for the current version, which saves most of its time.
pub(crate) fn binary() -> Result<PathBuf> {
    let directory = paths::target().join("released").join(PREVIOUS);
    let binary = directory.join("target/debug/coracle");
    if binary.exists() {
        return Ok(binary);
    }
    let source = directory.join("source");
    unpack(paths::root(), PREVIOUS, &source)?;
    adapt_manifest(&source.join("Cargo.toml"))?;
    let (mut build, _) = build::command("coracle");
    build.args(build::TEST_BUILD_FLAGS);
    build.current_dir(&source).env("CARGO_TARGET_DIR", directory.join("target"));
    run(build.env("CARGO_BUILD_BUILD_DIR", paths::build()).env("CARGO_INCREMENTAL", "0"))?;
    Ok(binary)
}

/// The directory with the commit's published site, which is built if it does not exist. The
/// commit's own `cargo xtask www` builds it, because its profiles determine the page's size and
/// speed.
pub(crate) fn site(commit: &str) -> Result<PathBuf> {
    let directory = paths::target().join("released").join(commit);
    let site = directory.join("site");
    if site.exists() {
        return Ok(site);
    }
    let source = directory.join("site-source");
    unpack(paths::root(), commit, &source)?;
    let downloads = source.join(".cache");
    if !downloads.is_symlink() {
        fs::create_dir_all(paths::cache())?;
        symlink(paths::cache(), downloads)?;
    }
    run(cargo_in_copy(&source, &source.join("target")).args(["xtask", "www"]))?;
    fs::rename(source.join("www/dist"), &site)?;
    fs::remove_dir_all(source)?;
    Ok(site)
}

/// The short hash of a commit, a tag or a branch. Builds are stored under it, because a branch can
/// move.
pub(crate) fn short_hash(revision: &str) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(paths::root()).args(["rev-parse", "--verify", "--short=8"]);
    capture(git.arg(format!("{revision}^{{commit}}"))).with_context(|| {
        format!("this clone has no commit {revision}; a shallow one needs `git fetch --unshallow`")
    })
}

/// Replaces a released manifest's profiles with the current ones, so that dependency builds are
/// shared. Adds the commit to its version, because Cargo would otherwise mistake its crates for the
/// current ones.
fn adapt_manifest(path: &Path) -> Result<()> {
    const PROFILES: &str = "[profile.";
    let released = fs::read_to_string(path)?;
    let current = fs::read_to_string(paths::root().join("Cargo.toml"))?;
    let mut lines: Vec<&str> =
        released.lines().take_while(|line| !line.starts_with(PROFILES)).collect();
    let line = lines.iter_mut().find(|line| line.starts_with("version = "));
    let line = line.context("the released manifest has no version")?;
    let version = format!("{}+{PREVIOUS}\"", line.trim_end_matches('"'));
    *line = &version;
    let profiles = current.lines().skip_while(|line| !line.starts_with(PROFILES));
    lines.extend(profiles.filter(|line| !line.starts_with("coracle-")));
    Ok(fs::write(path, lines.join("\n"))?)
}

/// Whether `repository` has the commit. A shallow clone or an archive does not.
pub(crate) fn has_commit(repository: &Path, commit: &str) -> bool {
    let mut git = Command::new("git");
    git.current_dir(repository).args(["rev-parse", "--verify", "--quiet"]);
    capture(git.arg(format!("{commit}^{{commit}}"))).is_ok()
}

/// Writes the files of the commit, which `repository` must contain, to the directory `source`.
fn unpack(repository: &Path, commit: &str, source: &Path) -> Result<()> {
    ensure!(
        has_commit(repository, commit),
        "this clone does not contain commit {commit}, a released version, which the upgrade \
             tests need: get the whole history with `git fetch --unshallow`"
    );
    fs::create_dir_all(source)?;
    let archive = source.with_extension("tar");
    run(Command::new("git")
        .current_dir(repository)
        .args(["archive", "--output"])
        .arg(&archive)
        .arg(commit))?;
    run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_commit_error_explains_how_to_fetch_it() {
        let directory =
            std::env::temp_dir().join(format!("coracle-released-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        capture(Command::new("git").arg("init").arg(&directory)).unwrap();
        let error =
            unpack(&directory, PREVIOUS, &directory.join("source")).unwrap_err().to_string();
        fs::remove_dir_all(&directory).unwrap();
        assert!(error.ends_with("`git fetch --unshallow`"), "{error}");
    }
}
