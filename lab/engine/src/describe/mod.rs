//! Describes messages for display: their kind, and the fields that a student would compare.

pub(crate) mod labels;

use bytes::Bytes;
use coracle_core::api::coraclepb as pb;
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::humanize::truncated;
use coracle_core::trace::Change;
use prost::Message as _;

pub use self::labels::default_entry_label as entry_label;
use crate::protocol::{AppendResult, Body, LogId, Message, MessageKind, RaftMessage};

/// Collects the fields of one message.
struct Fields(Vec<(String, String)>);

impl Fields {
    fn add(mut self, name: &str, value: impl ToString) -> Fields {
        self.0.push((name.to_owned(), value.to_string()));
        self
    }

    fn add_vote(self, name: &str, vote: Option<&pb::Vote>) -> Fields {
        match vote {
            Some(vote) => self.add(name, vote.term),
            None => self,
        }
    }

    fn add_log_id(self, name: &str, id: Option<&pb::LogId>) -> Fields {
        match id {
            Some(id) => self.add(name, format!("{} (term {})", id.index, id.term)),
            None => self.add(name, "none"),
        }
    }
}

/// Copies the data into `Bytes`, the buffer type from which the nodes decode. Another buffer type
/// would monomorphise the decoders a second time.
fn copy_to_bytes(data: &[u8]) -> Bytes {
    Bytes::copy_from_slice(data)
}

#[derive(Clone)]
pub(crate) struct Description {
    pub(crate) message: Message,
    pub(crate) raft: Option<RaftMessage>,
}

/// Describes `body`. For a response, `request_kind` is the kind of its request.
pub(crate) fn describe(body: &Body, request_kind: Option<MessageKind>) -> Description {
    let (message, raft) = match body {
        Body::PeerRequest { data, .. } => match pb::PeerRequest::decode(copy_to_bytes(data)) {
            Ok(pb::PeerRequest { request: Some(request), .. }) => {
                (describe_request(&request), raft_request(&request))
            }
            _ => (message(MessageKind::Other, false, Fields(Vec::new())), None),
        },
        Body::PeerAnswer { data, .. } => match pb::PeerResponse::decode(copy_to_bytes(data)) {
            Ok(pb::PeerResponse { response: Some(response), .. }) => {
                (describe_response(&response, request_kind), raft_response(&response))
            }
            _ => (message(MessageKind::Other, true, Fields(Vec::new())), None),
        },
        other => (describe_rpc(other), None),
    };
    Description { message, raft }
}

fn raft_request(request: &Request) -> Option<RaftMessage> {
    let log_id = |id: &pb::LogId| LogId { index: id.index, term: id.term };
    Some(match request {
        Request::AppendEntries(append) => RaftMessage::AppendEntries {
            term: append.vote.as_ref()?.term,
            previous: append.prev_log_id.as_ref().map(log_id),
            entries: append.entries.len() as u64,
            commit: append.leader_commit.as_ref().map(log_id),
        },
        Request::Vote(vote) | Request::PreVote(vote) => RaftMessage::RequestVote {
            term: vote.vote.as_ref()?.term,
            last: vote.last_log_id.as_ref().map(log_id),
        },
        _ => return None,
    })
}

fn raft_response(response: &Response) -> Option<RaftMessage> {
    use pb::append_entries_response::Kind;
    Some(match response {
        Response::AppendEntries(answer) => RaftMessage::AppendResponse(match answer.kind() {
            Kind::Success => AppendResult::Success,
            Kind::PartialSuccess => AppendResult::PartialSuccess,
            Kind::Conflict => AppendResult::Conflict,
            Kind::HigherVote => AppendResult::HigherVote { term: answer.vote.as_ref()?.term },
        }),
        Response::Vote(answer) | Response::PreVote(answer) => {
            RaftMessage::VoteResponse { is_granted: answer.granted }
        }
        _ => return None,
    })
}

fn message(kind: MessageKind, response: bool, fields: Fields) -> Message {
    Message { kind, answer: response, fields: fields.0 }
}

