//! Prepares the tests of the README's commands on fresh Debian systems (`test_readme.py`).

use std::process::Command;

use anyhow::Result;

use crate::run::capture;
use crate::runner::{Load, Test};
use crate::wasm::Build;
use crate::{machines, paths, setup};

/// Debian 12 and 13.
const RELEASES: [&str; 2] = ["bookworm", "trixie"];
const PREFIX: &str = "debian::";
/// The README's prerequisites besides rustup. `gcc` only recommends `libc6-dev`, but cannot link
/// without it.
const PACKAGES: &str = "--include=git,gcc,libc6-dev,sudo,ca-certificates";

pub(crate) fn tests() -> Vec<Test> {
    let test = |release| {
        let arguments = ["--online", "test_readme"];
        machines::test(&format!("{PREFIX}{release}"), &arguments, Load::Exclusive)
    };
    Vec::from(RELEASES.map(test))
}

/// Bootstraps the test's Debian system. The browser and etcdctl, which connect to the demo inside
/// it, run on the host.
pub(crate) fn provision(Test { name, command, .. }: &mut Test) -> Result<()> {
    let release = name.trim_start_matches(PREFIX);
    let options = ["--variant=minbase", "--dpkgopt=force-unsafe-io", PACKAGES];
    let system = machines::bootstrap(release, release, &options, &mirrors(release))?;
    command
        .env("CORACLE_STOCK_SYSTEM", system)
        .env("CORACLE_SYSTEM", machines::root_file_system()?);
    command.env("CORACLE_STOCK_WORK", paths::target().join("stock").join(release));
    setup::browser(Build::Quick)?.set_environment(command);
    setup::test_tools()?.set_environment(command);
    Ok(())
}

/// The apt sources for `release` on this machine's Debian mirrors. Empty means Debian's defaults.
fn mirrors(release: &str) -> Vec<String> {
    let source = |label: &str, suite: &str| {
        let mut targets = Command::new("apt-get");
        targets.args(["indextargets", "--format=$(REPO_URI)", &format!("Label: {label}")]);
        Some(format!("deb {} {suite} main", capture(&mut targets).ok()?.lines().next()?))
    };
    let sources =
        [source("Debian", release), source("Debian-Security", &format!("{release}-security"))];
    sources.into_iter().collect::<Option<_>>().unwrap_or_default()
}
