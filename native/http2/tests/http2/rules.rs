//! Conformance tests: the rules of RFC 9113 for servers, each with its section.

use coracle_http2::{Connection, PREFACE, Reason};

use crate::frames::*;

type RawFrame = (u8, u8, u32, Vec<u8>);

fn head_with_field(name: &str, value: &str) -> Vec<u8> {
    [REQUEST_HEADER_BLOCK.to_vec(), literal_header_block(&[(name, value)])].concat()
}

fn encode_setting(name: u16, value: u32) -> Vec<u8> {
    [&name.to_be_bytes()[..], &value.to_be_bytes()].concat()
}

/// Sends the frames to a new connection; returns the first error.
fn send_frames(frames: &[RawFrame]) -> (TestConnection, Result<(), Reason>) {
    let mut pair = TestConnection::new();
    let result = frames
        .iter()
        .try_for_each(|(kind, flags, stream, payload)| pair.send(*kind, *flags, *stream, payload));
    (pair, result)
}

#[test]
fn connections_begin_with_the_preface_and_settings() {
    let now = std::time::Instant::now();
    let mut server = Connection::new(CONFIG, now);
    let greeting = Frame::parse(server.output());
    assert_eq!((greeting[0].kind, greeting[0].flags), (SETTINGS, 0), "3.4");
    let other = [b'x'; 24];
    assert_eq!(server.receive(&other, now), Err(Reason::ProtocolError), "3.4");
    let mut server = Connection::new(CONFIG, now);
    server.receive(PREFACE, now).unwrap();
    let ping = Frame::new(PING, 0, 0, &[0; 8]).bytes();
    assert_eq!(server.receive(&ping, now), Err(Reason::ProtocolError), "3.4");
}

#[test]
fn connection_errors_close_the_connection() {
    use Reason::*;
    let headers = |flags, stream| (HEADERS, flags, stream, REQUEST_HEADER_BLOCK.to_vec());
    let setting = |id, value| (SETTINGS, 0, 0, encode_setting(id, value));
    let open = || headers(END_HEADERS, 1);
    let data = |length| (DATA, 0, 1, vec![0; length]);
    for (rule, frames, reason) in [
        ("4.2 a frame is too large", vec![open(), data(20_001)], FrameSizeError),
        (
            "4.3 the block is invalid",
            vec![(HEADERS, NO_BODY_FLAGS, 1, vec![0x80])],
            CompressionError,
        ),
        (
            "4.3 another frame within a block",
            vec![headers(0, 1), (PING, 0, 0, vec![0; 8])],
            ProtocolError,
        ),
        ("5.1 data for an idle stream", vec![data(1)], ProtocolError),
        ("5.1 a reset of an idle stream", vec![(RST_STREAM, 0, 1, vec![0; 4])], ProtocolError),
        ("5.1 a window of an idle stream", vec![(WINDOW_UPDATE, 0, 1, vec![1; 4])], ProtocolError),
        ("5.1.1 an even number", vec![headers(NO_BODY_FLAGS, 2)], ProtocolError),
        ("5.1.1 a lower number", vec![headers(NO_BODY_FLAGS, 3), open()], ProtocolError),
        ("6.1 data for the connection", vec![(DATA, 0, 0, vec![1])], ProtocolError),
        ("6.1 too much padding", vec![open(), (DATA, PADDED, 1, vec![2, 0])], ProtocolError),
        (
            "6.2 too much padding",
            vec![(HEADERS, NO_BODY_FLAGS | PADDED, 1, vec![9; 3])],
            ProtocolError,
        ),
        ("6.2 headers for the connection", vec![headers(NO_BODY_FLAGS, 0)], ProtocolError),
        ("6.3 a priority of the connection", vec![(PRIORITY, 0, 0, vec![0; 5])], ProtocolError),
        ("6.3 a priority of another size", vec![(PRIORITY, 0, 1, vec![0; 4])], FrameSizeError),
        ("6.4 a reset of the connection", vec![(RST_STREAM, 0, 0, vec![0; 4])], ProtocolError),
        ("6.4 a reset of another size", vec![open(), (RST_STREAM, 0, 1, vec![0])], FrameSizeError),
        ("6.5 settings of a stream", vec![(SETTINGS, 0, 1, vec![])], ProtocolError),
        ("6.5 an answer with content", vec![(SETTINGS, ACK, 0, vec![0; 6])], FrameSizeError),
        ("6.5 part of a setting", vec![(SETTINGS, 0, 0, vec![0; 7])], FrameSizeError),
        ("6.5.2 a push that is no yes or no", vec![setting(2, 2)], ProtocolError),
        ("6.5.2 a large window", vec![setting(4, 1 << 31)], FlowControlError),
        ("6.5.2 a small frame", vec![setting(5, 16_383)], ProtocolError),
        ("6.5.2 a large frame", vec![setting(5, 1 << 24)], ProtocolError),
        ("6.6 a push", vec![(PUSH_PROMISE, END_HEADERS, 1, vec![0; 9])], ProtocolError),
        ("6.7 a ping of a stream", vec![(PING, 0, 1, vec![0; 8])], ProtocolError),
        ("6.7 a ping of another size", vec![(PING, 0, 0, vec![0; 7])], FrameSizeError),
        ("6.8 a farewell of a stream", vec![(GOAWAY, 0, 1, vec![0; 8])], ProtocolError),
        ("6.9 an empty increment", vec![(WINDOW_UPDATE, 0, 0, vec![0; 4])], ProtocolError),
        ("6.9 an increment of another size", vec![(WINDOW_UPDATE, 0, 0, vec![1])], FrameSizeError),
        (
            "6.9.1 the window overflows",
            vec![(WINDOW_UPDATE, 0, 0, vec![127; 4]); 2],
            FlowControlError,
        ),
        (
            "6.9.2 a stream's window overflows",
            vec![open(), (WINDOW_UPDATE, 0, 1, vec![127; 4]), setting(4, 1 << 30)],
            FlowControlError,
        ),
        ("6.10 no block to continue", vec![(CONTINUATION, 0, 1, vec![])], ProtocolError),
        (
            "6.10 another stream's block",
            vec![headers(0, 1), (CONTINUATION, END_HEADERS, 3, vec![])],
            ProtocolError,
        ),
    ] {
        assert_connection_error(rule, &frames, reason);
    }
}

