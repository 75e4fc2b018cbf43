//! Tests Coracle with third-party client libraries. The test programs are in `tests/clients/`.

use std::process::Command;

use anyhow::{Context, Result};
use coracle_tests::clients::{run, start};
use coracle_tests::etcd3gw;
use coracle_tests::programs::from_environment;

#[test]
#[ignore = "needs a client library"]
fn the_python_etcd3_client_works() -> Result<()> {
    let python = from_environment("CORACLE_PYTHON", "a Python that can import etcd3")?;
    let cluster = start()?;
    let address = cluster.client_address(0);
    let (host, port) = address.split_once(':').context("an address has a port")?;
    let mut command = Command::new(python);
    command
        .arg("clients/smoke.py")
        .args([host, port])
        // The package's generated code is too old for the C++ implementation of protobuf.
        .env("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python");
    run(&mut command, &cluster)
}

/// Runs the package's own tests, which use the JSON gateway.
#[test]
#[ignore = "needs a client library"]
fn the_python_etcd3gw_test_suite_passes() -> Result<()> {
    let cluster = start()?;
    let passed = etcd3gw::run_test_suite(&cluster.client_address(0));
    passed.with_context(|| cluster.log_tails())
}

#[test]
#[ignore = "needs a client library"]
fn the_node_etcd3_client_works() -> Result<()> {
    let modules = from_environment("CORACLE_NODE_MODULES", "node_modules that hold etcd3")?;
    let cluster = start()?;
    let mut command = Command::new("node");
    command.arg("clients/smoke.mjs").arg(modules.join("etcd3")).arg(cluster.client_address(0));
    run(&mut command, &cluster)
}
