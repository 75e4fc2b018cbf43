//! Defeats Raft's safety rules for challenges, without modifying the nodes themselves.

use bytes::Bytes;
use coracle_core::api::coraclepb::PeerRequest;
use coracle_core::api::coraclepb::peer_request::Request;
use prost::Message;

use crate::protocol::{Body, Rule};

/// The rules of Raft that are disabled.
#[derive(Default)]
pub(super) struct DisabledRules(Vec<Rule>);

impl DisabledRules {
    pub(super) fn is_disabled(&self, rule: Rule) -> bool {
        self.0.contains(&rule)
    }

    /// Returns false if the rule was already disabled.
    pub(super) fn disable(&mut self, rule: Rule) -> bool {
        let is_new = !self.is_disabled(rule);
        if is_new {
            self.0.push(rule);
        }
        is_new
    }

    /// Rewrites a packet so that it bypasses the disabled rules.
    pub(super) fn apply(&self, mut body: Body) -> Body {
        if self.is_disabled(Rule::LogCheck)
            && let Body::PeerRequest { data, .. } = &mut body
            && let Ok(mut request) = PeerRequest::decode(Bytes::copy_from_slice(data))
            && let Some(Request::Vote(vote_request) | Request::PreVote(vote_request)) =
                &mut request.request
            && let (Some(vote), Some(last)) = (vote_request.vote, &mut vote_request.last_log_id)
        {
            // Forge the candidate's last log term as the new term, so that its log looks more up to
            // date than any voter's.
            last.term = vote.term;
            *data = request.encode_to_vec();
        }
        body
    }
}
