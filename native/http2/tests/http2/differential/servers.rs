//! Our server and the `h2` crate's server, both in memory and with the same host behaviour.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_http2::{Config, Connection, HeaderBlock, Reason, StreamKey};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, Response};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};

use crate::frames::noop_context;

pub(super) const LIMITS: Config = Config {
    max_concurrent_streams: 8,
    stream_window: 30_000,
    connection_window: 100_000,
    max_frame: 20_000,
    max_header_list: 4_000,
};

/// A request as the host received it. Its path tells the host what to do:
///
/// - `/hold` never reads the body, and never responds.
/// - `/refuse` resets the stream.
/// - `/early` responds with a head before it reads the body.
/// - `/N` reads the body, and responds with it, `N` further bytes and trailers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeliveredRequest {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) fields: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) body: Vec<u8>,
    pub(super) is_complete: bool,
}

impl DeliveredRequest {
    fn new<'a>(
        method: &[u8],
        path: &[u8],
        fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> DeliveredRequest {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let mut fields: Vec<_> = fields.map(|(name, value)| (name.into(), value.into())).collect();
        fields.sort();
        DeliveredRequest {
            method: text(method),
            path: text(path),
            fields,
            ..DeliveredRequest::default()
        }
    }

    pub(super) fn response(&self) -> Bytes {
        let more = self.path[1..].parse().unwrap_or(0);
        let pattern = b"0123456789a".repeat(more / 11 + 1);
        [&self.body, &pattern[..more]].concat().into()
    }
}

pub(super) trait Server {
    /// Feeds the client's bytes to the server, and returns all output that it produces.
    fn exchange(&mut self, input: &[u8]) -> Vec<u8>;
    /// The requests in the order of their arrival.
    fn delivered(&self) -> &[DeliveredRequest];
}

pub(super) struct OurServer {
    connection: Connection,
    now: Instant,
    delivered: Vec<DeliveredRequest>,
    /// The requests whose bodies the host is reading, with their indexes in `delivered`.
    reading: Vec<(usize, StreamKey)>,
}

impl OurServer {
    pub(super) fn new() -> OurServer {
        let now = Instant::now();
        let connection = Connection::new(LIMITS, now);
        OurServer { connection, now, delivered: Vec::new(), reading: Vec::new() }
    }

    fn run_host(&mut self) {
        let OurServer { connection, delivered, reading, .. } = self;
        let ok = HeaderBlock::with_status(200);
        while let Some(coracle_http2::Request { stream, head }) = connection.accept() {
            match head.path() {
                b"/hold" => {}
                b"/refuse" => connection.reset(stream, Reason::Cancel),
                b"/early" => connection.send_head(stream, &ok, true),
                _ => reading.push((delivered.len(), stream)),
            }
            delivered.push(DeliveredRequest::new(head.method(), head.path(), head.fields()));
        }
        reading.retain(|&(index, stream)| {
            let request = &mut delivered[index];
            loop {
                match connection.poll_data(stream, &noop_context()) {
                    Poll::Pending => return true,
                    Poll::Ready(Some(Ok(data))) => request.body.extend_from_slice(&data),
                    Poll::Ready(Some(Err(_))) => return false,
                    Poll::Ready(None) => break,
                }
            }
            request.is_complete = true;
            let (mut data, trailers) = (request.response(), HeaderBlock::new().with("done", b"1"));
            // Alternate between a single `reply` call and separate calls for headers, data and
            // trailers.
            if index % 2 == 0 {
                let write = |output: &mut Vec<u8>| output.extend_from_slice(&data);
                connection.reply(stream, &ok, data.len(), write, &trailers);
            } else {
                connection.send_head(stream, &ok, false);
                connection.send_data(stream, &data.split_to(data.len() / 3), false);
                connection.send_bytes(stream, data);
                connection.send_trailers(stream, &trailers);
            }
            false
        });
    }
}

impl Server for OurServer {
    fn exchange(&mut self, input: &[u8]) -> Vec<u8> {
        // Split the input, so that the host also runs while a frame is incomplete.
        for chunk in input.chunks(7_001) {
            if self.connection.receive(chunk, self.now).is_ok() {
                self.run_host();
            }
        }
        let mut output = Vec::new();
        while let chunk @ [_, ..] = self.connection.output() {
            let count = chunk.len().min(50_000);
            output.extend_from_slice(&chunk[..count]);
            self.connection.mark_written(count);
        }
        output
    }

    fn delivered(&self) -> &[DeliveredRequest] {
        &self.delivered
    }
}

