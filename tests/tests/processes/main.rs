//! Tests that run Coracle's binary, etcd and clients as separate processes. They share one test
//! binary, so that it is linked only once and the tests wait concurrently.
//!
//! `cargo test` ignores the tests that need etcd or another program. `cargo xtask test processes
//! upgrade` installs these programs and runs the tests, except those in modules named `long`.

mod activity;
mod audit;
mod auth;
mod backup;
mod chains;
mod chaos;
mod cli;
mod clients;
mod conformance;
mod console;
mod console_keys;
mod ctl;
mod ctl_safety;
mod demo;
mod discovery;
mod divergence;
mod durability;
mod errors;
mod findings;
mod force_new_cluster;
mod from_etcd;
mod gateway;
mod healing;
mod http2;
mod http_endpoints;
mod inspect;
mod joining;
mod large_data;
mod limits;
mod lock_and_election;
mod locked_jobs;
mod long;
mod lost_directories;
mod lost_writes;
mod metrics;
mod migration;
mod name_resolution;
mod operations;
mod program;
mod proxy;
mod quota;
mod recorded_snapshot;
mod recovery;
mod references;
mod released;
mod revocation;
mod rolling;
mod root_password;
mod safe_defaults;
mod services;
mod settings;
mod snapshots;
mod standby;
mod standby_operations;
mod startup;
mod stopping;
mod takeover;
mod testing;
mod tls;
mod traces;
mod transcripts;
mod unsupported_peers;
mod web_pages;
mod wire;

/// Runs the asynchronous part of a test, and panics if it fails.
fn block_on(test: impl Future<Output = anyhow::Result<()>>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    if let Err(error) = runtime.expect("a runtime").block_on(test) {
        panic!("{error:#}");
    }
}
