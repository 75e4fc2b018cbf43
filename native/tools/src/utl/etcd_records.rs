//! The messages in etcd's write-ahead log and in its Raft snapshots.
//!
//! Numeric fields are `required`, so that zeros are encoded too, as etcd does.

use bytes::Bytes;
use prost::Message;

/// A record in etcd's log.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LogRecord {
    #[prost(int64, required, tag = "1")]
    pub(super) kind: i64,
    #[prost(uint32, required, tag = "2")]
    pub(super) crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data: Bytes,
}

impl LogRecord {
    /// The record as it is stored in a file: prefixed with its length, and padded to a multiple of
    /// 8 bytes.
    pub(super) fn encode_frame(&self) -> Vec<u8> {
        let bytes = self.encode_to_vec();
        let padding = bytes.len().next_multiple_of(8) - bytes.len();
        let marked = if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
        let mut framed = (bytes.len() as u64 | marked).to_le_bytes().to_vec();
        framed.extend(&bytes);
        framed.resize(framed.len() + padding, 0);
        framed
    }
}

// The values of `LogRecord::kind`.
pub(super) const RECORD_METADATA: i64 = 1;
pub(super) const RECORD_ENTRY: i64 = 2;
pub(super) const RECORD_STATE: i64 = 3;
pub(super) const RECORD_CHECKSUM: i64 = 4;
pub(super) const RECORD_SNAPSHOT: i64 = 5;

/// The member and cluster that a WAL belongs to.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(uint64, required, tag = "1")]
    pub(super) member_id: u64,
    #[prost(uint64, required, tag = "2")]
    pub(super) cluster_id: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HardState {
    #[prost(uint64, required, tag = "1")]
    pub(super) term: u64,
    #[prost(uint64, required, tag = "2")]
    pub(super) vote: u64,
    #[prost(uint64, required, tag = "3")]
    pub(super) commit: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct LogEntry {
    /// 0 for a request, other values for changes of the membership.
    #[prost(int32, required, tag = "1")]
    pub(super) kind: i32,
    #[prost(uint64, required, tag = "2")]
    pub(super) term: u64,
    #[prost(uint64, required, tag = "3")]
    pub(super) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) data: Bytes,
}

/// A snapshot's position, and Raft's membership at that time. Releases before 3.5 do not record the
/// membership.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LogSnapshot {
    #[prost(uint64, required, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, required, tag = "2")]
    pub(super) term: u64,
    #[prost(message, tag = "3")]
    pub(super) conf_state: Option<ConfState>,
}

/// Raft's membership. etcd's database stores the same structure as JSON.
#[derive(Clone, PartialEq, Message, serde::Deserialize)]
#[serde(default)]
pub(super) struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    pub(super) voters: Vec<u64>,
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    pub(super) learners: Vec<u64>,
}

/// A change of the membership.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ConfChange {
    /// 0 adds a voter or promotes a learner, 1 removes, 2 updates, 3 adds a learner.
    #[prost(int32, required, tag = "2")]
    pub(super) kind: i32,
    #[prost(uint64, required, tag = "3")]
    pub(super) node_id: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) context: Bytes,
}

/// The content of a file `*.snap`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapFile {
    /// The CRC-32C of the encoded snapshot.
    #[prost(uint32, required, tag = "1")]
    pub(super) crc: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) snapshot: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Snapshot {
    /// The store of etcd's API version 2, as JSON.
    #[prost(string, tag = "1")]
    pub(super) data: String,
    #[prost(message, tag = "2")]
    pub(super) metadata: Option<SnapshotMetadata>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotMetadata {
    #[prost(message, tag = "1")]
    pub(super) conf_state: Option<ConfState>,
    #[prost(uint64, required, tag = "2")]
    pub(super) index: u64,
    #[prost(uint64, required, tag = "3")]
    pub(super) term: u64,
}

/// The header of a request in a log entry, which identifies the caller.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RequestHeader {
    #[prost(uint64, required, tag = "1")]
    pub(super) id: u64,
    #[prost(string, tag = "2")]
    pub(super) username: String,
    #[prost(uint64, required, tag = "3")]
    pub(super) auth_revision: u64,
}
