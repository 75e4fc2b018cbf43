//! Negotiates the protocol version among members that run different releases of Coracle.
//!
//! A protocol covers everything that members write into the log and the state, and send to each
//! other. A cluster uses the newest protocol that all of its members support:
//!
//! 1. Each member reports the newest protocol that it supports ([`NEWEST`]) when it responds to
//!    requests for the member table, and when it connects to a peer.
//! 2. When every member in the table has reported a newer protocol than the cluster uses, the
//!    leader proposes the command `ProtocolSet`. Members that are down or were never started have
//!    not reported one.
//! 3. A member may propose commands that need protocol N after it has applied `ProtocolSet` N
//!    ([`Protocol::is_at_least`](crate::cluster::Protocol::is_at_least)). In the log, all such
//!    commands therefore follow that entry.
//!
//! After this entry, members cannot be downgraded to the previous release. If a member is
//! downgraded while the protocol changes, it stops at `ProtocolSet`, whose kind or number it does
//! not know, before it can misread later entries. It also cannot open a state that was written
//! after the entry, because the protocol determines the format of the backend's file. Its peers
//! reject its connection, so that it receives no Raft snapshot.

/// The newest protocol that this release supports. CONTRIBUTING.md says when it must increase.
pub const NEWEST: u32 = 2;
/// The protocol that has the command `RevisionRaise`. A [recovery](crate::recovery) sets it without
/// negotiation, which would wait for every member.
pub const RECOVERY: u32 = 2;
/// The protocol that has the commands `TokenRevoke`, `PeerKeyUpdate` and `RootPasswordRotate`.
pub const ACCESS_CONTROL: u32 = 2;
/// The protocol that has the command `Standby`.
pub const STANDBY: u32 = 2;
/// The protocol of a cluster whose state has no protocol number.
pub const OLDEST: u32 = 1;
/// The version of this Coracle release, which members report to each other.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
