//! Runs members as child processes, injects faults into them and their clients, and records what
//! the clients do. `faults/checks` judges that record.
//!
//! The modules form layers. Each imports only from the rows below its own.
//!
//! | modules | job |
//! |---|---|
//! | [`demo`], [`testing`] | `coracle demo`; `coracle test` and `coracle fault` |
//! | `local_cluster` | member processes, the relays in front of them, and the faults |
//! | `children` | child processes whose stops and exits can be awaited |

pub mod demo;
pub mod testing;

mod children;
mod local_cluster;
