//! Tests the limits of HTTP/2 connections (W-04, W-05) with hand-written frames, against etcd and
//! Coracle.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb as pb;
use coracle_core::api::v3lockpb::{LockRequest, UnlockRequest};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::wait::DEADLINE;
use pb::watch_request::RequestUnion;
use prost::Message;

const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const RST_STREAM: u8 = 0x3;
const SETTINGS: u8 = 0x4;
const PING: u8 = 0x6;
const GOAWAY: u8 = 0x7;
const ACK: u8 = 0x1;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const NO_ERROR: [u8; 4] = [0; 4];
const CANCEL: [u8; 4] = [0, 0, 0, 0x8];
const REFUSED_STREAM: [u8; 4] = [0, 0, 0, 0x7];
const ENHANCE_YOUR_CALM: [u8; 4] = [0, 0, 0, 0xb];
/// The payload of grpc-go's bandwidth estimation (BDP) pings.
const BDP_PING: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
const RANGE_PATH: &str = "/etcdserverpb.KV/Range";
const LOCK_PATH: &str = "/v3lockpb.Lock/Lock";
const WATCH_PATH: &str = "/etcdserverpb.Watch/Watch";

struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

/// An HTTP/2 connection without a library, so that the test controls each frame.
struct Http2Connection {
    stream: TcpStream,
    next_stream: u32,
    /// While this is `Some`, outgoing frames are buffered here instead of being sent.
    buffered: Option<Vec<u8>>,
}

impl Http2Connection {
    fn connect(address: &str) -> Result<Http2Connection> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
        let mut connection = Http2Connection { stream, next_stream: 1, buffered: None };
        connection.send(SETTINGS, 0, 0, &[])?;
        Ok(connection)
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> io::Result<()> {
        let length = u32::try_from(payload.len()).expect("a short frame").to_be_bytes();
        let mut frame = length[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend(payload);
        match &mut self.buffered {
            Some(buffered) => buffered.extend(frame),
            None => self.stream.write_all(&frame)?,
        }
        Ok(())
    }

    /// Sends the buffered frames.
    fn flush(&mut self) -> io::Result<()> {
        let buffered = self.buffered.take().unwrap_or_default();
        self.stream.write_all(&buffered)
    }

    /// Reads the next frame; fails if the server has closed the connection.
    fn read_frame(&mut self) -> Result<Frame> {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head)?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        self.stream.read_exact(&mut payload)?;
        Ok(Frame { kind, flags, stream: u32::from_be_bytes(stream), payload })
    }

    /// Reads the next frame, or returns `None` if the server has closed the connection. Fails if
    /// the read times out.
    fn read_frame_or_eof(&mut self) -> Result<Option<Frame>> {
        match self.read_frame() {
            Ok(frame) => Ok(Some(frame)),
            Err(error) => match error.downcast_ref::<io::Error>().map(io::Error::kind) {
                Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => Ok(None),
                _ => Err(error.context("the server does not close the connection")),
            },
        }
    }

    /// Starts a call and sends one message; returns the stream ID.
    fn call(&mut self, path: &str, message: &impl Message, end_stream: bool) -> Result<u32> {
        let stream = self.start_call(path)?;
        self.send_message(stream, message, end_stream)?;
        Ok(stream)
    }

    /// Starts a call without sending a message; returns the stream ID.
    fn start_call(&mut self, path: &str) -> Result<u32> {
        self.start_call_with(path, &[])
    }

