//! Protocol violations for the test client to send, each labelled with its RFC 9113 section.

use super::servers::LIMITS;
use super::{request_header_block, settings_frame};
use crate::frames::*;

/// The ID of one stream in each state; 0 if the connection has no stream in that state.
pub(super) struct StreamsByState {
    /// The next unused stream ID.
    pub(super) idle: u32,
    /// A stream whose request has not ended.
    pub(super) open: u32,
    /// A stream whose request has ended, but not its response.
    pub(super) half_closed: u32,
    /// A stream whose request and response have both ended.
    pub(super) closed: u32,
    /// A stream that the client has reset.
    pub(super) cancelled: u32,
}

pub(super) type Fault = (&'static str, Vec<Frame>);

/// The faults that are possible with these streams.
pub(super) fn faults(streams: &StreamsByState) -> Vec<Fault> {
    let StreamsByState { idle, open, half_closed, closed, cancelled } = *streams;
    let data = |stream| Frame::new(DATA, 0, stream, b"x");
    let trailers =
        |stream, flags| Frame::new(HEADERS, flags, stream, &literal_header_block(&[("a", "b")]));
    let window = |stream, more: u32| Frame::new(WINDOW_UPDATE, 0, stream, &more.to_be_bytes());
    let of_streams = [
        ("4.2 a frame is too large", Frame::new(DATA, 0, open, &[0; 20_001])),
        ("5.1 data after the request's end", data(half_closed)),
        ("5.1 headers after the request's end", trailers(half_closed, NO_BODY_FLAGS)),
        ("5.1 data on a closed stream", data(closed)),
        ("5.1 headers on a closed stream", trailers(closed, NO_BODY_FLAGS)),
        ("5.1 data after the client's reset", data(cancelled)),
        ("6.1 too much padding", Frame::new(DATA, PADDED, open, &[2, 0])),
        ("6.1 no length of the padding", Frame::new(DATA, PADDED, open, &[])),
        ("6.3 a priority of another size", Frame::new(PRIORITY, 0, open, &[0; 4])),
        ("6.4 a reset of another size", Frame::new(RST_STREAM, 0, open, &[0])),
        ("6.9 an empty increment for a stream", window(open, 0)),
        ("8.1 trailers without an end", trailers(open, END_HEADERS)),
        ("8.1 trailers with a method", Frame::new(HEADERS, NO_BODY_FLAGS, open, &[0x83])),
        ("8.4 a push", Frame::new(PUSH_PROMISE, END_HEADERS, open, &[0, 0, 0, 2, 0x82])),
    ];
    let of_streams = of_streams.into_iter().filter(|(_, frame)| frame.stream != 0);
    let request =
        |stream, flags| Frame::new(HEADERS, flags, stream, &request_header_block("/hold", &[]));
    let others = [
        ("4.3 an invalid block", Frame::new(HEADERS, NO_BODY_FLAGS, idle, &[0x80])),
        ("5.1 data on an idle stream", data(idle)),
        ("5.1 a reset of an idle stream", Frame::new(RST_STREAM, 0, idle, &[0; 4])),
        ("5.1 a window of an idle stream", window(idle, 1)),
        ("5.1.1 an even number", request(idle + 1, NO_BODY_FLAGS)),
        ("6.1 data on stream 0", data(0)),
        ("6.2 headers on stream 0", request(0, NO_BODY_FLAGS)),
        ("6.3 a priority of stream 0", Frame::new(PRIORITY, 0, 0, &[0, 0, 0, 1, 0])),
        ("6.4 a reset of stream 0", Frame::new(RST_STREAM, 0, 0, &[0; 4])),
        ("6.5 settings of a stream", Frame::new(SETTINGS, 0, 1, &[])),
        ("6.5 an answer with content", Frame::new(SETTINGS, ACK, 0, &[0; 6])),
        ("6.5 part of a setting", Frame::new(SETTINGS, 0, 0, &[0; 7])),
        ("6.5.2 a push that is no yes or no", settings_frame(2, 2)),
        ("6.5.2 a large window", settings_frame(4, 1 << 31)),
        ("6.5.2 a large frame", settings_frame(5, 1 << 24)),
        ("6.7 a ping of a stream", Frame::new(PING, 0, 1, &[0; 8])),
        ("6.7 a ping of another size", Frame::new(PING, 0, 0, &[0; 7])),
        ("6.8 a short GOAWAY", Frame::new(GOAWAY, 0, 0, &[0; 7])),
        ("6.9 an empty increment", window(0, 0)),
        ("6.9 an increment of another size", Frame::new(WINDOW_UPDATE, 0, 0, &[1])),
        ("6.10 no block to continue", Frame::new(CONTINUATION, END_HEADERS, idle, &[])),
    ];
    let single = of_streams.chain(others).chain(malformed_headers(idle));
    single.map(|(name, frame)| (name, vec![frame])).chain(multi_frame_faults(idle)).collect()
}

/// HEADERS frames that open a new request with malformed headers.
fn malformed_headers(stream: u32) -> Vec<(&'static str, Frame)> {
    let with = |name, value| request_header_block("/0", &[(name, value)]);
    let blocks = [
        ("8.1.1 no content", with("content-length", "3")),
        ("8.1.1 no number", with("content-length", "x")),
        ("8.2.1 capitals", with("Name", "x")),
        ("8.2.1 a line end", with("name", "x\ny")),
        ("8.2.2 a field of HTTP/1", with("connection", "close")),
        ("8.2.2 te", with("te", "gzip")),
        (
            "8.3 a pseudo-header after others",
            request_header_block("/0", &[("a", "b"), (":authority", "c")]),
        ),
        ("8.3 a status", with(":status", "200")),
        ("8.3 an unknown pseudo-header", with(":other", "x")),
        ("8.3.1 two paths", with(":path", "/1")),
        ("8.3.1 no path", vec![0x83, 0x86]),
        ("8.3.1 no method", vec![0x86, 0x84]),
        ("8.3.1 no scheme", vec![0x83, 0x84]),
        ("8.3.1 an empty path", request_header_block("", &[])),
        (
            "10.5.1 a large head",
            request_header_block("/0", &[("name", "x".repeat(100).as_str()); 40]),
        ),
    ];
    blocks.map(|(name, block)| (name, Frame::new(HEADERS, NO_BODY_FLAGS, stream, &block))).into()
}

/// Faults that need several frames.
fn multi_frame_faults(idle: u32) -> Vec<Fault> {
    let request =
        |stream, flags| Frame::new(HEADERS, flags, stream, &request_header_block("/hold", &[]));
    let open = |stream| request(stream, END_HEADERS);
    let sized = Frame::new(
        HEADERS,
        END_HEADERS,
        idle,
        &request_header_block("/0", &[("content-length", "3")]),
    );
    let max_update = |stream| Frame::new(WINDOW_UPDATE, 0, stream, &[127, 255, 255, 255]);
    let half = |stream| Frame::new(DATA, 0, stream, &[0; LIMITS.stream_window as usize / 2]);
    let fill = |stream| [open(stream), half(stream), half(stream)];
    let new = |count: u32| (0..count).map(move |number| idle + 2 * number);
    vec![
        ("4.3 a ping within a block", vec![request(idle, 0), Frame::new(PING, 0, 0, &[0; 8])]),
        ("5.1.1 a lower number", vec![open(idle + 2), open(idle)]),
        ("5.1.2 too many streams", new(LIMITS.max_concurrent_streams + 1).map(open).collect()),
        ("6.9.1 the connection's window overflows", vec![max_update(0), max_update(0)]),
        ("6.9.1 a stream's window overflows", vec![open(idle), max_update(idle), max_update(idle)]),
        ("6.9.1 more than the stream's window", [&fill(idle)[..], &[half(idle)]].concat()),
        ("6.9.1 more than the connection's window", new(4).flat_map(fill).collect()),
        (
            "6.9.2 settings make a window overflow",
            vec![settings_frame(4, 0), open(idle), max_update(idle), settings_frame(4, 1)],
        ),
        (
            "6.10 another stream's block",
            vec![request(idle, 0), Frame::new(CONTINUATION, END_HEADERS, idle + 2, &[])],
        ),
        ("8.1.1 too much content", vec![sized.clone(), Frame::new(DATA, 0, idle, &[0; 4])]),
        ("8.1.1 too little content", vec![sized, Frame::new(DATA, END_STREAM, idle, &[0; 2])]),
    ]
}