/// Asserts that `frames`, which violate `rule`, cause a connection error with code `reason`.
fn assert_connection_error(rule: &str, frames: &[RawFrame], reason: Reason) {
    let (mut pair, result) = send_frames(frames);
    assert_eq!(result, Err(reason), "{rule}");
    let last = pair.drain_frames().pop().unwrap();
    assert_eq!((last.kind, &last.payload[4..]), (GOAWAY, &(reason as u32).to_be_bytes()[..]));
    assert_eq!(pair.send(PING, 0, 0, &[0; 8]), Err(reason), "{rule}: it stays so");
    assert!(pair.drain_frames().is_empty(), "{rule}: the reason is the last frame");
}

#[test]
fn stream_errors_reset_only_that_stream() {
    use Reason::*;
    let open = || (HEADERS, END_HEADERS, 1, REQUEST_HEADER_BLOCK.to_vec());
    let whole = || (HEADERS, NO_BODY_FLAGS, 1, REQUEST_HEADER_BLOCK.to_vec());
    let with =
        |name: &str, value: &str| vec![(HEADERS, NO_BODY_FLAGS, 1, head_with_field(name, value))];
    let sized = || (HEADERS, END_HEADERS, 1, head_with_field("content-length", "3"));
    let only =
        |fields: &[(&str, &str)]| vec![(HEADERS, NO_BODY_FLAGS, 1, literal_header_block(fields))];
    for (rule, frames, reason) in [
        ("5.1 data after the end", vec![whole(), (DATA, 0, 1, vec![0])], StreamClosed),
        ("5.1 headers after the end", vec![whole(), whole()], StreamClosed),
        ("6.9 an empty increment", vec![open(), (WINDOW_UPDATE, 0, 1, vec![0; 4])], ProtocolError),
        (
            "6.9.1 the window overflows",
            vec![open(), (WINDOW_UPDATE, 0, 1, vec![127; 4]), (WINDOW_UPDATE, 0, 1, vec![127; 4])],
            FlowControlError,
        ),
        (
            "6.9.1 more data than allowed",
            [vec![open()], vec![(DATA, 0, 1, vec![0; 20_000]); 6]].concat(),
            FlowControlError,
        ),
        ("8.1 trailers without an end", vec![open(), open()], ProtocolError),
        ("8.1 trailers with a method", vec![open(), whole()], ProtocolError),
        ("8.1.1 too much content", vec![sized(), (DATA, 0, 1, vec![0; 4])], ProtocolError),
        ("8.1.1 too little content", vec![sized(), (DATA, 1, 1, vec![0; 2])], ProtocolError),
        ("8.1.1 no content", with("content-length", "3"), ProtocolError),
        (
            "8.1.1 trailers instead of content",
            vec![sized(), (HEADERS, NO_BODY_FLAGS, 1, literal_header_block(&[("a", "b")]))],
            ProtocolError,
        ),
        ("8.1.1 no number", with("content-length", "+3"), ProtocolError),
        ("8.2.1 capitals", with("Name", "x"), ProtocolError),
        ("8.2.1 a space in a name", with("a b", "x"), ProtocolError),
        ("8.2.1 an empty name", with("", "x"), ProtocolError),
        ("8.2.1 a line end", with("name", "x\ny"), ProtocolError),
        ("8.2.1 a zero", with("name", "x\0y"), ProtocolError),
        ("8.2.2 a field of HTTP/1", with("connection", "close"), ProtocolError),
        ("8.2.2 an encoding of HTTP/1", with("transfer-encoding", "chunked"), ProtocolError),
        ("8.2.2 te", with("te", "gzip"), ProtocolError),
        (
            "8.3 a pseudo-header after others",
            vec![(HEADERS, NO_BODY_FLAGS, 1, [head_with_field("a", "b"), vec![0x84]].concat())],
            ProtocolError,
        ),
        ("8.3 an unknown pseudo-header", only(&[(":status", "200")]), ProtocolError),
        (
            "8.3.1 two paths",
            vec![(HEADERS, NO_BODY_FLAGS, 1, vec![0x83, 0x86, 0x84, 0x84])],
            ProtocolError,
        ),
        ("8.3.1 no path", vec![(HEADERS, NO_BODY_FLAGS, 1, vec![0x83, 0x86])], ProtocolError),
        ("8.3.1 no method", vec![(HEADERS, NO_BODY_FLAGS, 1, vec![0x84, 0x86])], ProtocolError),
        (
            "8.3.1 an empty path",
            only(&[(":method", "GET"), (":scheme", "http"), (":path", "")]),
            ProtocolError,
        ),
        (
            "8.5 CONNECT with a path",
            vec![(
                HEADERS,
                NO_BODY_FLAGS,
                1,
                [literal_header_block(&[(":method", "CONNECT")]), vec![0x84]].concat(),
            )],
            ProtocolError,
        ),
    ] {
        assert_stream_error(rule, &frames, reason);
    }
}

