//! A connection's state, setup and shutdown.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use crate::backlog::Backlog;
use crate::error::Reason;
use crate::flood_limiter::FloodLimiter;
use crate::frame::{self, put};
use crate::head::RequestHead;
use crate::hpack::Decoder;
use crate::outgoing::{DEFAULT_WINDOW, Outgoing};
use crate::receive::{HeadCache, Incoming};
use crate::reset_limiter::ResetLimiter;
use crate::scheduler::Scheduler;
use crate::streams::{StreamKey, Streams};

/// How many streams reset by the server are remembered, so that their frames still in flight are
/// ignored.
const MAX_REMEMBERED_RESETS: usize = 4096;
/// The payload of the PING that follows the first GOAWAY of a graceful shutdown.
const SHUTDOWN_PING: [u8; 8] = *b"leaving!";
/// The payload of the host's keep-alive pings.
const KEEPALIVE_PING: [u8; 8] = *b"are you?";

/// The limits of one client connection.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Maximum number of concurrent requests.
    pub max_concurrent_streams: u32,
    /// Flow-control window per stream: the request data that may be buffered before the host reads
    /// it.
    pub stream_window: u32,
    /// Flow-control window for all streams of the connection together.
    pub connection_window: u32,
    pub max_frame: u32,
    /// Maximum size of a request's header list, as RFC 9113 counts it (6.5.2).
    pub max_header_list: u32,
}

/// A new request.
#[derive(Debug)]
pub struct Request {
    pub stream: StreamKey,
    pub head: Arc<RequestHead>,
}

/// The progress of the server's graceful shutdown (RFC 9113, 6.8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShutdownPhase {
    NotStarted,
    /// The first GOAWAY was sent, but requests may still be in flight.
    Announced,
    /// The final GOAWAY was sent; later requests are ignored.
    Closed,
}

/// The server side of an HTTP/2 connection.
pub struct Connection {
    pub(crate) config: Config,
    pub(crate) incoming: Incoming,
    pub(crate) decoder: Decoder,
    pub(crate) head_cache: HeadCache,
    pub(crate) streams: Streams,
    /// Requests that the host has not accepted yet, in stream ID order.
    pub(crate) requests: VecDeque<Request>,
    /// The highest stream ID that the client has used.
    pub(crate) last_stream: u32,
    /// The streams that the server has reset most recently.
    pub(crate) recently_reset: VecDeque<u32>,
    pub(crate) outgoing: Outgoing,
    pub(crate) scheduler: Scheduler,
    pub(crate) backlog: Backlog,
    /// The connection's receive window, and the consumed bytes not yet returned to the client in a
    /// WINDOW_UPDATE.
    pub(crate) receive_window: i64,
    pub(crate) credit: i64,
    pub(crate) flood_limiter: FloodLimiter,
    pub(crate) reset_limiter: ResetLimiter,
    /// The total bytes by which the header lists of all open streams exceed `LARGE_HEAD_THRESHOLD`.
    pub(crate) excess_header_bytes: usize,
    pub(crate) pings_received: u32,
    pub(crate) has_pong: bool,
    pub(crate) has_client_goaway: bool,
    pub(crate) shutdown: ShutdownPhase,
    pub(crate) failure: Option<Reason>,
}

impl Connection {
    /// A new connection; its output begins with the server's settings.
    pub fn new(config: Config, now: Instant) -> Connection {
        let mut connection = Connection {
            config,
            incoming: Incoming::default(),
            decoder: Decoder::new(config.max_header_list as usize),
            head_cache: HeadCache::default(),
            streams: Streams::default(),
            requests: VecDeque::new(),
            last_stream: 0,
            recently_reset: VecDeque::new(),
            outgoing: Outgoing::new(),
            scheduler: Scheduler::default(),
            backlog: Backlog::default(),
            receive_window: i64::from(config.connection_window.max(DEFAULT_WINDOW)),
            credit: 0,
            flood_limiter: FloodLimiter::new(now),
            reset_limiter: ResetLimiter::new(now),
            excess_header_bytes: 0,
            pings_received: 0,
            has_pong: false,
            has_client_goaway: false,
            shutdown: ShutdownPhase::NotStarted,
            failure: None,
        };
        connection.send_preface();
        connection
    }

    fn send_preface(&mut self) {
        let settings = [
            (frame::MAX_CONCURRENT_STREAMS, self.config.max_concurrent_streams),
            (frame::INITIAL_WINDOW_SIZE, self.config.stream_window),
            (frame::MAX_FRAME_SIZE, self.config.max_frame),
            (frame::MAX_HEADER_LIST_SIZE, self.config.max_header_list),
        ];
        let mut payload = Vec::with_capacity(settings.len() * 6);
        for (name, value) in settings {
            payload.extend(name.to_be_bytes());
            payload.extend(value.to_be_bytes());
        }
        put(&mut self.outgoing.bytes, frame::SETTINGS, 0, 0, &payload);
        let more = self.receive_window - i64::from(DEFAULT_WINDOW);
        if more > 0 {
            self.outgoing.put_window_update(0, more);
        }
    }

    /// Returns the next request. Requests are deferred while the response backlog is large, so
    /// draining [`Connection::output`] can also make a request available.
    pub fn accept(&mut self) -> Option<Request> {
        if self.has_request() { self.requests.pop_front() } else { None }
    }

