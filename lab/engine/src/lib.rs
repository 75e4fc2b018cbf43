//! The laboratory's engine: real nodes in virtual time.
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks.
//!
//! | modules | job |
//! |---|---|
//! | [`conductor`] | the entry point: serves the web UI's requests, and gives its host tasks |
//! | [`replay`] | repeats a saved run, also one of another release |
//! | [`simulation`] | one run in virtual time: its rounds, and the user's actions |
//! | `tools` | the terminal's operator tools, such as `ps` and `restart` |
//! | [`membership`] | the membership changes in progress |
//! | [`cluster`] | starts and kills the nodes' processes, and follows their state |
//! | `clients`, [`recording`] | the terminal and the simulated clients; the script and the trace |
//! | [`network`], `observer`, `pace` | links and packets; data for pictures; the speed of time |
//! | `client`, `safety` | a client's process; checks Raft's and etcd's guarantees |
//! | [`shell`], [`availability`] | parses command lines; whether the cluster can commit a write |
//! | `write_risk` | why a write may fail although its nodes are connected |
//! | [`node`], [`experiment`] | a node's process, as a function of its inputs; a saved run |
//! | [`describe`], [`linearizability`], `seeds` | labels; checks clients' operations; randomness |
//! | [`protocol`] | the messages and queries between the web UI, the conductor and the nodes |

#![forbid(unsafe_code)]

pub mod availability;
pub mod cluster;
pub mod conductor;
pub mod describe;
pub mod experiment;
pub mod linearizability;
pub mod membership;
pub mod network;
pub mod node;
pub mod protocol;
pub mod recording;
pub mod replay;
pub mod shell;
pub mod simulation;

mod client;
mod clients;
mod observer;
mod pace;
mod safety;
mod seeds;
mod tools;
mod write_risk;

pub use client::parse_replicas;
pub use shell::{ShellCommand, split_commands, split_words};
