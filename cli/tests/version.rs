//! Tests the version output, and makes `cargo test` build the binary for `tests/tests/processes`.

use std::process::Command;

use coracle_core::node::ETCD_VERSION;

#[test]
fn the_binary_reports_etcds_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_coracle")).arg("--version").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with(&format!("etcd Version: {ETCD_VERSION}\n")), "{printed}");
}

#[test]
fn coracle_release_is_printed_after_etcd_version_lines() {
    let lines = |argument| {
        let output = Command::new(env!("CARGO_BIN_EXE_coracle")).arg(argument).output().unwrap();
        Vec::from_iter(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned))
    };
    let release = format!("Coracle version: {}", env!("CARGO_PKG_VERSION"));
    assert_eq!(lines("version")[0], release);
    assert_eq!(lines("--version")[4..], [release]);
}
