//! Runs the cases of `from_etcd.sh` for the Debian package's `coracle-from-etcd`.

use std::process::Command;

use anyhow::Result;
use coracle_tests::commands;

#[test]
#[ignore = "needs unshare"]
fn the_package_migrates_etcds_data_directory_or_changes_nothing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cases = Command::new("unshare");
    cases.args(["-rm", "bash", "tests/processes/from_etcd.sh"]);
    cases.arg("../deploy/debian/coracle-from-etcd").arg(dir.path());
    commands::run(&mut cases).map(drop)
}