/// Asserts that `frames`, which violate `rule`, reset only stream 1, with code `reason`.
fn assert_stream_error(rule: &str, frames: &[RawFrame], reason: Reason) {
    let (mut pair, result) = send_frames(frames);
    assert_eq!(result, Ok(()), "{rule}");
    let reset = Frame::new(RST_STREAM, 0, 1, &(reason as u32).to_be_bytes());
    assert!(pair.drain_frames().contains(&reset), "{rule}");
    assert_eq!(pair.server.open_streams(), 0, "{rule}");
    while pair.server.accept().is_some() {}
    // The connection is still usable.
    let next = pair.request(3, NO_BODY_FLAGS);
    pair.respond(next, b"data");
    assert_eq!(pair.drain_frames().len(), 3, "{rule}");
}

#[test]
fn unusual_but_valid_frames_are_accepted() {
    let mut pair = TestConnection::new();
    for (kind, flags, stream, payload) in [
        (0xee, 0xff, 7, vec![1; 100]),             // 4.1: an unknown frame
        (SETTINGS, 0, 0, encode_setting(0xee, 1)), // 6.5.2: an unknown setting
        (PRIORITY, 0, 9, vec![0; 5]),              // 6.3: priority of an idle stream
        (PING, 0xf0, 0x8000_0000, b"12345678".to_vec()), // 4.1: reserved bits
    ] {
        pair.send(kind, flags, stream, &payload).unwrap();
    }
    let frames = pair.drain_frames();
    assert_eq!(frames, [Frame::new(SETTINGS, ACK, 0, &[]), Frame::new(PING, ACK, 0, b"12345678"),]);
    // RFC 9113, 6.1 and 6.2: padding, and priority fields, which are ignored.
    let padded = [&[2, 0, 0, 0, 0, 0][..], REQUEST_HEADER_BLOCK, &[0, 0]].concat();
    pair.send(HEADERS, END_HEADERS | PADDED | 0x20, 1, &padded).unwrap();
    let stream = pair.server.accept().unwrap().stream;
    pair.send(DATA, PADDED, 1, &[3, b'a', b'b', 0, 0, 0]).unwrap();
    // RFC 9113, 8.1: trailers.
    pair.send(HEADERS, NO_BODY_FLAGS, 1, &literal_header_block(&[("checksum", "1")])).unwrap();
    assert_eq!(pair.read(stream).unwrap(), b"ab");
    // RFC 9113, 4.3: a header block split across several frames.
    pair.send(HEADERS, END_STREAM, 3, &REQUEST_HEADER_BLOCK[..1]).unwrap();
    pair.send(CONTINUATION, 0, 3, &REQUEST_HEADER_BLOCK[1..2]).unwrap();
    pair.send(CONTINUATION, END_HEADERS, 3, &REQUEST_HEADER_BLOCK[2..]).unwrap();
    assert_eq!(pair.server.accept().unwrap().head.path(), b"/");
}

