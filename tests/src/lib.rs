//! Tests that need more than one crate: real processes, other clients, and comparisons with etcd.
//!
//! [`programs`] finds the binaries, [`cluster`] runs clusters of them, [`transcript`] replays
//! recorded `etcdctl` sessions, and [`conformance`] sends the same random requests to etcd and to
//! Coracle and compares the responses. [`chaos`] puts load on a cluster while members are killed
//! and paused, and [`check`] verifies that the recorded history is consistent with etcd's
//! guarantees. [`next_release`] writes the data of a newer protocol, [`subprocess`] manages child
//! processes, and [`visible_state`] compares the visible state of two clusters. [`grpc`] contains
//! the generated clients, [`raw`] makes calls that they cannot make, [`http`] is a simple HTTP
//! client, and [`side_by_side`] uses it to compare etcd and Coracle. [`edge`] runs a store in
//! Durable Objects, [`etcd3gw`] runs the tests of a Python client, and [`released`] contains data
//! that released versions have written. [`standby`] starts a standby of another cluster.
//!
//! Tests start servers with [`member`] and clients with [`commands`], wait with [`wait`], and take
//! their sizes and seeds from [`scale`].

pub mod auth_matrix;
pub mod chaos;
pub mod cli;
pub mod clients;
pub mod codec;
pub mod conformance;
pub mod console;
pub mod edge;
pub mod etcd3gw;
pub mod grpc;
pub mod http;
pub mod next_release;
pub mod raw;
pub mod released;
pub mod scale;
pub mod side_by_side;
pub mod standby;
pub mod tls;
pub mod transcript;
pub mod visible_state;

pub use coracle_harness::{cluster, commands, member, programs, relay, subprocess, wait};
pub use coracle_sim::{check, laboratory};