    /// Whether [`Connection::accept`] would return a request.
    pub fn has_request(&self) -> bool {
        !self.requests.is_empty() && !self.backlog.should_defer_requests()
    }

    /// The next bytes to write to the client; empty if nothing can be sent now. If the output
    /// buffer is nearly empty, it is first refilled from the streams' send queues.
    pub fn output(&mut self) -> &[u8] {
        if self.scheduler.len() > 0 && self.failure.is_none() && self.outgoing.begin_refill() {
            self.send_queued();
        }
        self.outgoing.unwritten()
    }

    /// Marks the first `count` bytes of the output as written.
    pub fn mark_written(&mut self, count: usize) {
        self.outgoing.mark_written(count);
        if self.backlog.streams() == 0 {
            self.outgoing.shrink();
        }
    }

    /// Whether the host may read more input, which is false while the output buffer is above its
    /// high-water mark. Response data never fills it that far; only HEADERS and control frames that
    /// the client does not read can.
    pub fn wants_read(&self) -> bool {
        self.outgoing.is_below_high_water_mark()
    }

    /// The number of streams that have not ended.
    pub fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns and resets the number of pings received from the client. They have already been
    /// acknowledged.
    pub fn take_pings(&mut self) -> u32 {
        std::mem::take(&mut self.pings_received)
    }

    /// Whether headers or data were sent since the last call.
    pub fn take_has_responded(&mut self) -> bool {
        std::mem::take(&mut self.outgoing.has_responded)
    }

    /// Sends a PING to the client; see [`Connection::take_pong`].
    pub fn ping(&mut self) {
        put(&mut self.outgoing.bytes, frame::PING, 0, 0, &KEEPALIVE_PING);
    }

    /// Whether the client has acknowledged a ping since the last call.
    pub fn take_pong(&mut self) -> bool {
        std::mem::take(&mut self.has_pong)
    }

    /// Starts a graceful shutdown with a GOAWAY. Requests in flight are still served, and the
    /// connection ends with the last of them; see [`Connection::is_finished`].
    pub fn graceful_shutdown(&mut self) {
        if self.shutdown == ShutdownPhase::NotStarted {
            self.shutdown = ShutdownPhase::Announced;
            self.put_goaway(0x7fff_ffff, Reason::NoError, &[]);
            // All requests sent before the client saw the GOAWAY arrive before this PING's ACK.
            put(&mut self.outgoing.bytes, frame::PING, 0, 0, &SHUTDOWN_PING);
        }
    }

    /// Aborts the connection with a GOAWAY. The host writes the output and then closes the socket.
    pub fn fail(&mut self, reason: Reason, text: &[u8]) {
        if self.failure.is_none() {
            self.failure = Some(reason);
            self.put_goaway(self.last_stream, reason, text);
        }
    }

    /// Whether a graceful shutdown has completed.
    pub fn is_finished(&self) -> bool {
        (self.has_client_goaway || self.shutdown == ShutdownPhase::Closed)
            && self.streams.len() == 0
    }

    /// Handles a PING acknowledgement.
    pub(crate) fn on_ping_ack(&mut self, payload: &[u8]) {
        if payload == SHUTDOWN_PING && self.shutdown == ShutdownPhase::Announced {
            self.shutdown = ShutdownPhase::Closed;
            self.put_goaway(self.last_stream, Reason::NoError, &[]);
        }
        self.has_pong |= payload == KEEPALIVE_PING;
    }

    fn put_goaway(&mut self, last_stream: u32, reason: Reason, text: &[u8]) {
        let mut payload = last_stream.to_be_bytes().to_vec();
        payload.extend((reason as u32).to_be_bytes());
        payload.extend(text);
        put(&mut self.outgoing.bytes, frame::GOAWAY, 0, 0, &payload);
    }

    /// Sends RST_STREAM and removes the stream.
    pub(crate) fn put_reset(&mut self, id: u32, reason: Reason) {
        put(&mut self.outgoing.bytes, frame::RST_STREAM, 0, id, &(reason as u32).to_be_bytes());
        self.ignore_stream(id);
        if let Some(key) = self.streams.find(id) {
            self.remove_stream(key);
        }
    }

    /// Ignores further frames on a stream, which the client may have sent before it learned that
    /// the stream was closed.
    pub(crate) fn ignore_stream(&mut self, id: u32) {
        if self.recently_reset.len() == MAX_REMEMBERED_RESETS {
            self.recently_reset.pop_front();
        }
        self.recently_reset.push_back(id);
    }

    /// Removes a stream that has ended, and wakes the tasks waiting on it.
    pub(crate) fn remove_stream(&mut self, key: StreamKey) {
        if let Some(mut stream) = self.streams.remove(key) {
            stream.wake();
            self.excess_header_bytes -= stream.excess_header_bytes;
            self.backlog.update(stream.queue.len(), 0);
            self.release_capacity(stream.unread.take().1);
            if let Ok(index) = self.requests.binary_search_by_key(&key.id, |held| held.stream.id) {
                self.requests.remove(index);
            }
        }
    }

    /// Returns `count` bytes to the connection's receive window. The WINDOW_UPDATE is sent once
    /// half of the window is used, instead of for every request.
    pub(crate) fn release_capacity(&mut self, count: usize) {
        self.credit += count as i64;
        if self.credit > 0 && self.credit >= self.receive_window {
            self.receive_window += self.credit;
            self.outgoing.put_window_update(0, self.credit);
            self.credit = 0;
        }
    }
}