    /// Starts a call with additional metadata, without sending a message; returns the stream ID.
    fn start_call_with(&mut self, path: &str, metadata: &[(&str, &str)]) -> Result<u32> {
        let stream = self.next_stream;
        self.next_stream += 2;
        // HPACK: `POST` and `http` are in the static table; the other fields are literals without
        // indexing.
        let mut block = vec![0x83, 0x86];
        let fields = [
            (":path", path),
            (":authority", "localhost"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        for (name, value) in fields.iter().chain(metadata) {
            block.push(0);
            for text in [name, value] {
                block.push(u8::try_from(text.len())?);
                block.extend(text.bytes());
            }
        }
        self.send(HEADERS, END_HEADERS, stream, &block)?;
        Ok(stream)
    }

    fn send_message(
        &mut self,
        stream: u32,
        message: &impl Message,
        end_stream: bool,
    ) -> Result<()> {
        let mut data = vec![0];
        data.extend(u32::try_from(message.encoded_len())?.to_be_bytes());
        data.extend(message.encode_to_vec());
        self.send(DATA, if end_stream { END_STREAM } else { 0 }, stream, &data)?;
        Ok(())
    }

    fn call_range(&mut self) -> Result<()> {
        let request = pb::RangeRequest { key: "key".into(), ..Default::default() };
        self.unary(RANGE_PATH, &request)
    }

    /// Makes a complete unary call.
    fn unary(&mut self, path: &str, request: &impl Message) -> Result<()> {
        let stream = self.call(path, request, true)?;
        ensure!(self.wait_for_status(stream)?, "the call has failed");
        Ok(())
    }

    /// Waits for the call's trailers; returns whether a response message preceded them.
    fn wait_for_status(&mut self, stream: u32) -> Result<bool> {
        let mut has_message = false;
        loop {
            let frame = self.read_frame()?;
            ensure!(frame.kind != GOAWAY, "the server closes the connection");
            has_message |= frame.stream == stream && frame.kind == DATA;
            if frame.stream == stream && frame.kind == HEADERS && frame.flags & END_STREAM != 0 {
                return Ok(has_message);
            }
        }
    }

    /// Starts a watch and waits until it is created; returns the stream ID.
    fn watch(&mut self) -> Result<u32> {
        let create = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let stream = self.call(WATCH_PATH, &request, false)?;
        loop {
            let frame = self.read_frame()?;
            if frame.stream == stream && frame.kind == DATA {
                return Ok(stream);
            }
        }
    }

    /// Sends a ping and waits for the response; returns `false` if the server closes the connection
    /// with GOAWAY instead.
    fn ping(&mut self) -> Result<bool> {
        self.send(PING, 0, 0, &[7; 8])?;
        loop {
            let frame = self.read_frame()?;
            match frame.kind {
                PING if frame.flags & ACK != 0 => return Ok(true),
                GOAWAY => {
                    ensure!(frame.payload[4..8] == ENHANCE_YOUR_CALM, "{:?}", frame.payload);
                    ensure!(&frame.payload[8..] == b"too_many_pings", "{:?}", frame.payload);
                    return Ok(false);
                }
                _ => {}
            }
        }
    }

    /// Returns how many pings it takes until the server closes the connection, or `None` if it
    /// accepts ten.
    fn pings_until_goaway(
        &mut self,
        mut between: impl FnMut(&mut Http2Connection) -> Result<()>,
    ) -> Result<Option<u32>> {
        for number in 1..=10 {
            // A server may respond to the ping before it closes the connection.
            let accepted = self.ping().and_then(|accepted| {
                if accepted { between(self).map(|()| true) } else { Ok(false) }
            });
            if !accepted? {
                ensure!(self.read_frame_or_eof()?.is_none(), "the connection goes on");
                return Ok(Some(number));
            }
        }
        Ok(None)
    }
}

fn no_op(_: &mut Http2Connection) -> Result<()> {
    Ok(())
}

fn check_ping_limits(kind: ServerKind) -> Result<()> {
    let cluster = Cluster::start(kind, 1)?;
    let address = cluster.client_address(0);
    let mut idle = Http2Connection::connect(&address)?;
    let ended = idle.pings_until_goaway(no_op)?;
    ensure!(matches!(ended, Some(4 | 5)), "{kind:?}, idle: {ended:?}");
    let mut busy = Http2Connection::connect(&address)?;
    busy.watch()?;
    let ended = busy.pings_until_goaway(no_op)?;
    ensure!(matches!(ended, Some(4..=6)), "{kind:?}, with a watch: {ended:?}");
    let mut working = Http2Connection::connect(&address)?;
    let ended = working.pings_until_goaway(Http2Connection::call_range)?;
    ensure!(ended.is_none(), "{kind:?}, with calls in between: {ended:?}");
    Ok(())
}

#[test]
fn w_04_concurrent_streams_per_connection_are_limited() -> Result<()> {
    // etcd 3.5.1 does not have this flag.
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--max-concurrent-streams=2"])?;
    let mut client = Http2Connection::connect(&cluster.client_address(0))?;
    client.watch()?;
    client.watch()?;
    let request = pb::RangeRequest { key: "key".into(), ..Default::default() };
    let third = client.call(RANGE_PATH, &request, true)?;
    let response = loop {
        let frame = client.read_frame()?;
        if frame.stream == third {
            break frame;
        }
    };
    ensure!(
        response.kind == RST_STREAM && response.payload == REFUSED_STREAM,
        "{:?}",
        response.payload
    );
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn w_05_a_client_that_pings_too_often_is_disconnected() -> Result<()> {
    check_ping_limits(ServerKind::Coracle)?;
    check_ping_limits(ServerKind::Etcd)
}

#[test]
#[ignore = "needs etcd"]
fn w_05_the_minimum_ping_interval_can_be_set() -> Result<()> {
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let cluster = Cluster::start_with(kind, 1, &["--grpc-keepalive-min-time=1us"])?;
        let mut busy = Http2Connection::connect(&cluster.client_address(0))?;
        busy.watch()?;
        let ended = busy.pings_until_goaway(no_op)?;
        ensure!(ended.is_none(), "{kind:?}: {ended:?}");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn w_05_a_silent_client_is_pinged_and_then_disconnected() -> Result<()> {
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=5s"];
        let cluster = Cluster::start_with(kind, 1, &flags)?;
        let mut client = Http2Connection::connect(&cluster.client_address(0))?;
        client.watch()?;
        let mut ping_count = 0;
        while let Some(frame) = client.read_frame_or_eof()? {
            match frame.kind {
                PING if frame.payload == BDP_PING => {
                    client.send(PING, ACK, 0, &frame.payload)?;
                }
                PING if frame.flags & ACK == 0 => {
                    ping_count += 1;
                    // The client responds once, so the server keeps the connection and pings again
                    // later.
                    if ping_count == 1 {
                        client.send(PING, ACK, 0, &frame.payload)?;
                    }
                }
                _ => {}
            }
            ensure!(ping_count <= 5, "{kind:?} does not give up");
        }
        ensure!(ping_count == 2, "{kind:?} asked {ping_count} times");
        let mut other = Http2Connection::connect(&cluster.client_address(0))?;
        other.call_range().context("others are served")?;
    }
    Ok(())
}

/// Tests a client that cancels many calls at once, sending their HEADERS and RST_STREAM frames in
/// one write.
#[test]
#[ignore = "needs etcd"]
fn w_04_many_calls_may_be_cancelled_at_once() -> Result<()> {
    const CALL_COUNT: usize = 500;
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1)?;
        let mut connection = Http2Connection::connect(&cluster.client_address(0))?;
        connection.call_range()?;
        connection.buffered = Some(Vec::new());
        for _ in 0..CALL_COUNT {
            let stream = connection.start_call(RANGE_PATH)?;
            connection.send(RST_STREAM, 0, stream, &CANCEL)?;
        }
        connection.flush()?;
        connection.call_range().with_context(|| format!("{kind:?}, after {CALL_COUNT} calls"))?;
    }
    Ok(())
}

/// A member without a leader rejects watches before their first message arrives. The server must
/// ignore the late messages and keep the connection, because the client has other calls on it.
#[test]
#[ignore = "needs etcd"]
fn w_04_late_messages_of_rejected_calls_do_not_close_the_connection() -> Result<()> {
    // More messages on closed streams than the HTTP/2 library tolerates by default.
    const REJECTED_CALLS: usize = 3_000;
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start(kind, 1)?;
        let mut connection = Http2Connection::connect(&cluster.client_address(0))?;
        for _ in 0..REJECTED_CALLS {
            let stream = connection.start_call("/etcdserverpb.Watch/Nothing")?;
            ensure!(!connection.wait_for_status(stream)?, "an unknown method has answered");
            connection.send_message(stream, &pb::WatchRequest::default(), false)?;
            connection.send(RST_STREAM, 0, stream, &NO_ERROR)?;
        }
        connection
            .call_range()
            .with_context(|| format!("{kind:?}, after {REJECTED_CALLS} refusals"))?;
    }
    Ok(())
}

