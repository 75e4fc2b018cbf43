//! A connection: its state, its beginning and its end.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use crate::backlog::Backlog;
use crate::cancellations::Cancellations;
use crate::error::Reason;
use crate::frame::{self, put};
use crate::head::Head;
use crate::hpack::Decoder;
use crate::nuisances::Nuisances;
use crate::outgoing::{DEFAULT_WINDOW, Outgoing};
use crate::receive::{Incoming, Recent};
use crate::scheduler::Scheduler;
use crate::streams::{StreamKey, Streams};

/// How many streams that the server has reset are remembered, so that frames which the client sent
/// before it knew are ignored.
const REMEMBERED: usize = 4096;
/// The payload of the ping that follows the first announcement of the end.
const LEAVING: [u8; 8] = *b"leaving!";
/// The payload of the host's pings.
const ASKING: [u8; 8] = *b"are you?";

/// The limits for a client.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Requests at the same time.
    pub max_concurrent_streams: u32,
    /// Data of one request that the host has not taken.
    pub stream_window: u32,
    /// The same for all requests together.
    pub connection_window: u32,
    pub max_frame: u32,
    /// The size of a request's head, as RFC 9113 counts it (6.5.2).
    pub max_header_list: u32,
}

/// A new request.
#[derive(Debug)]
pub struct Request {
    pub stream: StreamKey,
    pub head: Arc<Head>,
}

/// How the server ends the connection in an orderly way (RFC 9113, 6.8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaving {
    No,
    /// The client knows, but requests may be on their way.
    Announced,
    /// Later requests are ignored.
    Closed,
}

/// The server's half of a connection.
pub struct Connection {
    pub(crate) config: Config,
    pub(crate) incoming: Incoming,
    pub(crate) decoder: Decoder,
    pub(crate) recent: Recent,
    pub(crate) streams: Streams,
    /// Requests that the host has not taken, in the order of their streams.
    pub(crate) requests: VecDeque<Request>,
    /// The highest number of a client's stream.
    pub(crate) last_stream: u32,
    /// The streams that the server has reset most recently.
    pub(crate) reset: VecDeque<u32>,
    pub(crate) outgoing: Outgoing,
    pub(crate) scheduler: Scheduler,
    pub(crate) backlog: Backlog,
    /// How much data the client may still send, and how much it may send again once it is told so.
    pub(crate) receive_window: i64,
    pub(crate) credit: i64,
    pub(crate) nuisances: Nuisances,
    pub(crate) cancellations: Cancellations,
    /// The sum of the open streams' `head_excess`.
    pub(crate) head_excess: usize,
    pub(crate) pings: u32,
    pub(crate) has_pong: bool,
    pub(crate) is_client_leaving: bool,
    pub(crate) leaving: Leaving,
    pub(crate) failure: Option<Reason>,
}

impl Connection {
    /// A new connection; its output begins with the server's settings.
    pub fn new(config: Config, now: Instant) -> Connection {
        let mut connection = Connection {
            config,
            incoming: Incoming::default(),
            decoder: Decoder::new(config.max_header_list as usize),
            recent: Recent::default(),
            streams: Streams::default(),
            requests: VecDeque::new(),
            last_stream: 0,
            reset: VecDeque::new(),
            outgoing: Outgoing::new(),
            scheduler: Scheduler::default(),
            backlog: Backlog::default(),
            receive_window: i64::from(config.connection_window.max(DEFAULT_WINDOW)),
            credit: 0,
            nuisances: Nuisances::new(now),
            cancellations: Cancellations::new(now),
            head_excess: 0,
            pings: 0,
            has_pong: false,
            is_client_leaving: false,
            leaving: Leaving::No,
            failure: None,
        };
        connection.greet();
        connection
    }

