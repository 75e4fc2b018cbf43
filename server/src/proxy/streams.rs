//! Forwards bidirectional streams, and resumes them on another member after a failure.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Code;
use coracle_tools::client::Metadata;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::Proxy;
use super::flags::UPSTREAM_TIMEOUT;
use super::watches::WatchStreamState;
use crate::front::call::{RequestReceiver, ResponseSender, Status, StreamAbort};
use crate::rpc::Method;

/// Maximum number of requests queued for the member. Beyond it, the client gets backpressure.
const MAX_QUEUED_REQUESTS: usize = 16;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The state that the proxy tracks in order to resume a stream on another member.
pub(super) trait ResumableStream: Send {
    /// Records a client's request, and returns the request to forward to the member.
    fn on_request(&mut self, request: Bytes) -> Result<Bytes, Status>;
    /// Records a member's response, and returns the response to forward to the client, if any.
    fn on_response(&mut self, response: Bytes) -> Result<Option<Bytes>, Status>;
    /// The requests that restore this state on a new stream, or `None` if it cannot be resumed.
    fn resume(&mut self) -> Option<Vec<Bytes>>;
}

/// The in-flight requests of a stream with one response per request, such as lease keep-alives.
#[derive(Default)]
struct InFlightRequests(VecDeque<Bytes>);

impl ResumableStream for InFlightRequests {
    fn on_request(&mut self, request: Bytes) -> Result<Bytes, Status> {
        self.0.push_back(Bytes::copy_from_slice(&request));
        Ok(request)
    }

    fn on_response(&mut self, response: Bytes) -> Result<Option<Bytes>, Status> {
        self.0.pop_front();
        Ok(Some(response))
    }

    fn resume(&mut self) -> Option<Vec<Bytes>> {
        Some(self.0.clone().into())
    }
}

impl Proxy {
    pub(super) async fn forward_stream(
        &self,
        method: &Method,
        metadata: &Metadata,
        requests: RequestReceiver<()>,
        responses: &mut ResponseSender,
    ) -> Result<(), StreamAbort> {
        let state: Box<dyn ResumableStream> = if method.name == "Watch" {
            Box::new(WatchStreamState::default())
        } else {
            Box::new(InFlightRequests::default())
        };
        let mut relay = StreamRelay {
            proxy: self,
            method,
            metadata,
            state,
            requests: Some(requests),
            responses,
        };
        let requires_leader = metadata.contains(&("hasleader", "true".to_owned()));
        let (mut first, mut failing_since) = (Vec::new(), Instant::now());
        loop {
            let (begun, mut has_responded) = (Instant::now(), false);
            let status = match relay.run(first, &mut has_responded).await {
                // etcd cancels its streams when it shuts down.
                Err(StreamAbort::Failed(status))
                    if matches!(status.code, Code::Unavailable | Code::Canceled) =>
                {
                    status
                }
                result => return result,
            };
            if has_responded || begun.elapsed() > 2 * UPSTREAM_TIMEOUT {
                failing_since = Instant::now();
            }
            // If the client requires a leader, stop retrying after the timeout, so that it learns
            // that it may be missing events.
            let may_retry = !requires_leader || failing_since.elapsed() < UPSTREAM_TIMEOUT;
            first = relay.state.resume().filter(|_| may_retry).ok_or(status)?;
            relay.responses.unless_client_gone(sleep(RETRY_DELAY)).await?;
        }
    }
}

struct StreamRelay<'a> {
    proxy: &'a Proxy,
    method: &'a Method,
    metadata: &'a Metadata,
    state: Box<dyn ResumableStream>,
    /// The client's requests, or `None` once it has closed its side of the stream.
    requests: Option<RequestReceiver<()>>,
    responses: &'a mut ResponseSender,
}

impl StreamRelay<'_> {
    /// Relays between the client and one stream to a member, starting with the requests in `first`.
    async fn run(
        &mut self,
        first: Vec<Bytes>,
        has_responded: &mut bool,
    ) -> Result<(), StreamAbort> {
        let (Proxy { upstream, namespace, .. }, Method { name, path, .. }) =
            (self.proxy, self.method);
        let (queue, mut queued) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let mut queue = self.requests.is_some().then_some(queue);
        let outgoing = stream::iter(first).chain(stream::poll_fn(move |cx| queued.poll_recv(cx)));
        let mut messages =
            pin!(upstream.open(path, self.metadata, outgoing.boxed()).try_flatten_stream());
        loop {
            let next_request = async {
                let slot = queue.clone()?.reserve_owned().await.ok()?;
                Some((slot, self.requests.as_mut()?.next_encoded().await))
            };
            tokio::select! {
                Some((slot, request)) = next_request => match request {
                    Ok(Some(request)) => {
                        let request = namespace.rewrite_request(name, request)?;
                        slot.send(self.state.on_request(request)?);
                    }
                    Ok(None) => (self.requests, queue) = (None, None),
                    Err(status) if status.code == Code::Canceled => {
                        return Err(StreamAbort::ClientGone);
                    }
                    Err(status) => return Err(status.into()),
                },
                message = self.responses.unless_client_gone(messages.try_next()) => {
                    let Some(message) = message?? else { return Ok(()) };
                    *has_responded = true;
                    if let Some(message) = self.state.on_response(message)? {
                        let message = namespace.rewrite_response(name, message)?;
                        self.responses.send_encoded(message).await?;
                    }
                }
            }
        }
    }
}