/// Old gRPC clients send a target such as `endpoint://client/…` as the authority.
#[test]
fn w_01_an_authority_may_be_any_string() {
    let mut pair = TestConnection::new();
    let fields = [(":authority", "endpoint://client-1/127.0.0.1:2379"), ("te", "trailers")];
    pair.send(
        HEADERS,
        NO_BODY_FLAGS,
        1,
        &[REQUEST_HEADER_BLOCK, &literal_header_block(&fields)].concat(),
    )
    .unwrap();
    let head = pair.server.accept().unwrap().head;
    assert_eq!(head.authority(), fields[0].1.as_bytes());
    assert_eq!(head.get("te"), Some(&b"trailers"[..]));
    assert_eq!(head.fields().count(), 1);
}

#[test]
fn streams_beyond_the_concurrency_limit_are_refused() {
    let mut pair = TestConnection::new();
    let first = pair.request(1, NO_BODY_FLAGS);
    for stream in (3..21).step_by(2) {
        pair.request(stream, NO_BODY_FLAGS);
    }
    pair.send(HEADERS, NO_BODY_FLAGS, 21, REQUEST_HEADER_BLOCK).unwrap();
    assert_eq!(pair.drain_frames(), [Frame::new(RST_STREAM, 0, 21, &[0, 0, 0, 7])], "5.1.2");
    assert!(pair.server.accept().is_none());
    pair.respond(first, b"");
    pair.request(23, NO_BODY_FLAGS);
}

/// RFC 9113, 5.1: the client's frames may have been in flight when the stream was reset.
#[test]
fn late_frames_of_a_stream_that_the_server_has_reset_are_ignored() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, END_HEADERS);
    pair.respond(stream, b"no");
    let frames = pair.drain_frames();
    // RFC 9113, 8.1: after a complete response, RST_STREAM tells the client to stop sending.
    assert_eq!(frames.last(), Some(&Frame::new(RST_STREAM, 0, 1, &[0; 4])));
    pair.send(DATA, 0, 1, &[1; 1000]).unwrap();
    pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]).unwrap();
    pair.send(HEADERS, NO_BODY_FLAGS, 1, &literal_header_block(&[("a", "b")])).unwrap();
    pair.send(RST_STREAM, 0, 1, &[0; 4]).unwrap();
    assert!(pair.drain_frames().is_empty());
    // Once both sides have ended the stream, no data may follow.
    let stream = pair.request(3, NO_BODY_FLAGS);
    pair.respond(stream, b"yes");
    pair.drain_frames();
    pair.send(DATA, 0, 3, &[1]).unwrap();
    assert_eq!(pair.drain_frames(), [Frame::new(RST_STREAM, 0, 3, &[0, 0, 0, 5])]);
}

#[test]
fn graceful_shutdown_serves_requests_in_flight() {
    let mut pair = TestConnection::new();
    let first = pair.request(1, NO_BODY_FLAGS);
    pair.server.graceful_shutdown();
    let frames = pair.drain_frames();
    let [announcement, ping] = &frames[..] else { panic!("{frames:?}") };
    assert_eq!(announcement.payload, [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0], "6.8");
    let second = pair.request(3, NO_BODY_FLAGS);
    pair.send(PING, ACK, 0, &ping.payload).unwrap();
    assert_eq!(pair.drain_frames(), [Frame::new(GOAWAY, 0, 0, &[0, 0, 0, 3, 0, 0, 0, 0])]);
    pair.send(HEADERS, NO_BODY_FLAGS, 5, REQUEST_HEADER_BLOCK).unwrap();
    assert!(pair.server.accept().is_none(), "the client knows that this is not served");
    pair.respond(first, b"1");
    assert!(!pair.server.is_finished());
    pair.respond(second, b"2");
    assert!(pair.server.is_finished());
}

#[test]
fn a_client_that_sends_goaway_receives_its_responses() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, NO_BODY_FLAGS);
    pair.send(GOAWAY, 0, 0, &[0; 8]).unwrap();
    assert!(!pair.server.is_finished());
    pair.respond(stream, b"x");
    assert!(pair.server.is_finished());
}
