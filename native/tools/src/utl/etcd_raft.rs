//! Encodes a member's Raft state as etcd stores it: a snapshot at the last applied entry, and a log
//! with the entries after it.

use bytes::Bytes;
use coracle_core::api::coraclepb::auth_command::Request as AuthRequest;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{AuthCommand, Command};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;
use coracle_core::raft::storage::stopped::{RaftState, UncommittedEntry};
use prost::Message;
use prost::encoding::message::encode;
use serde_json::{Value, json};

use super::Failure;
use super::etcd_records::{
    ConfState, HardState, LogEntry, LogRecord, LogSnapshot, Metadata, RECORD_CHECKSUM,
    RECORD_ENTRY, RECORD_METADATA, RECORD_SNAPSHOT, RECORD_STATE, RequestHeader, SnapFile,
    Snapshot, SnapshotMetadata,
};

/// The name of the first file of etcd's WAL.
pub(super) const FIRST_WAL_FILE_NAME: &str = "0000000000000000-0000000000000000.wal";
pub(super) const UNFINISHED_CHANGE_ERROR: &str = "the member stopped during a membership, user or \
    role change. Run it with its cluster until it has caught up, and stop it again. If a majority \
    is already converted, start etcd there, and replace this member";

pub(super) struct EtcdRaftEncoder<'a> {
    pub(super) identity: MemberIdentity,
    pub(super) state: &'a RaftState,
}

impl EtcdRaftEncoder<'_> {
    /// The content of the log. Fails if an entry has no equivalent in etcd.
    pub(super) fn encode_wal(&self) -> Result<Vec<u8>, Failure> {
        let (mut file, mut crc) = (Vec::new(), 0);
        // Each record has the checksum of its data and of all data before it.
        let mut push = |kind, data: Vec<u8>| {
            crc = crc32c::crc32c_append(crc, &data);
            file.extend(LogRecord { kind, crc, data: data.into() }.encode_frame());
        };
        let MemberIdentity { member_id, cluster_id } = self.identity;
        let SnapshotMetadata { conf_state, index, term } = self.metadata();
        push(RECORD_CHECKSUM, Vec::new());
        push(RECORD_METADATA, Metadata { member_id, cluster_id }.encode_to_vec());
        push(RECORD_SNAPSHOT, LogSnapshot::default().encode_to_vec());
        push(RECORD_SNAPSHOT, LogSnapshot { index, term, conf_state }.encode_to_vec());
        for (index, (term, content)) in (index + 1..).zip(&self.state.uncommitted) {
            let data = match content {
                UncommittedEntry::Blank => Some(Bytes::new()),
                UncommittedEntry::Command(command) => encode_request(command),
                UncommittedEntry::Membership => None,
            };
            let data = data.ok_or_else(|| Failure::error(UNFINISHED_CHANGE_ERROR))?;
            push(RECORD_ENTRY, LogEntry { kind: 0, term: *term, index, data }.encode_to_vec());
        }
        let (term, vote) = (self.state.term.max(term), self.state.vote);
        push(RECORD_STATE, HardState { term, vote, commit: index }.encode_to_vec());
        Ok(file)
    }

    /// The name and the content of the snapshot's file.
    pub(super) fn encode_snapshot(&self) -> (String, Vec<u8>) {
        let metadata = self.metadata();
        let name = format!("{:016x}-{:016x}.snap", metadata.term, metadata.index);
        let snapshot = Snapshot { data: self.v2_store().to_string(), metadata: Some(metadata) };
        let snapshot = Bytes::from(snapshot.encode_to_vec());
        (name, SnapFile { crc: crc32c::crc32c(&snapshot), snapshot }.encode_to_vec())
    }

    fn metadata(&self) -> SnapshotMetadata {
        let ids = |learners: bool| {
            let chosen = self.state.members.iter().filter(|member| member.is_learner == learners);
            chosen.map(|member| member.id).collect()
        };
        SnapshotMetadata {
            conf_state: Some(ConfState { voters: ids(false), learners: ids(true) }),
            index: self.state.applied_index,
            // A restored state has term 0, which etcd does not accept.
            term: self.state.applied_term.max(1),
        }
    }

    /// The v2 store as JSON, from which etcd up to release 3.5 reads its membership.
    fn v2_store(&self) -> Value {
        // `/1` is the v2 directory for client keys.
        let mut root =
            json!({ "Path": "/", "Children": { "1": { "Path": "/1", "Children": {} } } });
        let mut set = |key: String, value: String| {
            let (mut node, mut path) = (&mut root, String::new());
            for name in key.split('/') {
                path = format!("{path}/{name}");
                node = &mut node["Children"][name];
                node["Path"] = path.as_str().into();
            }
            node["Value"] = value.into();
        };
        for Member { id, name, peer_ur_ls, client_ur_ls, is_learner } in &self.state.members {
            let raft = json!({ "peerURLs": peer_ur_ls, "isLearner": is_learner });
            set(format!("0/members/{id:x}/raftAttributes"), raft.to_string());
            let attributes = json!({ "name": name, "clientURLs": client_ur_ls });
            set(format!("0/members/{id:x}/attributes"), attributes.to_string());
        }
        for id in &self.state.removed {
            set(format!("0/removed_members/{id:x}"), String::new());
        }
        json!({ "Root": root })
    }
}

/// The command as etcd's `InternalRaftRequest`; `None` if it has no translation, as for changes
/// of members, users or roles.
fn encode_request(command: &Command) -> Option<Bytes> {
    let mut data = Vec::new();
    match command.request.as_ref()? {
        Request::Put(request) => encode(4, request, &mut data),
        Request::DeleteRange(request) => encode(5, request, &mut data),
        Request::Txn(request) => encode(6, request, &mut data),
        Request::Compaction(request) => encode(7, request, &mut data),
        Request::LeaseGrant(request) => encode(8, request, &mut data),
        Request::LeaseRevoke(request) => encode(9, request, &mut data),
        Request::Alarm(request) => encode(10, request, &mut data),
        Request::LeaseCheckpoint(request) => encode(11, request, &mut data),
        // etcd recomputes this state at startup or has no use for it, and a restart invalidates all
        // logins.
        Request::MemberPublish(_)
        | Request::ProtocolSet(_)
        | Request::ClusterVersionSet(_)
        | Request::DowngradeInfoSet(_)
        | Request::Auth(AuthCommand {
            request:
                Some(
                    AuthRequest::Authenticate(_)
                    | AuthRequest::TokenRevoke(_)
                    | AuthRequest::PeerKeyUpdate(_),
                ),
        }) => {
            return Some(Bytes::new());
        }
        _ => return None,
    }
    // Coracle has already authorised the caller, so bypass etcd's checks with root and the highest
    // auth revision. etcd rejects requests with a stale auth revision, even those of root.
    let (username, auth_revision) = ("root".to_owned(), u64::MAX);
    encode(100, &RequestHeader { id: command.id, username, auth_revision }, &mut data);
    Some(data.into())
}
