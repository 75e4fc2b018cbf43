//! Runs the test suite that ships with the Python client `etcd3gw` against a JSON gateway.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::programs::from_environment;

/// Runs the tests against the server at `address`.
///
/// # Errors
/// If a test fails, or the package is not installed.
pub fn run_test_suite(address: &str) -> Result<()> {
    let python = from_environment("CORACLE_PYTHON", "a Python that can import etcd3gw")?;
    let (_, port) = address.split_once(':').context("an address has a port")?;
    let output = Command::new(python)
        .args(["-m", "unittest", "etcd3gw.tests.test_etcd3gw"])
        .env("TOOZ_TEST_ETCD_PORT", port)
        .env("TOOZ_TEST_HTTP_URL", format!("http://{address}"))
        .output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    // Without a server, the tests are skipped and end with "OK (skipped=…)".
    let passed = output.status.success() && stderr.trim_end().ends_with("\nOK");
    ensure!(passed, "{}\n{stderr}", output.status);
    Ok(())
}
