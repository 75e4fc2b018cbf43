//! Tests that start Coracle's binary, etcd and clients as processes. They share one test binary, so
//! that it is linked once and their waiting overlaps.
//!
//! `cargo test` reports those that need etcd or another program as ignored; `cargo xtask test
//! processes upgrade` installs the programs and runs them, except those in modules named `long`.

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
mod demo;
mod differences;
mod discovery;
mod durability;
mod errors;
mod findings;
mod forced_again;
mod from_etcd;
mod gateway;
mod healing;
mod http2;
mod inspect;
mod joining;
mod large_data;
mod limits;
mod lock_and_election;
mod locked_jobs;
mod long;
mod lost_folders;
mod metrics;
mod moving;
mod names;
mod operations;
mod pages;
mod program;
mod proxy;
mod quota;
mod recorded_snapshot;
mod recovery;
mod references;
mod released;
mod rolling;
mod services;
mod snapshots;
mod startup;
mod stopping;
mod takeover;
mod testing;
mod tls;
mod traces;
mod transcripts;
mod wire;