fn describe_request(request: &Request) -> Message {
    let fields = Fields(Vec::new());
    let (kind, fields) = match request {
        Request::AppendEntries(append) => {
            let kind = match append.entries.is_empty() {
                true => MessageKind::Heartbeat,
                false => MessageKind::Append,
            };
            let fields = fields
                .add_vote("term", append.vote.as_ref())
                .add_log_id("previous entry", append.prev_log_id.as_ref())
                .add("entries", append.entries.len())
                .add_log_id("leader commit", append.leader_commit.as_ref())
                .add("quorum silent for (ms)", append.quorum_silence_millis);
            (kind, fields)
        }
        Request::Vote(vote) => (
            MessageKind::Vote,
            fields
                .add_vote("term", vote.vote.as_ref())
                .add_log_id("last entry", vote.last_log_id.as_ref())
                .add("leadership transfer", vote.leadership_transfer),
        ),
        Request::PreVote(vote) => (
            MessageKind::PreVote,
            fields
                .add_vote("term", vote.vote.as_ref())
                .add_log_id("last entry", vote.last_log_id.as_ref()),
        ),
        Request::Snapshot(chunk) => (
            MessageKind::Snapshot,
            fields
                .add_vote("term", chunk.vote.as_ref())
                .add_log_id("up to entry", chunk.last_log_id.as_ref())
                .add("offset", chunk.offset)
                .add("bytes", chunk.data.len())
                .add("last chunk", chunk.done),
        ),
        Request::TransferLeader(transfer) => {
            (MessageKind::TransferLeader, fields.add_vote("term", transfer.from.as_ref()))
        }
        Request::Propose(propose) => {
            (MessageKind::Propose, fields.add("commands", propose.commands.len()))
        }
        Request::ReadIndex(read) => (MessageKind::ReadIndex, fields.add("term", read.term)),
        Request::LeaseKeepAlive(lease) => {
            (MessageKind::Other, fields.add("keep lease alive", format!("{:x}", lease.id)))
        }
        Request::LeaseTimeToLive(lease) => {
            (MessageKind::Other, fields.add("time to live of lease", format!("{:x}", lease.id)))
        }
        Request::Members(_) => (MessageKind::Other, fields.add("asks for", "the members")),
        Request::Ping(bytes) => (MessageKind::Other, fields.add("ping of bytes", bytes.len())),
        Request::MeasureLinks(_) => (MessageKind::Other, fields.add("asks for", "round trips")),
        Request::FetchState(fetch) => {
            (MessageKind::Snapshot, fields.add("asks for chunk", fetch.chunk))
        }
        Request::FetchValues(_) => (MessageKind::Other, fields.add("asks for", "damaged values")),
        Request::Space(_) => (MessageKind::Other, fields.add("asks for", "the free space")),
        Request::Report(_) => (MessageKind::Other, fields.add("asks for", "a report")),
        Request::HashKv(_) => (MessageKind::Other, fields.add("asks for", "a hash")),
        Request::MoveLeader(_) => (MessageKind::Other, fields.add("asks for", "another leader")),
        Request::Standby(_) => (MessageKind::Other, fields.add("asks for", "a standby's state")),
    };
    message(kind, false, fields)
}

fn describe_response(response: &Response, request_kind: Option<MessageKind>) -> Message {
    let fields = Fields(Vec::new());
    let (kind, fields) = match response {
        Response::AppendEntries(answer) => {
            let fields = fields.add("result", answer.kind().as_str_name().to_ascii_lowercase());
            let fields = match &answer.matching {
                Some(id) => fields.add_log_id("matching", Some(id)),
                None => fields,
            };
            (
                request_kind.unwrap_or(MessageKind::Append),
                fields.add_vote("term", answer.vote.as_ref()),
            )
        }
        Response::Vote(answer) => (
            MessageKind::Vote,
            fields.add("granted", answer.granted).add_vote("term", answer.vote.as_ref()),
        ),
        Response::PreVote(answer) => (
            MessageKind::PreVote,
            fields.add("granted", answer.granted).add_vote("term", answer.vote.as_ref()),
        ),
        Response::Snapshot(answer) => {
            (MessageKind::Snapshot, fields.add_vote("term", answer.vote.as_ref()))
        }
        Response::FetchState(chunk) => (
            MessageKind::Snapshot,
            fields.add_log_id("up to entry", chunk.applied.as_ref()).add("bytes", chunk.data.len()),
        ),
        Response::TransferLeader(_) => (MessageKind::TransferLeader, fields),
        Response::Propose(answer) => {
            (MessageKind::Propose, fields.add("accepted", answer.results.len()))
        }
        Response::ReadIndex(answer) => (MessageKind::ReadIndex, fields.add("index", answer.index)),
        Response::Error(status) => {
            (request_kind.unwrap_or(MessageKind::Other), fields.add("error", &status.message))
        }
        _ => (MessageKind::Other, fields),
    };
    message(kind, true, fields)
}

