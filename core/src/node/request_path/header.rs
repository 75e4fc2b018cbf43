//! The header of a response.

use std::sync::Arc;

use crate::api::etcdserverpb::ResponseHeader;
use crate::cluster::MemberIdentity;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;

/// Creates the headers of this member.
pub(in crate::node) struct Headers {
    identity: MemberIdentity,
    leadership: Arc<Leadership>,
}

impl Headers {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(Headers { identity: handles.identity, leadership: handles.leadership.clone() })
    }

    /// A reply's header, with the term of this moment.
    pub(in crate::node) fn at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            revision,
            raft_term: self.leadership.term(),
        }
    }
}
