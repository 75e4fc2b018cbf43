//! Adds this member's past to each request that it sends, and examines the past in each answer.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{Comparison, Verdict, only_asks};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::platform::{Mismatch, PeerTarget, Transport, TransportError};
use crate::raft::PeerError;

/// The transport of a running node.
pub(in crate::node) struct ComparingTransport {
    pub comparison: Arc<Comparison>,
    pub below: Arc<dyn Transport>,
}

impl Transport for ComparingTransport {
    fn call(
        &self,
        target: PeerTarget,
        mut request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let comparison = self.comparison.clone();
        let member = target.id;
        // This may be a copy, and the members that it has given up may still run with the original.
        // Those of older releases would take its connection for the original's.
        if comparison.lost.contains(&member) {
            let text = "--force-new-cluster has given this member up".to_owned();
            return Box::pin(ready(Err(TransportError::Unreachable(text))));
        }
        let passes = request.request.as_ref().is_some_and(only_asks);
        let is_write = matches!(request.request, Some(Request::Propose(_)));
        let is_snapshot = matches!(request.request, Some(Request::Snapshot(_)));
        let verdict = match is_snapshot && comparison.is_refusing() {
            true => Verdict::Differs,
            false => comparison.verdict_about(member),
        };
        if let Some(refusal) = verdict.refusal().filter(|_| !passes) {
            return Box::pin(ready(Err(TransportError::Refused(Mismatch::Other(
                refusal.to_string(),
            )))));
        }
        request.past = Some(comparison.past_for(member));
        let call = self.below.call(target, request, timeout);
        Box::pin(async move {
            let answer = call.await?;
            if answer.past.is_none() {
                comparison.note_older_release(member);
            }
            let verdict = comparison.examine(member, answer.past.as_deref());
            // An answer changes no committed entry, so it need not be complete.
            match verdict.refusal().filter(|_| !passes && verdict != Verdict::Incomplete) {
                None => Ok(answer),
                // The leader may have carried the write out.
                Some(refusal) if is_write => Err(TransportError::Broken(refusal.to_string())),
                Some(refusal) => Err(TransportError::Refused(Mismatch::Other(refusal.to_string()))),
            }
        })
    }

    fn disconnect(&self, member: u64) {
        self.below.disconnect(member);
    }
}

impl Verdict {
    pub(in crate::node) fn refusal(self) -> Option<PeerError> {
        match self {
            Verdict::Accept => None,
            Verdict::Differs => Some(PeerError::Differs),
            Verdict::Incomplete => Some(PeerError::NeedsTerms),
            Verdict::Wiped => Some(PeerError::Repairing),
        }
    }
}
