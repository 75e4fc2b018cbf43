//! Tests with the crate `etcd-client`. They compile projects outside the workspace.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::clients::{run, start};
use coracle_tests::programs::{coracle, from_environment, scratch_dir};

/// Builds the command `cargo VERB` for a project that uses `etcd-client`. The projects share one
/// target directory.
pub(crate) fn cargo(verb: &str, project: &Path) -> Result<Command> {
    let protoc = from_environment("CORACLE_PROTOC", "the protobuf compiler protoc")?;
    let mut command = Command::new(env!("CARGO"));
    command
        .args([verb, "--quiet", "--manifest-path"])
        .arg(project.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(scratch_dir()?.join("client-smoke"))
        .env_remove("CARGO_BUILD_BUILD_DIR")
        .env("PROTOC", protoc);
    Ok(command)
}

#[test]
#[ignore = "needs --long and protoc"]
fn etcd_client_crate_works_with_coracle() -> Result<()> {
    let cluster = start()?;
    let mut command = cargo("run", Path::new("clients/rust"))?;
    command.arg("--").arg(cluster.endpoint(0));
    run(&mut command, &cluster)
}

/// Runs the tests of the `concurrency` crate (`clients/rust/concurrency/tests/recipes.rs`), in
/// which etcdctl and `coracle ctl` compete for the same locks and elections.
#[test]
#[ignore = "needs --long and protoc"]
fn concurrency_crate_passes_its_recipe_tests() -> Result<()> {
    let etcdctl = from_environment("ETCDCTL35_BIN", "a real etcdctl")?;
    let cluster = start()?;
    let mut command = cargo("test", Path::new("../clients/rust/concurrency"))?;
    command.env("ENDPOINT", cluster.endpoint(0)).env("GO_ETCDCTL", etcdctl);
    command.env("CORACLE_BIN", coracle()?);
    let output = command.output().context("cannot start cargo")?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success() && stdout.contains("test result: ok. 12 passed"),
        "{}\n{stdout}\n{}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr),
        cluster.log_tails()
    );
    Ok(())
}
