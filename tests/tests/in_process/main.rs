//! Tests of nodes and clusters that run within the test's process. They need only Rust.

mod checker;
mod diagram;
mod elections;
mod fuzz;
mod lab_clients;
mod lab_tools;
mod lab_views;
mod laboratory;
mod links;
mod member_recovery;
mod power_loss;
mod queries;
