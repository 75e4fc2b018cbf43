//! Prepares `tests/machines`: the Debian package under real systemd, and power cuts under QEMU.
//!
//! systemd-nspawn and QEMU come from small Debian systems in `.cache`, so the tests add no service
//! to this machine.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::run::{capture, run};
use crate::runner::{Load, Test};
use crate::setup::Prerequisite;
use crate::{paths, setup};

/// The tests under systemd, and their names for `unittest`.
const SYSTEMD_TESTS: [(&str, &str); 13] = [
    ("machines::manual", "test_manual"),
    ("machines::service", "test_service"),
    ("machines::move_from_debians_etcd", "test_move.DebianTest"),
    ("machines::long::move_from_a_hand_installed_etcd", "test_move.ByHandTest"),
    ("machines::long::switch", "test_switch.SwitchTest"),
    ("machines::long::surroundings_of_the_switch", "test_switch.SurroundingsTest"),
    ("machines::long::way_back", "test_switch.WayBackTest"),
    ("machines::long::reboots", "test_reboots"),
    ("machines::long::recovery", "test_recovery"),
    ("machines::long::standby", "test_standby"),
    ("machines::long::units", "test_units"),
    ("machines::long::certificates_and_addresses", "test_maintenance"),
    (UPGRADE_TEST, "test_upgrade"),
];
/// The test that needs the binary of the previous release.
pub(crate) const UPGRADE_TEST: &str = "machines::long::upgrade";

const DEBIAN: &str = "trixie";
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

pub(crate) const PREREQUISITES: [Prerequisite; 4] = [
    Prerequisite::program("ip", "iproute2"),
    Prerequisite::program("python3", "python3"),
    Prerequisite::program("mmdebstrap", "mmdebstrap"),
    Prerequisite::File { path: KEYRING, package: "debian-archive-keyring" },
];

/// Why this machine cannot run containers, if it cannot.
pub(crate) fn skip_reason() -> Option<String> {
    match script().arg("--probe").output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => {
            let output_text = String::from_utf8_lossy(&output.stderr);
            Some(output_text.lines().next().unwrap_or("no reason is given").to_owned())
        }
        Err(error) => Some(error.to_string()),
    }
}

pub(crate) fn tests() -> Vec<Test> {
    Vec::from(SYSTEMD_TESTS.map(|(name, selection)| test(name, &[selection], Load::IoBound)))
}

pub(crate) fn power_loss_tests() -> Vec<Test> {
    vec![test("power-cuts::ext4", &["test_power_cuts"], Load::Exclusive)]
}

/// A test that passes `arguments` to `tests/machines/run`.
pub(crate) fn test(name: &str, arguments: &[&str], load: Load) -> Test {
    let mut command = script();
    command.args(arguments);
    Test::plain(name.to_owned(), command, load)
}

fn script() -> Command {
    Command::new(paths::root().join("tests/machines/run"))
}

/// The root file system of a test machine, including systemd-nspawn. `/debs` has etcd's packages.
pub(crate) fn root_file_system() -> Result<PathBuf> {
    let download = "--customize-hook=mkdir \"$1/debs\" && \
                    chroot \"$1\" sh -c 'cd /debs && apt-get download etcd-server etcd-client'";
    let packages = "--include=systemd-sysv,systemd-container,openssh-server,openssl,curl,adduser";
    let options = ["--variant=apt", "--dpkgopt=force-unsafe-io", packages, download];
    bootstrap("machines", DEBIAN, &options, &[])
}

/// The unpacked packages of QEMU, and of its guest's kernel and shell.
pub(crate) fn emulator() -> Result<PathBuf> {
    let packages = "--include=qemu-system-x86,linux-image-cloud-amd64,busybox-static";
    setup::require_programs(&[("mke2fs", "e2fsprogs")])?;
    bootstrap("emulator", DEBIAN, &["--variant=extract", packages], &[])
}

/// Bootstraps a Debian system in `.cache/NAME`, unless a complete one with these options exists.
pub(crate) fn bootstrap(
    name: &str,
    release: &str,
    options: &[&str],
    sources: &[String],
) -> Result<PathBuf> {
    setup::require(&PREREQUISITES)?;
    let directory = paths::cache().join(name);
    let root = directory.join("root");
    let recipe = format!("{release} {options:?}{}", sources.concat());
    if fs::read_to_string(directory.join("recipe")).is_ok_and(|recorded| recorded == recipe) {
        return Ok(root);
    }
    // Use `--one-file-system`, because an interrupted run may have left /proc or /dev mounted in
    // the directory.
    capture(Command::new("rm").args(["-rf", "--one-file-system"]).arg(&directory))?;
    fs::create_dir_all(&directory)?;
    let mut make = Command::new("mmdebstrap");
    make.arg(format!("--keyring={KEYRING}")).args(options);
    run(make.arg(release).arg(&root).args(sources))?;
    fs::write(directory.join("recipe"), recipe)?;
    Ok(root)
}
