//! A client that sends raw frames, so that tests can violate the protocol.

use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use coracle_http2::{Config, Connection, HeaderBlock, PREFACE, Reason, Request, StreamKey};

pub(crate) const DATA: u8 = 0x0;
pub(crate) const HEADERS: u8 = 0x1;
pub(crate) const PRIORITY: u8 = 0x2;
pub(crate) const RST_STREAM: u8 = 0x3;
pub(crate) const SETTINGS: u8 = 0x4;
pub(crate) const PUSH_PROMISE: u8 = 0x5;
pub(crate) const PING: u8 = 0x6;
pub(crate) const GOAWAY: u8 = 0x7;
pub(crate) const WINDOW_UPDATE: u8 = 0x8;
pub(crate) const CONTINUATION: u8 = 0x9;
pub(crate) const ACK: u8 = 0x1;
pub(crate) const END_STREAM: u8 = 0x1;
pub(crate) const END_HEADERS: u8 = 0x4;
pub(crate) const PADDED: u8 = 0x8;
/// The flags of a request without a body.
pub(crate) const NO_BODY_FLAGS: u8 = END_STREAM | END_HEADERS;

pub(crate) const CONFIG: Config = Config {
    max_concurrent_streams: 10,
    stream_window: 100_000,
    connection_window: 200_000,
    max_frame: 20_000,
    max_header_list: 4_000,
};

/// `:method: POST`, `:scheme: http` and `:path: /` from the static table.
pub(crate) const REQUEST_HEADER_BLOCK: &[u8] = &[0x83, 0x86, 0x84];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
    pub(crate) payload: Vec<u8>,
}

impl Frame {
    pub(crate) fn new(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Frame {
        Frame { kind, flags, stream, payload: payload.to_vec() }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut bytes = (self.payload.len() as u32).to_be_bytes()[1..].to_vec();
        bytes.extend([self.kind, self.flags]);
        bytes.extend(self.stream.to_be_bytes());
        bytes.extend(&self.payload);
        bytes
    }

    /// Splits the server's output into frames.
    pub(crate) fn parse(mut bytes: &[u8]) -> Vec<Frame> {
        let mut frames = Vec::new();
        while let Some(([a, b, c, kind, flags, stream @ ..], rest)) = bytes.split_first_chunk::<9>()
        {
            let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
            let (payload, rest) = rest.split_at(length);
            frames.push(Frame::new(*kind, *flags, u32::from_be_bytes(*stream), payload));
            bytes = rest;
        }
        assert!(bytes.is_empty(), "the output ends within a frame");
        frames
    }
}

/// A header block of literal fields.
pub(crate) fn literal_header_block(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in fields {
        block.push(0);
        for text in [name, value] {
            block.push(text.len() as u8);
            block.extend(text.bytes());
        }
    }
    block
}

pub(crate) fn noop_context() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

/// A server connection driven by a raw-frame test client.
pub(crate) struct TestConnection {
    pub(crate) server: Connection,
    pub(crate) now: Instant,
}

impl TestConnection {
    /// A connection after the first SETTINGS frames.
    pub(crate) fn new() -> TestConnection {
        TestConnection::with_config(CONFIG)
    }

    pub(crate) fn with_config(config: Config) -> TestConnection {
        let now = Instant::now();
        let mut pair = TestConnection { server: Connection::new(config, now), now };
        pair.server.receive(PREFACE, now).unwrap();
        pair.send(SETTINGS, 0, 0, &[]).unwrap();
        pair.drain_frames();
        pair
    }

    pub(crate) fn send(
        &mut self,
        kind: u8,
        flags: u8,
        stream: u32,
        payload: &[u8],
    ) -> Result<(), Reason> {
        self.server.receive(&Frame::new(kind, flags, stream, payload).bytes(), self.now)
    }

    pub(crate) fn advance_clock(&mut self, time: Duration) {
        self.now += time;
    }

    /// Starts a request and accepts it as the host.
    pub(crate) fn request(&mut self, stream: u32, flags: u8) -> StreamKey {
        self.send(HEADERS, flags, stream, REQUEST_HEADER_BLOCK).unwrap();
        let Request { stream, head } = self.server.accept().expect("a request");
        assert_eq!(
            (head.method(), head.path(), head.scheme()),
            (&b"POST"[..], &b"/"[..], &b"http"[..])
        );
        stream
    }

    /// Drains the server's output and returns all its frames.
    pub(crate) fn drain_frames(&mut self) -> Vec<Frame> {
        let writes = std::iter::repeat_with(|| self.next_write());
        writes.take_while(|frames| !frames.is_empty()).flatten().collect()
    }

    /// The frames that the server sends in one write.
    pub(crate) fn next_write(&mut self) -> Vec<Frame> {
        let output = self.server.output().to_vec();
        self.server.mark_written(output.len());
        Frame::parse(&output)
    }

    /// The request data that the host can read now; `Err` if the stream is closed.
    pub(crate) fn read(
        &mut self,
        stream: StreamKey,
    ) -> Result<Vec<u8>, coracle_http2::StreamClosedError> {
        let mut read = Vec::new();
        while let Poll::Ready(Some(chunk)) = self.server.poll_data(stream, &noop_context()) {
            read.extend(chunk?);
        }
        Ok(read)
    }

    pub(crate) fn respond(&mut self, stream: StreamKey, data: &[u8]) {
        let write = |output: &mut Vec<u8>| output.extend_from_slice(data);
        let trailers = HeaderBlock::new().with("grpc-status", b"0");
        self.server.reply(stream, &HeaderBlock::with_status(200), data.len(), write, &trailers);
    }
}
