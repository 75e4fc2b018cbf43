//! Tests that take minutes. Only `cargo xtask test --long` runs them.

mod applications;
mod dead_link;
mod largest_requests;
mod lasting_faults;
mod network;
pub(crate) mod rust_clients;
mod slow_watcher;