    fn greet(&mut self) {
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

    /// The next request. Requests are held back while many responses wait for the client, so a
    /// request can also become available through [`Connection::output`].
    pub fn accept(&mut self) -> Option<Request> {
        if self.has_request() { self.requests.pop_front() } else { None }
    }

    /// Whether [`Connection::accept`] would return a request.
    pub fn has_request(&self) -> bool {
        !self.requests.is_empty() && !self.backlog.holds_requests()
    }

    /// The next bytes to write to the client; empty if nothing can be sent now. If few bytes are
    /// left, it first adds data from the queues of the streams.
    pub fn output(&mut self) -> &[u8] {
        if self.scheduler.len() > 0 && self.failure.is_none() && self.outgoing.begin_refill() {
            self.send_queued();
        }
        self.outgoing.unwritten()
    }

    /// Tells that the first `count` bytes of the output are written.
    pub fn wrote(&mut self, count: usize) {
        self.outgoing.wrote(count);
        if self.backlog.streams() == 0 {
            self.outgoing.shrink();
        }
    }

    /// Whether the output is short enough to read further frames. Large responses do not make it
    /// false, only many heads and control frames that the client does not read.
    pub fn has_room(&self) -> bool {
        self.outgoing.has_room()
    }

    /// The number of streams that have not ended.
    pub fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// How many pings the client has sent since the last call. They are answered already.
    pub fn take_pings(&mut self) -> u32 {
        std::mem::take(&mut self.pings)
    }

    /// Whether headers or data were sent since the last call.
    pub fn take_answered(&mut self) -> bool {
        std::mem::take(&mut self.outgoing.has_answered)
    }

    /// Asks the client for an answer; see [`Connection::take_pong`].
    pub fn ping(&mut self) {
        put(&mut self.outgoing.bytes, frame::PING, 0, 0, &ASKING);
    }

    /// Whether the client has answered a ping since the last call.
    pub fn take_pong(&mut self) -> bool {
        std::mem::take(&mut self.has_pong)
    }

    /// Asks the client to open no further streams. Requests that were on their way are still
    /// served; the connection ends with the last of them, see [`Connection::is_finished`].
    pub fn leave(&mut self) {
        if self.leaving == Leaving::No {
            self.leaving = Leaving::Announced;
            self.put_goaway(0x7fff_ffff, Reason::NoError, &[]);
            // All requests that the client sent before it knew arrive before the answer.
            put(&mut self.outgoing.bytes, frame::PING, 0, 0, &LEAVING);
        }
    }

    /// Ends the connection at once. The host writes the output and then closes the socket.
    pub fn fail(&mut self, reason: Reason, text: &[u8]) {
        if self.failure.is_none() {
            self.failure = Some(reason);
            self.put_goaway(self.last_stream, reason, text);
        }
    }

    /// Whether the connection has ended in an orderly way.
    pub fn is_finished(&self) -> bool {
        (self.is_client_leaving || self.leaving == Leaving::Closed) && self.streams.len() == 0
    }

    /// Handles the answer to a ping.
    pub(crate) fn pong(&mut self, payload: &[u8]) {
        if payload == LEAVING && self.leaving == Leaving::Announced {
            self.leaving = Leaving::Closed;
            self.put_goaway(self.last_stream, Reason::NoError, &[]);
        }
        self.has_pong |= payload == ASKING;
    }

    fn put_goaway(&mut self, last_stream: u32, reason: Reason, text: &[u8]) {
        let mut payload = last_stream.to_be_bytes().to_vec();
        payload.extend((reason as u32).to_be_bytes());
        payload.extend(text);
        put(&mut self.outgoing.bytes, frame::GOAWAY, 0, 0, &payload);
    }

    /// Resets a stream and forgets it.
    pub(crate) fn put_reset(&mut self, id: u32, reason: Reason) {
        put(&mut self.outgoing.bytes, frame::RST_STREAM, 0, id, &(reason as u32).to_be_bytes());
        self.ignore(id);
        if let Some(key) = self.streams.find(id) {
            self.forget(key);
        }
    }

    /// Ignores further frames of a stream, which the client sent before it knew the stream's end.
    pub(crate) fn ignore(&mut self, id: u32) {
        if self.reset.len() == REMEMBERED {
            self.reset.pop_front();
        }
        self.reset.push_back(id);
    }

    /// Removes a stream that has ended, and wakes those who wait for it.
    pub(crate) fn forget(&mut self, key: StreamKey) {
        if let Some(mut stream) = self.streams.remove(key) {
            stream.wake();
            self.head_excess -= stream.head_excess;
            self.backlog.update(stream.queue.len(), 0);
            self.give_credit(stream.unread.take().1);
            if let Ok(place) = self.requests.binary_search_by_key(&key.id, |held| held.stream.id) {
                self.requests.remove(place);
            }
        }
    }

    /// Lets the client send `count` bytes more on the connection. It is told so when half of the
    /// window is used, instead of for every request.
    pub(crate) fn give_credit(&mut self, count: usize) {
        self.credit += count as i64;
        if self.credit > 0 && self.credit >= self.receive_window {
            self.receive_window += self.credit;
            self.outgoing.put_window_update(0, self.credit);
            self.credit = 0;
        }
    }
}
