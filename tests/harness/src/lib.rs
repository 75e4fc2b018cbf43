//! Starts processes of etcd and Coracle, and relays between them, for the tests and the benchmark.
//!
//! This crate does not depend on the core library, so the benchmark builds without it and without
//! the simulator.

pub mod cluster;
pub mod commands;
pub mod member;
pub mod programs;
pub mod relay;
pub mod subprocess;
pub mod wait;
