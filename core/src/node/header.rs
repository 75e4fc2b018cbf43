//! The header of a response.

use super::Node;
use crate::api::etcdserverpb::ResponseHeader;

impl Node {
    /// A reply's header, with the term of this moment.
    pub(super) fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            revision,
            raft_term: self.leadership.term(),
        }
    }
}
