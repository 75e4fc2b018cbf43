//! `etcdserverpb.Watch`: one stream with many watchers.
//!
//! The node's watch stream is a cursor, so nothing is queued here: it is polled only when the
//! client has taken the earlier responses. A slow client delays only its own stream.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};
use coracle_core::error::Error;
use coracle_core::meters::Distribution;
use coracle_core::node::NodeWatch;
use prost::Message;

use super::{Context, credentials, requires_leader};
use crate::front::call::{Call, Requests, Responses, Status};
use crate::platform::Native;

/// Responses that are sent before other streams of the connection get their turn (WATCH-21).
const BURST: usize = 64;

pub(super) async fn watch(context: Context, call: Call) {
    let required = requires_leader(&call);
    let by = credentials(&call);
    let (requests, mut responses) = call.stream();
    let mut watch = context.member.watch(by).await;
    watch.respond_in_pieces();
    let mut stream =
        Stream { requests, half_closed: false, watch, sends: context.watch_sends.clone() };
    let ended = tokio::select! {
        ended = poll_fn(|cx| stream.poll(&mut responses, cx)) => ended,
        status = context.leader_lost(required) => Some(status),
    };
    if let Some(status) = ended {
        responses.finish(Err(status));
    }
}

struct Stream {
    requests: Requests<WatchRequest>,
    /// The client sends no more requests, but still wants events (WATCH-19).
    half_closed: bool,
    watch: NodeWatch<Native>,
    sends: Arc<WatchSends>,
}

impl Stream {
    /// Passes requests to the node and responses to the client. Ready when the stream ends: with a
    /// status, or with `None` if the client is gone.
    fn poll(
        &mut self,
        responses: &mut Responses,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Status>> {
        while !self.half_closed && !self.watch.is_backlogged() {
            match self.requests.poll_next(cx) {
                Poll::Ready(Some(Ok(request))) => self.watch.request(request),
                Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(status)),
                Poll::Ready(None) => self.half_closed = true,
                Poll::Pending => break,
            }
        }
        // Requests stay unread until responses have made room.
        let unread = self.watch.is_backlogged();
        for _ in 0..BURST {
            match responses.poll_ready(cx) {
                Poll::Ready(true) => {}
                Poll::Ready(false) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
            if self.watch.unsent_bytes() > 0 {
                match self.watch.next_piece() {
                    Ok(piece) => responses.send_piece(piece.into()),
                    Err(error) => return Poll::Ready(Some(error.into())),
                }
                break;
            }
            match self.watch.poll_next(cx) {
                Poll::Ready(Some(response)) => self.send(responses, &response),
                Poll::Ready(None) => return Poll::Ready(Some(Error::Stopped.into())),
                Poll::Pending if unread => break,
                Poll::Pending => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn send(&self, responses: &mut Responses, response: &WatchResponse) {
        let start = Instant::now();
        match self.watch.unsent_bytes() {
            0 => responses.send(response),
            unsent => {
                responses.begin_message(response.encoded_len() + unsent);
                responses.send_piece(response.encode_to_vec().into());
            }
        }
        self.sends.sent(response, start.elapsed());
    }
}

/// How long sending took, by kind of response.
pub(crate) struct WatchSends {
    pub(crate) events: Distribution,
    pub(crate) per_event: Distribution,
    /// Responses that create or cancel a watcher.
    pub(crate) control: Distribution,
    pub(crate) progress: Distribution,
}

impl Default for WatchSends {
    fn default() -> Self {
        let new = || Distribution::new(0.001, 14);
        WatchSends { events: new(), per_event: new(), control: new(), progress: new() }
    }
}

impl WatchSends {
    fn sent(&self, response: &WatchResponse, took: Duration) {
        let events = response.events.len();
        if response.created || response.canceled {
            self.control.took(took);
        } else if events == 0 {
            self.progress.took(took);
        } else {
            self.events.took(took);
            self.per_event.observe(took.as_secs_f64() / events as f64);
        }
    }
}
