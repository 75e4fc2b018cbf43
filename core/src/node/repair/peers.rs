//! Requests from a corrupt member to the peers from which it can fetch data.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use futures_util::stream::{BoxStream, FuturesUnordered, StreamExt};

use super::FETCH_TIMEOUT;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{LineageSummary, PeerRequest, PeerResponse};
use crate::error::Error;
use crate::node::failure::peer_status::to_wire_status;
use crate::platform::Runtime;
use crate::platform::{PeerTarget, Platform, TransportError};
use crate::raft::PeerError;
use crate::raft::hedge::hedged_request;

pub(super) struct RepairPeers {
    pub platform: Arc<dyn Platform>,
    pub targets: Vec<PeerTarget>,
    /// The timeout for a request with a small response.
    pub timeout: Duration,
    /// This member's lineage summary. Sent with each request, so that the peer responds with its
    /// own.
    pub summary: Option<Box<LineageSummary>>,
    pub runtime: Runtime,
}

pub(super) struct RepairResponse {
    pub response: Response,
    /// The peer's lineage summary; `None` if the request carried none.
    pub summary: Option<Box<LineageSummary>>,
}

/// Why fetching data from a peer failed. The messages are for the operator.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FetchError {
    #[error("it does not respond")]
    Unresponsive,
    #[error(transparent)]
    Transport(TransportError),
    #[error(transparent)]
    Peer(PeerError),
    #[error(
        "it sends no state during the CORRUPT alarm. Once the member that the alarm names is \
         stopped and its data is moved aside, run `coracle ctl alarm disarm`"
    )]
    Corrupt,
    #[error("it has no state")]
    NoState,
    /// The peer's state does not extend this member's lineage.
    #[error("{0}")]
    Diverged(String),
    #[error("no second member confirms its state")]
    Unconfirmed,
}

impl RepairPeers {
    pub(super) fn call(
        &self,
        target: &PeerTarget,
        request: Request,
        limit: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let request = PeerRequest { summary: self.summary.clone(), ..PeerRequest::new(request) };
        self.platform.transport().call(target.clone(), request, limit)
    }

    /// The peers that respond to a ping, fastest first.
    pub(super) fn reachable(&self) -> BoxStream<'static, PeerTarget> {
        let ping = |target: PeerTarget| {
            let reply = self.call(&target, Request::Ping(Default::default()), self.timeout);
            async move { reply.await.ok().map(|_| target) }.boxed()
        };
        let pings: FuturesUnordered<_> = self.targets.iter().cloned().map(ping).collect();
        pings.filter_map(std::future::ready).boxed()
    }

    /// Retries `request` until `target` responds, or stops responding to pings.
    pub(super) async fn call_with_retry(
        &self,
        target: &PeerTarget,
        request: Request,
    ) -> Result<RepairResponse, FetchError> {
        let reply = hedged_request(self.runtime, self.timeout, FETCH_TIMEOUT, || {
            self.call(target, request.clone(), FETCH_TIMEOUT)
        });
        let silence = async {
            loop {
                self.runtime.sleep(self.timeout).await;
                let ping =
                    || self.call(target, Request::Ping(Default::default()), self.timeout * 4);
                hedged_request(self.runtime, self.timeout / 2, self.timeout, ping).await?;
            }
        };
        let reply = select(reply.boxed(), silence.boxed()).await.factor_first().0;
        let PeerResponse { response, summary } = reply.map_err(FetchError::Transport)?;
        match response {
            Some(Response::Error(error)) if error == to_wire_status(&Error::Corrupt) => {
                Err(FetchError::Corrupt)
            }
            Some(Response::Error(status)) => Err(FetchError::Peer(PeerError::from_wire(&status))),
            None => Err(FetchError::NoState),
            Some(response) => Ok(RepairResponse { response, summary }),
        }
    }
}
