//! Passes on streams in both directions, and continues them at another member.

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
use super::flags::PATIENCE;
use super::watches::Watches;
use crate::front::call::{Abort, Requests, Responses, Status};
use crate::rpc::Method;

/// Requests that wait for the member; beyond them the client waits.
const QUEUED_REQUESTS: usize = 16;
const PAUSE: Duration = Duration::from_millis(100);

/// What the proxy remembers of a stream.
pub(super) trait Session: Send {
    /// What the member gets for a request.
    fn sent(&mut self, request: Bytes) -> Result<Bytes, Status>;
    /// What the client gets for a response.
    fn received(&mut self, response: Bytes) -> Result<Option<Bytes>, Status>;
    /// The requests that bring a new stream into the same state; `None` if there are no such.
    fn resume(&mut self) -> Option<Vec<Bytes>>;
}

/// A stream with one response to each request, such as that of lease renewals.
#[derive(Default)]
struct Unanswered(VecDeque<Bytes>);

impl Session for Unanswered {
    fn sent(&mut self, request: Bytes) -> Result<Bytes, Status> {
        self.0.push_back(Bytes::copy_from_slice(&request));
        Ok(request)
    }

    fn received(&mut self, response: Bytes) -> Result<Option<Bytes>, Status> {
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
        requests: Requests<()>,
        responses: &mut Responses,
    ) -> Result<(), Abort> {
        let session: Box<dyn Session> = if method.name == "Watch" {
            Box::new(Watches::default())
        } else {
            Box::new(Unanswered::default())
        };
        let mut relay =
            Relay { proxy: self, method, metadata, session, requests: Some(requests), responses };
        let requires_leader = metadata.contains(&("hasleader", "true".to_owned()));
        let (mut first, mut failing_since) = (Vec::new(), Instant::now());
        loop {
            let (begun, mut has_answered) = (Instant::now(), false);
            let status = match relay.run(first, &mut has_answered).await {
                // A stopping etcd cancels its streams.
                Err(Abort::Failed(status))
                    if matches!(status.code, Code::Unavailable | Code::Canceled) =>
                {
                    status
                }
                ended => return ended,
            };
            if has_answered || begun.elapsed() > 2 * PATIENCE {
                failing_since = Instant::now();
            }
            // Such a client wants to know when it may be missing events.
            let is_patient = !requires_leader || failing_since.elapsed() < PATIENCE;
            first = relay.session.resume().filter(|_| is_patient).ok_or(status)?;
            relay.responses.unless_gone(sleep(PAUSE)).await?;
        }
    }
}

struct Relay<'a> {
    proxy: &'a Proxy,
    method: &'a Method,
    metadata: &'a Metadata,
    session: Box<dyn Session>,
    /// `None` once the client has finished its side.
    requests: Option<Requests<()>>,
    responses: &'a mut Responses,
}

impl Relay<'_> {
    /// Connects the client with one stream to a member, which begins with the requests `first`.
    async fn run(&mut self, first: Vec<Bytes>, has_answered: &mut bool) -> Result<(), Abort> {
        let (Proxy { upstream, namespace, .. }, Method { name, path, .. }) =
            (self.proxy, self.method);
        let (queue, mut queued) = mpsc::channel(QUEUED_REQUESTS);
        let mut queue = self.requests.is_some().then_some(queue);
        let outgoing = stream::iter(first).chain(stream::poll_fn(move |cx| queued.poll_recv(cx)));
        let mut messages =
            pin!(upstream.open(path, self.metadata, outgoing.boxed()).try_flatten_stream());
        loop {
            let next_request = async {
                let place = queue.clone()?.reserve_owned().await.ok()?;
                Some((place, self.requests.as_mut()?.next_encoded().await))
            };
            tokio::select! {
                Some((place, request)) = next_request => match request {
                    Ok(Some(request)) => {
                        let request = namespace.request(name, request)?;
                        place.send(self.session.sent(request)?);
                    }
                    Ok(None) => (self.requests, queue) = (None, None),
                    Err(status) if status.code == Code::Canceled => return Err(Abort::Gone),
                    Err(status) => return Err(status.into()),
                },
                message = self.responses.unless_gone(messages.try_next()) => {
                    let Some(message) = message?? else { return Ok(()) };
                    *has_answered = true;
                    if let Some(message) = self.session.received(message)? {
                        self.responses.send_encoded(namespace.response(name, message)?).await?;
                    }
                }
            }
        }
    }
}
