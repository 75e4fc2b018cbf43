//! Installs or unpacks packages of Debian and its derivatives.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::files::remove_dir;
use crate::{paths, run};

/// The family of this machine's distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Distribution {
    Debian,
    /// Ubuntu has most of Debian's packages, but ships its browsers as snaps.
    Ubuntu,
    Other,
}

impl Distribution {
    pub(super) fn current() -> Distribution {
        match (paths::program("apt-get"), fs::read_to_string("/etc/os-release")) {
            (Some(_), Ok(release)) => Distribution::from_os_release(&release),
            _ => Distribution::Other,
        }
    }

    fn from_os_release(os_release: &str) -> Distribution {
        let ids = os_release.lines().filter_map(|line| match line.split_once('=')? {
            ("ID" | "ID_LIKE", value) => Some(value.trim_matches(['"', '\''])),
            _ => None,
        });
        let ids = Vec::from_iter(ids.flat_map(str::split_whitespace));
        if ids.contains(&"ubuntu") {
            Distribution::Ubuntu
        } else if ids.contains(&"debian") {
            Distribution::Debian
        } else {
            Distribution::Other
        }
    }
}

pub(crate) fn is_root() -> bool {
    run::capture(Command::new("id").arg("-u")).is_ok_and(|id| id == "0")
}

/// Installs the packages. It runs `sudo` once, so that sudo asks for a password at most once.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    // Ignore a failed update, because the installation can succeed although one package source is
    // unreachable. `--no-remove` protects conflicting packages: Debian's `rustc-web` would replace
    // Debian's `rustup`.
    const SCRIPT: &str = "export DEBIAN_FRONTEND=noninteractive; apt-get -qq update; \
        exec apt-get -qq -o DPkg::Lock::Timeout=300 install \
        --no-install-recommends --no-remove \"$@\"";
    ensure!(
        Distribution::current() != Distribution::Other,
        "packages are installed automatically only on Debian and Ubuntu"
    );
    let mut command = match is_root() {
        true => Command::new("env"),
        false if paths::program("sudo").is_some() => Command::new("sudo"),
        false => bail!("installing packages needs root or sudo"),
    };
    println!("    installing with apt, as root: {}", packages.join(" "));
    let status = command.args(["sh", "-c", SCRIPT, "sh"]).args(packages).status()?;
    ensure!(status.success(), "the installation failed; sudo or apt has printed the reason");
    Ok(())
}

/// Unpacks a package into `.cache/debian` without root, and returns the path of its `program`.
/// Installing a server's package would start a service.
pub(super) fn unpack(package: &str, program: &str) -> Result<PathBuf> {
    let directory = paths::cache().join("debian");
    let unpacked = directory.join(package);
    let path = unpacked.join("usr/bin").join(program);
    let _lock = super::lock(&directory)?;
    if !unpacked.exists() {
        println!("    unpacking {package} into {}", paths::display(&unpacked));
        let work = directory.join("unfinished");
        remove_dir(&work)?;
        fs::create_dir(&work)?;
        let archive = download(package, &work)?;
        run::capture(Command::new("dpkg").arg("-x").arg(archive).arg(work.join("files")))?;
        fs::rename(work.join("files"), &unpacked)?;
        remove_dir(&work)?;
    }
    ensure!(paths::is_program(&path), "the package {package} does not contain {program}");
    Ok(path)
}

/// Downloads a package into the empty directory `work`, and returns the path of its archive.
fn download(package: &str, work: &Path) -> Result<PathBuf> {
    let apt_get = |options: &[&str], arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        run::capture(command.current_dir(work).arg("-qq").args(options).args(arguments))
    };
    if apt_get(&[], &["download", package]).is_err() {
        // The system's package lists are missing or stale, and only root can update them, so fetch
        // a private copy.
        fs::create_dir_all(work.join("lists/partial"))?;
        let lists = format!("-oDir::State::Lists={}/lists", work.display());
        let cache = format!("-oDir::Cache={}/lists", work.display());
        // The update also fails if an unrelated source is unreachable, so only the download's
        // result counts.
        _ = apt_get(&[&lists, &cache], &["update"]);
        apt_get(&[&lists, &cache], &["download", package])
            .with_context(|| format!("cannot download the package {package}"))?;
    }
    let mut files = fs::read_dir(work)?.flatten().map(|entry| entry.path());
    files
        .find(|path| path.extension().is_some_and(|extension| extension == "deb"))
        .with_context(|| format!("apt-get has not downloaded {package}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derivative_distribution_maps_to_its_nearest_ancestor() {
        for (release, expected) in [
            ("NAME=\"Debian GNU/Linux\"\nID=debian", Distribution::Debian),
            ("ID=raspbian\nID_LIKE=debian", Distribution::Debian),
            ("ID=ubuntu\nID_LIKE=debian", Distribution::Ubuntu),
            ("ID=linuxmint\nID_LIKE=\"ubuntu debian\"", Distribution::Ubuntu),
            ("ID=\"fedora\"\nVARIANT_ID=debian", Distribution::Other),
        ] {
            assert_eq!(Distribution::from_os_release(release), expected, "{release}");
        }
    }
}