pub(super) struct H2Server {
    client: DuplexStream,
    /// `None` after the connection has ended.
    connection: Option<h2::server::Connection<DuplexStream, Bytes>>,
    delivered: Vec<DeliveredRequest>,
    reading: Vec<(usize, RecvStream, SendResponse<Bytes>)>,
    held_requests: Vec<(RecvStream, SendResponse<Bytes>)>,
}

struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn write(stream: &mut DuplexStream, bytes: &[u8]) {
    let written = Pin::new(stream).poll_write(&mut noop_context(), bytes);
    assert!(matches!(written, Poll::Ready(Ok(count)) if count == bytes.len()));
}

impl H2Server {
    /// A server that has received the preface.
    pub(super) fn new(preface: &[u8]) -> H2Server {
        let (mut client, server) = duplex(usize::MAX);
        write(&mut client, preface);
        let handshake = h2::server::Builder::new()
            .max_concurrent_streams(LIMITS.max_concurrent_streams)
            .initial_window_size(LIMITS.stream_window)
            .initial_connection_window_size(LIMITS.connection_window)
            .max_frame_size(LIMITS.max_frame)
            .max_header_list_size(LIMITS.max_header_list)
            // Remember reset streams for a day, so that no result depends on timing.
            .reset_stream_duration(Duration::from_secs(86_400))
            .max_concurrent_reset_streams(1_000)
            .handshake(server);
        let Poll::Ready(connection) = pin!(handshake).poll(&mut noop_context()) else {
            panic!("the preface is complete")
        };
        let connection = Some(connection.unwrap());
        H2Server {
            client,
            connection,
            delivered: Vec::new(),
            reading: Vec::new(),
            held_requests: Vec::new(),
        }
    }

    fn accept(&mut self, cx: &mut Context<'_>) {
        while let Some(connection) = &mut self.connection
            && let Poll::Ready(next) = connection.poll_accept(cx)
        {
            let Some(Ok((request, mut respond))) = next else { return self.connection = None };
            let (head, body) = request.into_parts();
            let path = head.uri.path_and_query().map_or("", |path| path.as_str());
            match path {
                "/hold" => self.held_requests.push((body, respond)),
                "/refuse" => respond.send_reset(h2::Reason::CANCEL),
                "/early" => _ = respond.send_response(Response::new(()), true),
                _ => self.reading.push((self.delivered.len(), body, respond)),
            }
            let fields = head.headers.iter().map(|(name, value)| (name.as_ref(), value.as_ref()));
            let method = head.method.as_str();
            self.delivered.push(DeliveredRequest::new(method.as_bytes(), path.as_bytes(), fields));
        }
    }

    fn run_host(&mut self, cx: &mut Context<'_>) {
        // Drop requests that were reset, as a real host would. This releases their share of the
        // connection's window.
        self.held_requests.retain_mut(|(_, respond)| respond.poll_reset(cx).is_pending());
        self.reading.retain_mut(|(index, body, respond)| {
            let request = &mut self.delivered[*index];
            loop {
                match body.poll_data(cx) {
                    Poll::Pending => return true,
                    Poll::Ready(Some(Ok(data))) => {
                        _ = body.flow_control().release_capacity(data.len());
                        request.body.extend_from_slice(&data);
                    }
                    Poll::Ready(Some(Err(_))) => return false,
                    Poll::Ready(None) => break,
                }
            }
            if let Ok(mut stream) = respond.send_response(Response::new(()), false) {
                request.is_complete = true;
                let trailer = ("done".parse().unwrap(), 1.into());
                stream.send_data(request.response(), false).unwrap();
                stream.send_trailers(HeaderMap::from_iter([trailer])).unwrap();
            }
            false
        });
    }
}

impl Server for H2Server {
    fn exchange(&mut self, input: &[u8]) -> Vec<u8> {
        write(&mut self.client, input);
        let woken = Arc::new(WakeFlag(AtomicBool::new(true)));
        let waker = Waker::from(woken.clone());
        while woken.0.swap(false, Ordering::Relaxed) {
            self.accept(&mut Context::from_waker(&waker));
            self.run_host(&mut Context::from_waker(&waker));
        }
        let (mut output, mut buffer) = (Vec::new(), [0; 16_384]);
        loop {
            let mut chunk = ReadBuf::new(&mut buffer);
            _ = Pin::new(&mut self.client).poll_read(&mut noop_context(), &mut chunk);
            if chunk.filled().is_empty() {
                return output;
            }
            output.extend_from_slice(chunk.filled());
        }
    }

    fn delivered(&self) -> &[DeliveredRequest] {
        &self.delivered
    }
}
