//! Runs the laboratory in a browser: each node in a Web Worker, and the conductor in another one.
//!
//! | module | holds |
//! |---|---|
//! | `conductor` | the conductor's worker, which runs [`coracle_lab::conductor::Conductor`] |
//! | `processes` | creates, calls and terminates the nodes' workers |
//! | `connection` | the connection to a node's worker |
//! | `storage` | where the disks are stored, and which tab may use them |
//! | `node` | a node's worker, which runs [`coracle_lab::node::NodeProcess`] |
//! | `jobs` | a worker that runs background jobs for the web UI |
//! | `opfs` | a disk in the browser's file system |
//! | `wire` | the messages between the conductor's worker and a node's |
//! | `scope` | wrappers for the JavaScript APIs that all workers use |
//!
//! The page compiles the program once and sends it to the conductor's worker, which sends it to the
//! nodes' workers. The engine itself does not use the browser's API.

#![cfg(any(target_arch = "wasm32", clippy))]
#![forbid(unsafe_code)]

mod conductor;
mod connection;
mod jobs;
mod node;
mod opfs;
mod processes;
mod scope;
mod storage;
mod wire;

use coracle_lab::protocol::StorageKind;

/// The names of the conductor's worker, with disks in the browser's file system (OPFS) and in
/// memory respectively.
pub const CONDUCTOR: &str = "conductor";
pub const CONDUCTOR_IN_MEMORY: &str = "conductor-in-memory";
/// The name of the conductor's worker when the site opens with a lesson, which starts its own
/// cluster.
pub const CONDUCTOR_FOR_LESSON: &str = "conductor-for-lesson";
/// The name of a worker that runs the web UI's background jobs (`www/boot.js`).
const JOBS: &str = "jobs";

/// The entry point of every worker. `work` runs one of the web UI's background jobs.
pub fn main(work: fn(&str) -> String) {
    match scope::worker().name().as_str() {
        CONDUCTOR => conductor::main(StorageKind::Browser, false),
        CONDUCTOR_IN_MEMORY => conductor::main(StorageKind::Memory, false),
        CONDUCTOR_FOR_LESSON => conductor::main(StorageKind::Memory, true),
        JOBS => jobs::main(work),
        _ => node::main(),
    }
}