/// A member that is shutting down must not keep connections open to wait for the remaining messages
/// of finished calls, because those connections would accept further calls and then drop them.
#[test]
fn w_04_shutdown_does_not_wait_for_watch_request_messages() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut connection = Http2Connection::connect(&cluster.client_address(0))?;
    let stream = connection.watch()?;
    cluster.stop(0)?;
    let mut reset = None;
    while let Ok(frame) = connection.read_frame() {
        if (frame.kind, frame.stream) == (RST_STREAM, stream) {
            reset = Some(frame.payload);
        }
    }
    ensure!(reset.as_deref() == Some(&NO_ERROR), "{reset:?}");
    Ok(())
}

#[test]
fn w_11_a_silent_lock_waiter_is_dequeued_at_its_deadline() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut client = Http2Connection::connect(&cluster.client_address(0))?;
    for id in 1..=3 {
        client.unary("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { ttl: 600, id })?;
    }
    let lock = |lease| LockRequest { name: "lock".into(), lease };
    client.unary(LOCK_PATH, &lock(1))?;
    let late = client.start_call_with(LOCK_PATH, &[("grpc-timeout", "300m")])?;
    client.send_message(late, &lock(2), true)?;
    ensure!(!client.wait_for_status(late)?, "two sessions own the lock");
    client.unary("/v3lockpb.Lock/Unlock", &UnlockRequest { key: "lock/1".into() })?;
    client.unary(LOCK_PATH, &lock(3))
}