fn describe_rpc(body: &Body) -> Message {
    let fields = Fields(Vec::new());
    let (response, fields) = match body {
        Body::Rpc { method, data, .. } | Body::RpcBy { method, data, .. } => {
            (false, fields.add("call", method.name()).add("bytes", data.len()))
        }
        Body::RpcRequest { data, .. } => (false, fields.add("bytes", data.len())),
        Body::RpcHalfClose { .. } => (false, fields.add("says", "no more requests")),
        Body::RpcCancel { .. } => (false, fields.add("says", "canceled")),
        Body::RpcReply { data, .. } => (true, fields.add("bytes", data.len())),
        Body::RpcEnd { error: Some((_, text)), .. } => (true, fields.add("error", text)),
        _ => (true, fields.add("says", "done")),
    };
    message(MessageKind::Client, response, fields)
}

/// Describes a log entry like the command that a client would type.
pub(crate) fn format_command(change: &Change) -> String {
    const CHARS_MAX: usize = 60;
    let text = |bytes: &[u8]| truncated(&String::from_utf8_lossy(bytes), CHARS_MAX);
    match change {
        Change::Blank => "new leader".to_owned(),
        Change::Membership { voters, learners } => {
            format!("{} voters, {} learners", voters.len(), learners.len())
        }
        Change::Put { key, .. } => format!("put {}", text(key)),
        Change::DeleteRange { key, range_end } if range_end.is_empty() => {
            format!("del {}", text(key))
        }
        Change::DeleteRange { key, range_end } => format!("del {} {}", text(key), text(range_end)),
        Change::Txn { operations } => format!("txn of {operations}"),
        Change::Compaction { revision } => format!("compaction {revision}"),
        Change::LeaseGrant { id, ttl } => format!("lease grant {ttl} ({id:016x})"),
        Change::LeaseRevoke { id } => format!("lease revoke {id:016x}"),
        Change::LeaseCheckpoint { .. } => "lease checkpoint".to_owned(),
        Change::Alarm => "alarm".to_owned(),
        Change::AlarmList => "alarm list".to_owned(),
        Change::MemberAdd { id, .. } => format!("member add {id:016x}"),
        Change::MemberRemove { id } => format!("member remove {id:016x}"),
        Change::MemberUpdate { id } => format!("member update {id:016x}"),
        Change::MemberPromote { id } => format!("member promote {id:016x}"),
        Change::MemberPublish { id } => format!("member name {id:016x}"),
        Change::Auth => "auth".to_owned(),
        Change::ClusterVersionSet { version } => format!("cluster version {version}"),
        Change::Downgrade { .. } => "downgrade".to_owned(),
        Change::RevisionRaise { revision: Some(to) } => format!("raise revision to {to}"),
        Change::RevisionRaise { revision: None } => "keep revision".to_owned(),
        Change::Other => "other".to_owned(),
    }
}

/// Whether `body` grants a vote.
pub(crate) fn grants_vote(body: &Body) -> bool {
    let Body::PeerAnswer { data, .. } = body else { return false };
    let response =
        pb::PeerResponse::decode(copy_to_bytes(data)).ok().and_then(|response| response.response);
    matches!(response, Some(Response::Vote(response)) if response.granted)
}
