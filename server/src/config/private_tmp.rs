//! Rejects data and backups in the private `/tmp` and `/var/tmp` of a service (`PrivateTmp=yes`).
//! systemd deletes these directories whenever the service stops.
//!
//! Other temporary locations are accepted, because tests and experiments use them on purpose.
//! So are members that only descend from a service, such as those of tests on a CI runner.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::process::parent_id;
use std::path::{self, Path, PathBuf};
use std::{env, process};

use anyhow::{Result, ensure};
use coracle_backup::destination::Address;

use super::Config;
use super::SUPERVISION_VARIABLE;

/// The member's directories that systemd deletes when the service stops, each as `--flag=path`.
fn find(config: &Config) -> Vec<String> {
    let Ok(mounts) = fs::read("/proc/self/mountinfo") else { return Vec::new() };
    let mounts = String::from_utf8_lossy(&mounts);
    let backup = match &config.backup_to {
        Some(Address::Directory(dir)) => Some(dir),
        _ => None,
    };
    let directories: [(&str, Option<&PathBuf>); 3] = [
        ("--data-dir", Some(&config.data_dir)),
        ("--wal-dir", config.wal_dir.as_ref()),
        ("--backup-to", backup),
    ];
    let describe = |(flag, dir): (&str, Option<&PathBuf>)| {
        let dir = dir?;
        is_private_tmp_mount(&mounts, &mount_id(dir)?).then(|| format!("{flag}={}", dir.display()))
    };
    directories.into_iter().filter_map(describe).collect()
}

/// Fails if systemd would delete one of the member's directories. Such a directory is empty at
/// every start, so this strands no data.
pub fn check(config: &Config) -> Result<()> {
    let flags = if is_service() { find(config) } else { Vec::new() };
    ensure!(
        flags.is_empty(),
        "systemd deletes {} whenever the service stops (PrivateTmp=); choose a directory outside \
         /tmp and /var/tmp",
        flags.join(" and ")
    );
    Ok(())
}

/// Whether systemd has started this process, directly or through a wrapper script.
fn is_service() -> bool {
    let main = env::var("SYSTEMD_EXEC_PID").ok().and_then(|id| id.parse().ok());
    let is_started = main.is_some_and(|id: u32| id == process::id() || id == parent_id());
    // systemd sets that variable only since version 248.
    (is_started || parent_id() == 1) && env::var_os(SUPERVISION_VARIABLE).is_none()
}

/// The ID of the mount that contains the directory, or will once it is created. Comparing paths
/// would miss symlinks, and would match a disk that is mounted there but hidden by the private
/// directory.
fn mount_id(dir: &Path) -> Option<String> {
    let dir = path::absolute(dir).ok()?;
    let existing = dir.ancestors().filter(|it| it.is_dir()).find_map(|it| File::open(it).ok())?;
    let fdinfo = fs::read_to_string(format!("/proc/self/fdinfo/{}", existing.as_raw_fd())).ok()?;
    fdinfo.lines().find_map(|line| Some(line.strip_prefix("mnt_id:")?.trim().to_owned()))
}

/// Whether the mount `id` is a systemd private directory. A line of `mounts` starts with the
/// mount's ID, and its fourth field is the mounted directory.
fn is_private_tmp_mount(mounts: &str, id: &str) -> bool {
    let line = mounts.lines().find(|line| line.split(' ').next() == Some(id));
    let source = line.and_then(|line| line.split(' ').nth(3)).unwrap_or_default();
    source.split('/').any(|name| name.starts_with("systemd-private-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_systemd_private_tmp_mounts_are_detected() {
        let mounts = "\
            2 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            21 2 0:30 / /tmp rw - tmpfs tmpfs rw\n\
            212 2 8:1 /var/tmp/systemd-private-0f-a.service-b/tmp /var/tmp rw - ext4 /dev/sda1 rw\n\
            213 212 8:1 /srv/kept /var/tmp/kept rw - ext4 /dev/sda1 rw\n";
        for (id, expected) in [("2", false), ("21", false), ("212", true), ("213", false)] {
            assert_eq!(is_private_tmp_mount(mounts, id), expected, "{id}");
        }
    }
}