#[test]
fn w_05_the_log_says_why_a_client_was_disconnected() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut pinging = Http2Connection::connect(&cluster.client_address(0))?;
    pinging.pings_until_goaway(no_op)?;
    let mut faulty = Http2Connection::connect(&cluster.client_address(0))?;
    faulty.send(DATA, 0, 0, &[])?;
    while faulty.read_frame_or_eof()?.is_some() {}
    cluster.stop(0)?;
    let log = cluster.log(0);
    for (client, reason) in [(pinging, "too_many_pings"), (faulty, "ProtocolError")] {
        let address = client.stream.local_addr()?.to_string();
        ensure!(log.lines().any(|line| line.contains(&address) && line.contains(reason)), "{log}");
    }
    Ok(())
}

#[test]
fn watch_responses_for_one_put_are_batched_into_one_frame() -> Result<()> {
    const WATCHER_COUNT: i64 = 100;
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--unsafe-no-fsync"])?;
    let mut connection =
        Http2Connection::connect(cluster.endpoint(0).trim_start_matches("http://"))?;
    let stream = connection.watch()?;
    let next_data = |connection: &mut Http2Connection| loop {
        let frame = connection.read_frame()?;
        if frame.stream == stream && frame.kind == DATA {
            return anyhow::Ok(frame.payload);
        }
    };
    let create = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
    let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    for _ in 1..WATCHER_COUNT {
        connection.send_message(stream, &create, false)?;
        next_data(&mut connection)?;
    }
    let put = pb::PutRequest { key: "key".into(), value: "changed".into(), ..Default::default() };
    connection.call("/etcdserverpb.KV/Put", &put, true)?;
    let mut data = next_data(&mut connection)?;
    let mut responses = Vec::new();
    while let Some([0, 0, 0, 0, length]) = data.first_chunk() {
        let end = 5 + usize::from(*length);
        responses.push(pb::WatchResponse::decode(&data[5..end])?);
        data.drain(..end);
    }
    assert_eq!(responses[0].events[0].kv.as_ref().map(|kv| &kv.value), Some(&put.value));
    let alike =
        (0..WATCHER_COUNT).map(|watch_id| pb::WatchResponse { watch_id, ..responses[0].clone() });
    assert_eq!(responses, alike.collect::<Vec<_>>());
    Ok(())
}
