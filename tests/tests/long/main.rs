//! Tests that take minutes. Only `cargo xtask test --long` runs them.

mod rust_clients;
