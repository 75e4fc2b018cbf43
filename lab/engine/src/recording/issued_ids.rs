//! The member and lease IDs that a run has issued, which a replay needs to translate recorded ones.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::LeaseGrantRequest;
use coracle_core::cluster::member_id;
use prost::Message;

use crate::node::{member_url, unix_seconds};
use crate::protocol::{Body, MAX_NODES, Method, Nanos, NodeNumber};

/// How many members, and how many leases, are remembered.
pub(crate) const ISSUED_MAX: usize = 1_000;
/// How many seconds earlier or later a member may have been added in the saved run, apart from the
/// replay's known delay.
const SLACK_SECONDS: u64 = 10;

pub(crate) struct Grant {
    pub(crate) id: u64,
    pub(crate) node: NodeNumber,
    pub(crate) incarnation: u32,
    pub(crate) at: Nanos,
}

/// The members and leases that this run has created.
#[derive(Default)]
pub(crate) struct IssuedIds {
    /// When each member was added, by ID.
    members: BTreeMap<u64, Nanos>,
    grants: Vec<Grant>,
}

impl IssuedIds {
    pub(crate) fn on_member_added(&mut self, id: u64, at: Nanos) {
        if self.members.len() < ISSUED_MAX {
            self.members.entry(id).or_insert(at);
        }
    }

    /// Notes a packet that reaches a process of `node`.
    pub(crate) fn on_delivered(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        incarnation: u32,
        body: &Body,
    ) {
        if let Body::Rpc { method, data, .. } | Body::RpcBy { method, data, .. } = body
            && *method == Method::LeaseGrant
            && self.grants.len() < ISSUED_MAX
            && let Ok(request) = LeaseGrantRequest::decode(&data[..])
        {
            self.grants.push(Grant { id: request.id.cast_unsigned(), node, incarnation, at });
        }
    }

    pub(crate) fn has_member(&self, id: u64) -> bool {
        self.members.contains_key(&id)
    }

    pub(crate) fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// The member of this run that had the ID `saved` in a run that was `delay` earlier.
    pub(crate) fn member(&self, saved: u64, delay: i64) -> Option<u64> {
        let has_id = |id, node, at: Nanos| {
            let (urls, second) = ([member_url(node)], unix_seconds(at));
            (second - SLACK_SECONDS..=second + SLACK_SECONDS)
                .any(|second| member_id(&urls, "", Some(second)) == id)
        };
        let is_same = |(id, at): &(&u64, &Nanos)| {
            let saved_at = at.saturating_add_signed(-delay);
            (1..=MAX_NODES).any(|node| has_id(saved, node, saved_at) && has_id(**id, node, **at))
        };
        self.members.iter().filter(is_same).max_by_key(|(_, at)| **at).map(|(id, _)| *id)
    }
}
