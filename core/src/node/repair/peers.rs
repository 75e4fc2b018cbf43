//! Requests of a damaged member to the members from which it can fetch data.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use futures_util::stream::{BoxStream, FuturesUnordered, StreamExt};

use super::ANSWER_TIME;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{Past, PeerRequest, PeerResponse};
use crate::error::{Code, Error};
use crate::node::failure::peer_status::status;
use crate::platform::Runtime;
use crate::platform::{PeerTarget, Platform, TransportError};
use crate::raft::PeerError;
use crate::raft::ask::ask_until_answered;

pub(super) struct Peers {
    pub platform: Arc<dyn Platform>,
    pub targets: Vec<PeerTarget>,
    /// The time limit for a short answer.
    pub patience: Duration,
    /// Sent with each request, so that the answer has the peer's past.
    pub past: Option<Box<Past>>,
    pub runtime: Runtime,
}

pub(super) struct Answer {
    pub response: Response,
    /// `None` from an older release.
    pub past: Option<Box<Past>>,
}

/// Why a peer provides no data that this member can use. The texts are for the operator.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it does not respond")]
    Silent,
    #[error(transparent)]
    Transport(TransportError),
    #[error(transparent)]
    Peer(PeerError),
    #[error("it runs an older release")]
    OlderRelease,
    #[error(
        "it sends no state during the CORRUPT alarm. Once the member that the alarm names is \
         stopped and its data is moved aside, run `coracle ctl alarm disarm`"
    )]
    Corrupt,
    #[error("it has no state")]
    NoState,
    /// Its state does not continue this member's past.
    #[error("{0}")]
    OtherPast(String),
    #[error("no second member confirms its state")]
    Unconfirmed,
}

impl Peers {
    pub(super) fn call(
        &self,
        target: &PeerTarget,
        request: Request,
        limit: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let request = PeerRequest { past: self.past.clone(), ..PeerRequest::of(request) };
        self.platform.transport().call(target.clone(), request, limit)
    }

    /// Those that answer, the nearest first.
    pub(super) fn reachable(&self) -> BoxStream<'static, PeerTarget> {
        let ping = |target: PeerTarget| {
            let answer = self.call(&target, Request::Ping(Default::default()), self.patience);
            async move { answer.await.ok().map(|_| target) }.boxed()
        };
        let pings: FuturesUnordered<_> = self.targets.iter().cloned().map(ping).collect();
        pings.filter_map(std::future::ready).boxed()
    }

    /// Repeats `request` until `target` answers, or no longer answers pings.
    pub(super) async fn ask(
        &self,
        target: &PeerTarget,
        request: Request,
    ) -> Result<Answer, Refusal> {
        let answer = ask_until_answered(self.runtime, self.patience, ANSWER_TIME, || {
            self.call(target, request.clone(), ANSWER_TIME)
        });
        let silence = async {
            loop {
                self.runtime.sleep(self.patience).await;
                let ping =
                    || self.call(target, Request::Ping(Default::default()), self.patience * 4);
                ask_until_answered(self.runtime, self.patience / 2, self.patience, ping).await?;
            }
        };
        let answer = select(answer.boxed(), silence.boxed()).await.factor_first().0;
        let PeerResponse { response, past } = answer.map_err(Refusal::Transport)?;
        match response {
            Some(Response::Error(error)) if error == status(&Error::Corrupt) => {
                Err(Refusal::Corrupt)
            }
            Some(Response::Error(status)) if status.code != Code::InvalidArgument as u32 => {
                Err(Refusal::Peer(PeerError::from_wire(&status)))
            }
            Some(Response::Error(_)) | None => Err(Refusal::OlderRelease),
            Some(response) => Ok(Answer { response, past }),
        }
    }
}
