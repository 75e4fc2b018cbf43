//! Server-independent aliases for leases whose ids differ between the servers.
//!
//! When a lease is granted without an id, each server chooses a different one. The sequence
//! therefore refers to the lease by an alias ([`FIRST_ALIAS`] and up). Aliases in requests are
//! replaced with the server's ids, and ids in responses with aliases before the comparison.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::{Event, KeyValue};

use super::operation::{Operation, Outcome};

/// The alias of the first lease with a server-chosen id. Like those ids, aliases are greater than
/// every id that the generator chooses, so that lease comparisons have the same result.
pub const FIRST_ALIAS: i64 = 0x0100_0000_0000_0000;

/// The mapping between aliases and one server's lease ids.
#[derive(Default)]
pub struct LeaseAliases {
    id_by_alias: BTreeMap<i64, i64>,
    alias_by_id: BTreeMap<i64, i64>,
}

impl LeaseAliases {
    /// Records that the server chose `id` for the lease `alias`.
    pub fn register(&mut self, alias: i64, id: i64) {
        self.id_by_alias.insert(alias, id);
        self.alias_by_id.insert(id, alias);
    }

    /// Replaces aliases with this server's ids.
    pub fn to_server(&self, operation: &mut Operation) {
        let mut translate = |lease: &mut i64| {
            if let Some(id) = self.id_by_alias.get(lease) {
                *lease = *id;
            }
        };
        match operation {
            Operation::Put(request) => translate(&mut request.lease),
            Operation::Txn(request) => map_txn_leases(request, &mut translate),
            Operation::LeaseGrant(request) => translate(&mut request.id),
            Operation::LeaseRevoke(request) => translate(&mut request.id),
            Operation::LeaseKeepAlive(request) => translate(&mut request.id),
            Operation::LeaseTimeToLive(request) => translate(&mut request.id),
            _ => {}
        }
    }

    /// Replaces this server's ids with aliases.
    pub fn from_server(&self, outcome: &mut Outcome) {
        let mut translate = |lease: &mut i64| {
            if let Some(alias) = self.alias_by_id.get(lease) {
                *lease = *alias;
            }
        };
        match outcome {
            Outcome::Range(reply) => map_kv_leases(&mut reply.kvs, &mut translate),
            Outcome::Put(reply) => map_kv_leases(&mut reply.prev_kv, &mut translate),
            Outcome::DeleteRange(reply) => map_kv_leases(&mut reply.prev_kvs, &mut translate),
            Outcome::Txn(reply) => map_txn_response_leases(reply, &mut translate),
            Outcome::LeaseGrant(reply) => translate(&mut reply.id),
            Outcome::LeaseKeepAlive(reply) => translate(&mut reply.id),
            Outcome::LeaseTimeToLive(reply) => translate(&mut reply.id),
            Outcome::LeaseLeases(reply) => {
                for lease in &mut reply.leases {
                    translate(&mut lease.id);
                }
            }
            Outcome::Text(text) if text.contains("\"lease\":") => {
                for (id, alias) in &self.alias_by_id {
                    *text = text.replace(&format!("\"{id}\""), &format!("\"{alias}\""));
                }
            }
            Outcome::Settled(received) => {
                for event in received.iter_mut().flat_map(|one| &mut one.events) {
                    map_event_leases(event, &mut translate);
                }
            }
            _ => {}
        }
    }
}

fn map_txn_leases(request: &mut TxnRequest, translate: &mut impl FnMut(&mut i64)) {
    for compare in &mut request.compare {
        if let Some(compare::TargetUnion::Lease(lease)) = &mut compare.target_union {
            translate(lease);
        }
    }
    for operation in request.success.iter_mut().chain(&mut request.failure) {
        match &mut operation.request {
            Some(request_op::Request::RequestPut(put)) => translate(&mut put.lease),
            Some(request_op::Request::RequestTxn(txn)) => map_txn_leases(txn, translate),
            _ => {}
        }
    }
}

fn map_txn_response_leases(reply: &mut TxnResponse, translate: &mut impl FnMut(&mut i64)) {
    for response in &mut reply.responses {
        match &mut response.response {
            Some(response_op::Response::ResponseRange(range)) => {
                map_kv_leases(&mut range.kvs, translate);
            }
            Some(response_op::Response::ResponsePut(put)) => {
                map_kv_leases(&mut put.prev_kv, translate);
            }
            Some(response_op::Response::ResponseDeleteRange(delete)) => {
                map_kv_leases(&mut delete.prev_kvs, translate);
            }
            Some(response_op::Response::ResponseTxn(txn)) => {
                map_txn_response_leases(txn, translate)
            }
            None => {}
        }
    }
}

fn map_event_leases(event: &mut Event, translate: &mut impl FnMut(&mut i64)) {
    map_kv_leases(&mut event.kv, translate);
    map_kv_leases(&mut event.prev_kv, translate);
}

fn map_kv_leases<'a>(
    kvs: impl IntoIterator<Item = &'a mut KeyValue>,
    translate: &mut impl FnMut(&mut i64),
) {
    for kv in kvs {
        translate(&mut kv.lease);
    }
}
