//! Tests of in-process nodes and clusters, which need no tools other than Rust.

mod checker;
mod diagram;
mod elections;
mod fuzz;
mod lab_clients;
mod lab_start;
mod lab_tools;
mod lab_views;
mod laboratory;
mod links;
mod member_recovery;
mod power_loss;
mod queries;
mod replay;
