//! Starts processes of etcd and Coracle, and relays between them, for the tests and the benchmark.
//!
//! This crate does not use the store, so the benchmark builds without it and without the simulator.

pub mod cluster;
pub mod commands;
pub mod member;
pub mod programs;
pub mod relay;
pub mod running;
pub mod wait;
