//! Flow control in both directions (RFC 9113, 5.2 and 6.9).

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use coracle_http2::{HeaderBlock, StreamClosedError};

use crate::frames::*;

/// The number of bytes in the data frames, and whether the response has ended.
fn summarize_data_frames(frames: &[Frame]) -> (usize, bool) {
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
    assert_eq!(summarize_data_frames(&pair.drain_frames()), (10, false));
    assert_eq!(pair.server.queued_bytes(stream), 15);
    assert!(pair.server.poll_ready(stream, &noop_context()).is_pending());
    // RFC 9113, 6.9.2: a smaller initial window size makes the stream's window negative, and no
    // data is sent until it is positive again.
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 5]).unwrap();
    pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 5]).unwrap();
    assert_eq!(summarize_data_frames(&pair.drain_frames()), (0, false));
    pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 14]).unwrap();
    assert_eq!(summarize_data_frames(&pair.drain_frames()), (14, false));
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 6]).unwrap();
    assert_eq!(summarize_data_frames(&pair.drain_frames()), (1, true));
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
    assert_eq!(summarize_data_frames(&pair.drain_frames()).0, 65_535, "the initial window");
    let mut sent = 65_535;
    while sent < 150_000 {
        pair.send(WINDOW_UPDATE, 0, 0, &[0, 0, 0x40, 0]).unwrap();
        let frames = pair.drain_frames();
        assert!(frames.iter().all(|frame| frame.payload.len() <= 16_384), "6.5.2");
        assert!(summarize_data_frames(&frames).0 > 0);
        sent += summarize_data_frames(&frames).0;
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
    assert!(pair.drain_frames().is_empty(), "nothing is taken yet");
    assert_eq!(pair.read(stream).unwrap().len(), sent);
    let frames = pair.drain_frames();
    assert!(frames.iter().all(|frame| frame.kind == WINDOW_UPDATE));
    assert!(frames.contains(&Frame::new(WINDOW_UPDATE, 0, 1, &100_000_u32.to_be_bytes())));
    // Discarded body data is returned to the window immediately.
    pair.server.discard_body(stream);
    for _ in 0..100 {
        pair.send(DATA, 0, 1, &[1; 20_000]).unwrap();
    }
    assert!(pair.server.poll_data(stream, &noop_context()).is_pending());
    pair.send(DATA, END_STREAM, 1, &[]).unwrap();
    assert_eq!(pair.server.poll_data(stream, &noop_context()), Poll::Ready(None));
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
fn a_reset_stream_is_reported_to_the_host_as_closed() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, END_HEADERS);
    assert!(pair.server.poll_closed(stream, &noop_context()).is_pending());
    pair.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]).unwrap();
    assert!(pair.server.poll_closed(stream, &noop_context()).is_ready());
    assert_eq!(
        pair.server.poll_ready(stream, &noop_context()),
        Poll::Ready(Err(StreamClosedError))
    );
    assert_eq!(pair.read(stream), Err(StreamClosedError));
    pair.respond(stream, b"late");
    assert!(pair.drain_frames().is_empty());
}

/// RFC 7541, 4.2: when the client reduces the table size, the server acknowledges it with a size
/// update.
#[test]
fn a_reduced_header_table_size_is_acknowledged_once() {
    let mut pair = TestConnection::new();
    pair.send(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]).unwrap();
    pair.drain_frames();
    for (number, first) in [(1, 0x20), (3, 0x88)] {
        let stream = pair.request(number, NO_BODY_FLAGS);
        pair.respond(stream, b"");
        assert_eq!(pair.drain_frames()[0].payload[0], first);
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
fn a_writable_streams_task_is_woken_on_reset() {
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
