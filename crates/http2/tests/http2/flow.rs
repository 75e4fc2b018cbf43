//! Flow control in both directions (RFC 9113, 5.2 and 6.9).

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use coracle_http2::{HeaderBlock, StreamGone};

use crate::frames::*;

/// The number of bytes in the data frames, and whether the response has ended.
fn data(frames: &[Frame]) -> (usize, bool) {
    let data = frames.iter().filter(|frame| frame.kind == DATA);
    let ended = frames
        .iter()
        .any(|frame| matches!(frame.kind, DATA | HEADERS) && frame.flags & END_STREAM != 0);
    (data.map(|frame| frame.payload.len()).sum(), ended)
}

#[test]
fn a_response_waits_for_the_streams_window() {
    let mut pair = TestConnection::new();
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 10]).unwrap();
    let stream = pair.request(1, NO_BODY_FLAGS);
    pair.respond(stream, &[7; 25]);
    assert_eq!(data(&pair.frames()), (10, false));
    assert_eq!(pair.server.queued_bytes(stream), 15);
    assert!(pair.server.poll_ready(stream, &context()).is_pending());
    // 6.9.2: the window becomes negative, and must become positive again.
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 5]).unwrap();
    pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 5]).unwrap();
    assert_eq!(data(&pair.frames()), (0, false));
    pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 14]).unwrap();
    assert_eq!(data(&pair.frames()), (14, false));
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 6]).unwrap();
    assert_eq!(data(&pair.frames()), (1, true));
    assert_eq!(pair.server.open_streams(), 0);
}

#[test]
fn responses_share_the_connections_window() {
    let mut pair = TestConnection::new();
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 16, 0, 0]).unwrap();
    let streams = [1, 3, 5].map(|number| pair.request(number, NO_BODY_FLAGS));
    for stream in streams {
        pair.server.send_head(stream, &HeaderBlock::with_status(200), false);
        pair.server.send_data(stream, &[1; 50_000], true);
    }
    assert_eq!(data(&pair.frames()).0, 65_535, "the initial window");
    let mut sent = 65_535;
    while sent < 150_000 {
        pair.send(WINDOW_UPDATE, 0, 0, &[0, 0, 0x40, 0]).unwrap();
        let frames = pair.frames();
        assert!(frames.iter().all(|frame| frame.payload.len() <= 16_384), "6.5.2");
        assert!(data(&frames).0 > 0);
        sent += data(&frames).0;
    }
    assert_eq!((sent, pair.server.open_streams()), (150_000, 0));
}

#[test]
fn consumed_data_reopens_the_receive_window() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, END_HEADERS);
    let mut sent = 0;
    for _ in 0..5 {
        pair.send(DATA, 0, 1, &[1; 20_000]).unwrap();
        sent += 20_000;
    }
    assert!(pair.frames().is_empty(), "nothing is taken yet");
    assert_eq!(pair.read(stream).unwrap().len(), sent);
    let frames = pair.frames();
    assert!(frames.iter().all(|frame| frame.kind == WINDOW_UPDATE));
    assert!(frames.contains(&Frame::new(WINDOW_UPDATE, 0, 1, &100_000_u32.to_be_bytes())));
    // Discarded body data is returned to the window immediately.
    pair.server.discard_body(stream);
    for _ in 0..100 {
        pair.send(DATA, 0, 1, &[1; 20_000]).unwrap();
    }
    assert!(pair.server.poll_data(stream, &context()).is_pending());
    pair.send(DATA, END_STREAM, 1, &[]).unwrap();
    assert_eq!(pair.server.poll_data(stream, &context()), Poll::Ready(None));
}

/// Requests that get a response before their body is read must not use up the connection's window.
#[test]
fn unread_data_of_ended_streams_is_returned_to_the_window() {
    let mut pair = TestConnection::new();
    for number in 0..100 {
        let stream = pair.request(2 * number + 1, END_HEADERS);
        pair.send(DATA, END_STREAM, 2 * number + 1, &[1; 20_000]).unwrap();
        pair.respond(stream, b"");
    }
}

#[test]
fn a_reset_stream_is_gone_for_the_host() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, END_HEADERS);
    assert!(pair.server.poll_gone(stream, &context()).is_pending());
    pair.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]).unwrap();
    assert!(pair.server.poll_gone(stream, &context()).is_ready());
    assert_eq!(pair.server.poll_ready(stream, &context()), Poll::Ready(Err(StreamGone)));
    assert_eq!(pair.read(stream), Err(StreamGone));
    pair.respond(stream, b"late");
    assert!(pair.frames().is_empty());
}

/// RFC 7541, 4.2: when the client reduces the table size, the server acknowledges it with a size
/// update.
#[test]
fn a_smaller_header_table_is_confirmed_once() {
    let mut pair = TestConnection::new();
    pair.send(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]).unwrap();
    pair.frames();
    for (number, first) in [(1, 0x20), (3, 0x88)] {
        let stream = pair.request(number, NO_BODY_FLAGS);
        pair.respond(stream, b"");
        assert_eq!(pair.frames()[0].payload[0], first);
    }
}

/// Counts how often its task is woken.
#[derive(Default)]
struct WakeCounter(AtomicU32);

impl Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A task that is waiting for the host's own events, not for the client, must still be woken when
/// the client resets the stream.
#[test]
fn a_task_that_could_send_is_woken_when_the_stream_ends() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, NO_BODY_FLAGS);
    pair.server.send_head(stream, &HeaderBlock::with_status(200), false);
    let woken = Arc::new(WakeCounter::default());
    let waker = Waker::from(woken.clone());
    assert!(pair.server.poll_ready(stream, &Context::from_waker(&waker)).is_ready());
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    pair.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]).unwrap();
    assert_eq!(woken.0.load(Ordering::Relaxed), 1);
}
