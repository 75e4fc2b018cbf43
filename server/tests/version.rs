//! Runs the binary. Because this test exists, `cargo test --workspace` builds the binary, which the
//! tests in `tests/tests/processes` start.

use std::process::Command;

use coracle_core::node::ETCD_VERSION;

#[test]
fn the_binary_reports_etcds_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_coracle")).arg("--version").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with(&format!("etcd Version: {ETCD_VERSION}\n")), "{printed}");
}
