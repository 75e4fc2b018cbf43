//! Normalises the parts of a response in which two correct servers may differ.
//!
//! There are three kinds of such differences: identities (ids, terms, sizes, versions), orders that
//! etcd does not define (equal elements in a sorted range, lists of leases and of keys), and the
//! differences between etcd 3.5.1 and Coracle that `docs/differences.md` lists with
//! their reasons.

use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::KeyValue;

use super::leases::FIRST_ALIAS;
use super::operation::{Operation, Outcome};

/// The prefix of the transport's error for an oversized message; the message's length follows.
const TOO_LARGE_ERROR_PREFIX: &str = "grpc: received message larger than max (";

/// The tolerance, in seconds, when comparing a lease's remaining TTL; longer than any sequence
/// runs.
const TTL_SLACK: i64 = 500;

/// Normalises the response to `operation`, so that it can be compared across servers.
pub fn normalise(operation: &Operation, outcome: &mut Outcome) {
    if let Some(header) = outcome.header_mut() {
        normalise_header(header);
    }
    match (operation, outcome) {
        (Operation::Range(request), Outcome::Range(reply)) => sort_ties(request, reply),
        (Operation::Txn(request), Outcome::Txn(reply)) => normalise_txn(request, reply),
        (_, Outcome::LeaseTimeToLive(reply)) => {
            if reply.ttl <= reply.granted_ttl && reply.ttl + TTL_SLACK > reply.granted_ttl {
                reply.ttl = reply.granted_ttl;
            }
            reply.keys.sort();
        }
        (_, Outcome::LeaseLeases(reply)) => reply.leases.sort_by_key(|lease| lease.id),
        (_, Outcome::HashKv(reply)) => {
            // Hashes are compared separately (see `Coverage::hashes`). The response contains their
            // revision since etcd 3.6.
            reply.hash = 0;
            reply.hash_revision = 0;
        }
        (_, Outcome::Status(reply)) => normalise_status(reply),
        (_, Outcome::MemberList(reply)) => normalise_members(&mut reply.members),
        (_, Outcome::MemberAdd(reply)) => normalise_members(&mut reply.members),
        (_, Outcome::MemberRemove(reply)) => normalise_members(&mut reply.members),
        (_, Outcome::MemberUpdate(reply)) => normalise_members(&mut reply.members),
        (_, Outcome::MemberPromote(reply)) => normalise_members(&mut reply.members),
        (_, Outcome::Alarm(reply)) => {
            for alarm in &mut reply.alarms {
                alarm.member_id = alarm.member_id.min(1);
            }
        }
        // The message length in the error depends on the lease id, which differs between the
        // servers.
        (Operation::Put(request), Outcome::Error { message, .. })
            if request.lease >= FIRST_ALIAS && message.starts_with(TOO_LARGE_ERROR_PREFIX) =>
        {
            let limit = message.split_once(" vs. ").map_or("", |(_, limit)| limit).to_owned();
            *message = format!("{TOO_LARGE_ERROR_PREFIX}0 vs. {limit}");
        }
        (_, Outcome::Settled(received)) => {
            for canceled in received.iter_mut().filter_map(|one| one.canceled.as_mut()) {
                canceled.header.as_mut().into_iter().for_each(normalise_header);
            }
        }
        _ => {}
    }
}

/// Reduces the ids and the term to whether they are non-zero.
fn normalise_header(header: &mut ResponseHeader) {
    header.cluster_id = header.cluster_id.min(1);
    header.member_id = header.member_id.min(1);
    header.raft_term = header.raft_term.min(1);
}

fn normalise_status(status: &mut StatusResponse) {
    status.version = String::new();
    status.db_size = status.db_size.min(1);
    status.db_size_in_use = status.db_size_in_use.min(1);
    status.leader = status.leader.min(1);
    status.raft_index = status.raft_index.min(1);
    status.raft_term = status.raft_term.min(1);
    status.raft_applied_index = status.raft_applied_index.min(1);
    // These fields exist since etcd 3.6.
    status.storage_version = String::new();
    status.db_size_quota = 0;
    status.downgrade_info = None;
}

fn normalise_members(members: &mut [Member]) {
    for member in members {
        member.id = member.id.min(1);
        for url in member.peer_ur_ls.iter_mut().chain(&mut member.client_ur_ls) {
            *url = String::new();
        }
    }
}

fn normalise_txn(request: &TxnRequest, reply: &mut TxnResponse) {
    let branch = if reply.succeeded { &request.success } else { &request.failure };
    for (operation, response) in branch.iter().zip(&mut reply.responses) {
        match (&operation.request, &mut response.response) {
            (
                Some(request_op::Request::RequestRange(request)),
                Some(response_op::Response::ResponseRange(reply)),
            ) => sort_ties(request, reply),
            (
                Some(request_op::Request::RequestTxn(request)),
                Some(response_op::Response::ResponseTxn(reply)),
            ) => normalise_txn(request, reply),
            _ => {}
        }
    }
}

/// etcd sorts with an unstable algorithm: equal elements may be returned in any order, and a limit
/// may omit any of them. Sorts equal elements by key, and removes them if a limit omits some of
/// them.
fn sort_ties(request: &RangeRequest, reply: &mut RangeResponse) {
    let target = request.sort_target();
    if target == range_request::SortTarget::Key {
        return;
    }
    if target == range_request::SortTarget::Value && request.keys_only {
        // The response does not contain the values by which the elements were sorted.
        reply.kvs.sort_by(|one, other| one.key.cmp(&other.key));
        if reply.more {
            reply.kvs.clear();
        }
        return;
    }
    if reply.more
        && let Some(last) = reply.kvs.last().cloned()
    {
        reply.kvs.retain(|kv| !has_equal_sort_key(target, kv, &last));
    }
    for tied in reply.kvs.chunk_by_mut(|one, other| has_equal_sort_key(target, one, other)) {
        tied.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

fn has_equal_sort_key(target: range_request::SortTarget, one: &KeyValue, other: &KeyValue) -> bool {
    match target {
        range_request::SortTarget::Key => one.key == other.key,
        range_request::SortTarget::Version => one.version == other.version,
        range_request::SortTarget::Create => one.create_revision == other.create_revision,
        range_request::SortTarget::Mod => one.mod_revision == other.mod_revision,
        range_request::SortTarget::Value => one.value == other.value,
    }
}
