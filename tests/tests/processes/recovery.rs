//! Tests what operators do in an emergency, under circumstances that make it harder.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::programs;

/// The output of `coracle` with the arguments `words`.
fn coracle(words: &[&str]) -> Result<String> {
    let output = Command::new(programs::coracle()?).args(words).output()?;
    ensure!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn ctl(cluster: &Cluster, member: usize, words: &[&str]) -> Result<String> {
    coracle(&[&["ctl", "--endpoints", &cluster.endpoint(member)], words].concat())
}

#[test]
fn a_member_serves_after_a_defragmentation_has_failed() -> Result<()> {
    let mut cluster = Cluster::start(Kind::Coracle, 1)?;
    // A folder with the copy's name keeps the copy from being created.
    let copy = cluster.data_dir(0).join("member/snap/db-0000000000000002");
    fs::create_dir(&copy)?;
    let error = ctl(&cluster, 0, &["defrag"]).expect_err("there is no copy").to_string();
    ensure!(error.contains("db-0000000000000002") && error.contains("is intact"), "{error}");
    ctl(&cluster, 0, &["put", "a", "1"])?;
    fs::remove_dir(&copy)?;
    ctl(&cluster, 0, &["defrag"])?;
    ensure!(copy.is_file() && !cluster.has_exited(0)?);
    Ok(())
}
