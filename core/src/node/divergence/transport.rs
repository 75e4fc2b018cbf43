//! Attaches this member's lineage summary to each outgoing request, and checks the summary in each
//! response.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{DivergenceDetector, PeerVerdict, is_read_only};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::platform::{PeerMismatch, PeerTarget, Transport, TransportError};
use crate::raft::PeerError;

/// Wraps the peer transport of a running node with divergence detection.
pub(in crate::node) struct DivergenceTransport {
    pub detector: Arc<DivergenceDetector>,
    pub inner: Arc<dyn Transport>,
}

impl Transport for DivergenceTransport {
    fn call(
        &self,
        target: PeerTarget,
        mut request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let detector = self.detector.clone();
        let member = target.id;
        // Never contact the members that `--force-new-cluster` dropped. This data directory may be
        // a copy, and they may still run with the original member.
        if detector.lost_members.contains(&member) {
            let text = "--force-new-cluster has given this member up".to_owned();
            return Box::pin(ready(Err(TransportError::Unreachable(text))));
        }
        let passes = request.request.as_ref().is_some_and(is_read_only);
        let is_write = matches!(request.request, Some(Request::Propose(_)));
        let is_snapshot = matches!(request.request, Some(Request::Snapshot(_)));
        let verdict = match is_snapshot && detector.is_rejecting() {
            true => PeerVerdict::Diverged,
            false => detector.verdict_for(member),
        };
        if let Some(rejection) = verdict.rejection().filter(|_| !passes) {
            return Box::pin(ready(Err(TransportError::Refused(PeerMismatch::Other(
                rejection.to_string(),
            )))));
        }
        request.summary = Some(detector.summary_for(member));
        let call = self.inner.call(target, request, timeout);
        Box::pin(async move {
            let response = call.await?;
            if response.summary.is_none() {
                detector.record_missing_summary(member);
            }
            let verdict = detector.check_summary(member, response.summary.as_deref());
            // A response changes no committed entry, so an incomplete summary is acceptable.
            match verdict.rejection().filter(|_| !passes && verdict != PeerVerdict::Incomplete) {
                None => Ok(response),
                // Report a broken connection rather than a rejection, because the leader may
                // already have executed the write.
                Some(rejection) if is_write => Err(TransportError::Broken(rejection.to_string())),
                Some(rejection) => {
                    Err(TransportError::Refused(PeerMismatch::Other(rejection.to_string())))
                }
            }
        })
    }

    fn disconnect(&self, member: u64) {
        self.inner.disconnect(member);
    }
}

impl PeerVerdict {
    pub(in crate::node) fn rejection(self) -> Option<PeerError> {
        match self {
            PeerVerdict::Accept => None,
            PeerVerdict::Diverged => Some(PeerError::Differs),
            PeerVerdict::Incomplete => Some(PeerError::NeedsTerms),
            PeerVerdict::Wiped => Some(PeerError::Repairing),
        }
    }
}
