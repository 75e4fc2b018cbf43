//! Switches off rules of Raft outside of the nodes, for challenges.

use bytes::Bytes;
use coracle_core::api::coraclepb::PeerRequest;
use coracle_core::api::coraclepb::peer_request::Request;
use prost::Message;

use super::Conductor;
use crate::protocol::{Body, Fault, Input, Rule};

/// The rules that are off.
#[derive(Default)]
pub(super) struct Rules(Vec<Rule>);

impl Rules {
    pub(super) fn is_off(&self, rule: Rule) -> bool {
        self.0.contains(&rule)
    }

    /// Returns a packet as the network delivers it.
    pub(super) fn apply(&self, mut body: Body) -> Body {
        if self.is_off(Rule::LogCheck)
            && let Body::PeerRequest { data, .. } = &mut body
            && let Ok(mut request) = PeerRequest::decode(Bytes::copy_from_slice(data))
            && let Some(Request::Vote(asked) | Request::PreVote(asked)) = &mut request.request
            && let (Some(vote), Some(last)) = (asked.vote, &mut asked.last_log_id)
        {
            // No voter has an entry of the term that is yet to begin.
            last.term = vote.term;
            *data = request.encode_to_vec();
        }
        body
    }
}

impl Conductor {
    pub(super) fn switch_off(&mut self, rule: Rule) {
        if self.rules.is_off(rule) {
            return;
        }
        self.rules.0.push(rule);
        if rule == Rule::Sync {
            for node in self.running() {
                self.input(node, Input::Fault(Fault::KeepCopy));
            }
        }
    }
}
