//! The operations that are sent to both servers, and their responses.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::Event;

use super::auth::AuthCall;
use crate::cli::{Line, Program};

/// One step of a sequence. Leases are identified by aliases that are valid for both servers (see
/// [`super::leases`]). Watch streams are identified by index, and [`Operation::Settle`] waits for
/// their events.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    LeaseGrant(LeaseGrantRequest),
    LeaseRevoke(LeaseRevokeRequest),
    LeaseKeepAlive(LeaseKeepAliveRequest),
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    LeaseLeases,
    HashKv(HashKvRequest),
    Status,
    Defragment,
    MemberList(MemberListRequest),
    /// The URL [`OWN_PEER_URL`] is replaced by the server's own peer URL.
    MemberAdd(MemberAddRequest),
    MemberRemove(MemberRemoveRequest),
    MemberUpdate(MemberUpdateRequest),
    MemberPromote(MemberPromoteRequest),
    MoveLeader(MoveLeaderRequest),
    /// An alarm request for the member that receives it.
    Alarm {
        action: alarm_request::AlarmAction,
        alarm: AlarmType,
    },
    WatchCreate {
        stream: usize,
        request: WatchCreateRequest,
    },
    WatchCancel {
        stream: usize,
        watch_id: i64,
    },
    WatchProgress {
        stream: usize,
    },
    /// Closes the stream with all its watchers and opens a new one.
    WatchReset {
        stream: usize,
    },
    /// Polls the key until it no longer exists, and returns the last response. Used to wait for a
    /// lease to expire.
    AwaitAbsence(Bytes),
    /// Waits until every watcher has received all its events, and compares them.
    Settle,
    /// Watches past revisions through the JSON gateway; valid only after `Operation::Settle`.
    JsonWatch(WatchCreateRequest),
    /// A command line that performs the operation `equivalent`. The first program runs it against
    /// the reference, the second against Coracle.
    Line {
        line: Line,
        programs: [Program; 2],
        equivalent: Box<Operation>,
    },
    /// A request that is sent as the user `caller` while authentication is enabled.
    Auth {
        caller: String,
        call: AuthCall,
    },
}

/// A placeholder for the peer URL of the server that receives the request.
pub const OWN_PEER_URL: &str = "own-peer-url";

/// A response in comparable form.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Range(RangeResponse),
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    Compact(CompactionResponse),
    LeaseGrant(LeaseGrantResponse),
    LeaseRevoke(LeaseRevokeResponse),
    LeaseKeepAlive(LeaseKeepAliveResponse),
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    LeaseLeases(LeaseLeasesResponse),
    HashKv(HashKvResponse),
    Status(StatusResponse),
    Defragment(DefragmentResponse),
    MemberList(MemberListResponse),
    MemberAdd(MemberAddResponse),
    MemberRemove(MemberRemoveResponse),
    MemberUpdate(MemberUpdateResponse),
    MemberPromote(MemberPromoteResponse),
    MoveLeader(MoveLeaderResponse),
    Alarm(AlarmResponse),
    /// The `created` response of a watch, or the `canceled` response after a cancellation.
    Watch(WatchResponse),
    /// The revision in a progress response.
    Progress(i64),
    /// The operation has no response.
    Done,
    /// The events that each watcher received since the previous `Operation::Settle`, with its
    /// stream and watch id.
    Settled(Vec<ReceivedEvents>),
    /// The masked output of a command; the last line is the exit code.
    CommandOutput(Vec<String>),
    /// The normalised response to [`Operation::Auth`] as JSON, or to [`Operation::JsonWatch`] in
    /// debug format.
    Text(String),
    Error {
        code: i32,
        message: String,
    },
}

/// The events that one watcher received, concatenated across responses, and its cancellation, if
/// any.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedEvents {
    pub stream: usize,
    pub watch_id: i64,
    pub events: Vec<Event>,
    pub canceled: Option<WatchResponse>,
}

impl Outcome {
    /// The response's header, if it has one.
    pub fn header_mut(&mut self) -> Option<&mut ResponseHeader> {
        match self {
            Outcome::Range(reply) => reply.header.as_mut(),
            Outcome::Put(reply) => reply.header.as_mut(),
            Outcome::DeleteRange(reply) => reply.header.as_mut(),
            Outcome::Txn(reply) => reply.header.as_mut(),
            Outcome::Compact(reply) => reply.header.as_mut(),
            Outcome::LeaseGrant(reply) => reply.header.as_mut(),
            Outcome::LeaseRevoke(reply) => reply.header.as_mut(),
            Outcome::LeaseKeepAlive(reply) => reply.header.as_mut(),
            Outcome::LeaseTimeToLive(reply) => reply.header.as_mut(),
            Outcome::LeaseLeases(reply) => reply.header.as_mut(),
            Outcome::HashKv(reply) => reply.header.as_mut(),
            Outcome::Status(reply) => reply.header.as_mut(),
            Outcome::Defragment(reply) => reply.header.as_mut(),
            Outcome::MemberList(reply) => reply.header.as_mut(),
            Outcome::MemberAdd(reply) => reply.header.as_mut(),
            Outcome::MemberRemove(reply) => reply.header.as_mut(),
            Outcome::MemberUpdate(reply) => reply.header.as_mut(),
            Outcome::MemberPromote(reply) => reply.header.as_mut(),
            Outcome::MoveLeader(reply) => reply.header.as_mut(),
            Outcome::Alarm(reply) => reply.header.as_mut(),
            Outcome::Watch(reply) => reply.header.as_mut(),
            Outcome::Progress(_)
            | Outcome::Done
            | Outcome::Settled(_)
            | Outcome::CommandOutput(_)
            | Outcome::Text(_)
            | Outcome::Error { .. } => None,
        }
    }

    /// Whether the operation succeeded.
    pub fn is_ok(&self) -> bool {
        match self {
            Outcome::Error { .. } => false,
            Outcome::Watch(reply) => !(reply.created && reply.canceled),
            Outcome::CommandOutput(lines) => lines.last().is_some_and(|line| line == "exit 0"),
            _ => true,
        }
    }
}
