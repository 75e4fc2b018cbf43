//! The messages, errors, text formats and locks that the store, its hosts and its clients share.
//!
//! Beside it, `ctl` has the commands of `coracle ctl`, and `bolt` has etcd's database file.
//!
//! This crate uses no other crate of Coracle, so clients and the network code compile without Raft.
//!
//! `cargo xtask codegen` generates the modules whose names end in `pb` from the `proto` directory.
//! Field numbers, names and types are etcd's (`api/etcdserverpb/rpc.proto` of etcd 3.7).

#![forbid(unsafe_code)]

pub mod backup;
pub mod console;
pub mod error;
pub mod go;
pub mod hidden;
pub mod humanize;
pub mod messages;
pub mod moment;
pub mod raft;
pub mod release;
pub mod rpcs;
pub mod standby;
pub mod sync;
pub mod text;
pub mod undo;

#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod mvccpb {
    include!("generated/mvccpb.rs");
}
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod authpb {
    include!("generated/authpb.rs");
}
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
}
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}
