//! Coracle's store: etcd's API on top of Raft and MVCC, with no platform-specific code.
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks. `ARCHITECTURE.md` follows a put through them.
//!
//! | modules | job |
//! |---|---|
//! | [`node`] | a running member: etcd's services and the background tasks |
//! | [`snapshot`] | exports and imports the state as an etcd database file |
//! | [`raft`] | replicates the log, and passes committed entries to `apply` |
//! | [`apply`] | executes a command on the replicated state |
//! | [`standby`] | the record and the decisions of a cluster that follows another |
//! | [`watch`], [`timeline`], [`lineage`], [`recovery`] | events; times; state hashes; recoveries |
//! | [`mvcc`], [`lease`], [`auth`], [`cluster`], [`quota`] | the parts of the replicated state |
//! | [`backend`], [`wal`] | the database; the write-ahead log |
//! | `quarantine`, `record_file` | keeps corrupt files; small checksummed files |
//! | [`platform`] | what a host provides: disk, transport, clock and runtime |
//! | [`audit`], [`trace`] | what a member reports to its host |
//! | [`api`] | requests, commands and replies, and their validation |
//! | [`error`], [`limits`], [`protocol`], [`key_range`] | definitions that all layers share |
//! | [`logging`], `log`, [`metrics`], `notify`, `checksum` | utilities; `log` is the macro |
//! | [`sync`], [`humanize`], [`hidden`], [`rpcs`] | re-exported from `coracle-api` |
//!
//! # Lock order
//!
//! A thread that holds a lock may only take locks of a later level. It never takes a lock
//! twice, even for reading: a writer that arrives in between would block the second read.
//!
//! 1. `Backend::write_lock`, the Raft log's `Shared::writer`, `LongResponse::unsent`,
//!    `DivergenceDetector::state`, `IncomingSnapshot::0`, `StateTransfers::0`,
//!    `Context::log_end_reported`, `FastFailover::leader_exited`
//! 2. `Backend::batch`, `Backend::file_number_lock`, the Raft log's `Shared::state`
//! 3. `Store::writer`
//! 4. `Store::compaction`, and then one of `Store::hash_passes`
//! 5. `Store::index`
//! 6. `AuthStore::state`, `Members::table`, `Alarms::raised`, `Timeline::state`,
//!    `Lineage::state`, `Recoveries::state`, `ValueFile::space`
//! 7. Leaves: all other locks outside [`platform`], such as `Backend::state`, `Lessor::state`,
//!    `Hub::state` and `Context::state`. A borrow of one of openraft's watch channels is a read
//!    lock, and a leaf too.
//!
//! Entries are applied under `Backend::batch`, so applying must not flush, or call anything else
//! that takes `Backend::write_lock`, such as `Backend::view`.
//!
//! The host's disk, clocks, random number generator and logger, `Worker::submit`, trace listeners
//! and wakers may be called under any lock. They may have locks of their own, but must not call
//! back into the node; a waker only schedules its task.
//!
//! `on_fatal`, `on_corruption` and `StorageFailurePolicy::or_stop` may take `Members::table`, so
//! their callers must hold no lock of level 6 or 7. The following functions run a closure under a
//! lock, and the order applies to that closure: `Store::replace`, `Store::visit_indexed` and
//! `Store::write_checkpoint` (level 5), `Store::compact_step_if` (4), `WriteTxn::delete_range` (3),
//! `Lessor::visit_keys`, `Lessor::all_keys_match` and `Peer::with_contact` (7). The order also
//! applies to destructors: those of `WatchStream` and `Reservation`, for example, take leaf locks.
//!
//! No lock guard is held across an `.await`, or while waiting for a worker's job. Note that a guard
//! created in the head of a `match`, `if let` or `for` is also held in its body.

#![forbid(unsafe_code)]

pub mod api;
pub mod apply;
pub mod audit;
pub mod auth;
pub mod backend;
mod checksum;
pub mod cluster;
pub mod error;
pub mod key_range;
pub mod lease;
pub mod limits;
pub mod lineage;
pub mod logging;
pub mod metrics;
pub mod mvcc;
pub mod node;
mod notify;
pub mod platform;
pub mod protocol;
mod quarantine;
pub mod quota;
pub mod raft;
mod record_file;
pub mod recovery;
pub mod snapshot;
pub mod standby;
pub mod timeline;
pub mod trace;
pub mod wal;
pub mod watch;

use logging::log;

pub use coracle_api::{hidden, humanize, rpcs, sync};
