//! Response headers.

use std::sync::Arc;

use crate::api::etcdserverpb::ResponseHeader;
use crate::cluster::MemberIdentity;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;

/// Builds this member's response headers.
pub(in crate::node) struct HeaderBuilder {
    identity: MemberIdentity,
    leader_state: Arc<LeaderState>,
}

impl HeaderBuilder {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(HeaderBuilder {
            identity: handles.identity,
            leader_state: handles.leader_state.clone(),
        })
    }

    /// A response header with `revision` and the current term.
    pub(in crate::node) fn at_revision(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            revision,
            raft_term: self.leader_state.term(),
        }
    }
}
