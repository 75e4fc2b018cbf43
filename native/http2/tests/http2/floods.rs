//! Tests that known HTTP/2 flood attacks hit a limit and get the right error code.

use std::time::Duration;

use coracle_http2::{Config, HeaderBlock, Reason};

use crate::frames::*;

/// A frame count above the flood limit for one second without progress.
const FLOOD_FRAMES: usize = 20_000;

/// Sends the next frames of a flood, given the iteration number.
type FloodStep<'a> = &'a dyn Fn(&mut TestConnection, u32) -> Result<(), Reason>;

/// Repeats `step` until the connection ends.
fn flood(
    pair: &mut TestConnection,
    step: impl Fn(&mut TestConnection, u32) -> Result<(), Reason>,
) -> Option<Reason> {
    for number in 0..FLOOD_FRAMES as u32 {
        if let Err(reason) = step(pair, number) {
            return Some(reason);
        }
        pair.drain_frames();
    }
    None
}

#[test]
fn w_04_frames_without_progress_are_limited() {
    let window = |pair: &mut TestConnection| pair.send(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 1]);
    let steps: [(&str, FloodStep<'_>); 8] = [
        ("pings", &|pair, _| pair.send(PING, 0, 0, &[0; 8])),
        ("settings", &|pair, _| pair.send(SETTINGS, 0, 0, &[])),
        ("priorities", &|pair, _| pair.send(PRIORITY, 0, 1, &[0; 5])),
        ("unknown frames", &|pair, _| pair.send(0xee, 0, 0, &[])),
        ("window updates", &|pair, _| window(pair)),
        ("empty data", &|pair, _| pair.send(DATA, 0, 1, &[])),
        ("requests that are reset at once", &|pair, number| {
            pair.send(HEADERS, END_HEADERS, 2 * number + 3, REQUEST_HEADER_BLOCK)?;
            pair.send(RST_STREAM, 0, 2 * number + 3, &[0, 0, 0, 8])
        }),
        ("requests that the server must reset", &|pair, number| {
            pair.send(HEADERS, END_HEADERS, 2 * number + 3, REQUEST_HEADER_BLOCK)?;
            pair.send(WINDOW_UPDATE, 0, 2 * number + 3, &[0; 4])
        }),
    ];
    for (name, step) in steps {
        let mut pair = TestConnection::new();
        pair.request(1, END_HEADERS);
        assert_eq!(flood(&mut pair, step), Some(Reason::EnhanceYourCalm), "{name}");
    }
}

#[test]
fn w_04_frames_without_progress_are_accepted_at_a_low_rate() {
    let mut pair = TestConnection::new();
    let ended = flood(&mut pair, |pair, _| {
        pair.advance_clock(Duration::from_millis(1));
        pair.send(PING, 0, 0, &[0; 8])
    });
    assert_eq!(ended, None);
}

#[test]
fn w_04_a_client_may_cancel_many_calls_at_once() {
    let mut pair = TestConnection::new();
    for number in 0..1_000 {
        pair.send(HEADERS, END_HEADERS, 2 * number + 1, REQUEST_HEADER_BLOCK).unwrap();
        pair.send(RST_STREAM, 0, 2 * number + 1, &[0, 0, 0, 8]).unwrap();
    }
    assert!(pair.server.accept().is_none(), "the host never sees them");
    pair.request(9_999, NO_BODY_FLAGS);
}

#[test]
fn w_04_calls_that_timed_out_during_a_stall_are_not_a_flood() {
    let mut pair = TestConnection::new();
    pair.advance_clock(Duration::from_secs(2));
    let ended = flood(&mut pair, |pair, number| {
        pair.send(HEADERS, NO_BODY_FLAGS, 2 * number + 1, REQUEST_HEADER_BLOCK)?;
        pair.send(WINDOW_UPDATE, 0, 2 * number + 1, &[0, 0, 0, 5])?;
        pair.send(RST_STREAM, 0, 2 * number + 1, &[0, 0, 0, 8])
    });
    assert_eq!(ended, None);
}

#[test]
fn w_04_resets_are_limited_after_any_idle_period() {
    let mut pair = TestConnection::new();
    pair.request(1, NO_BODY_FLAGS);
    pair.advance_clock(Duration::from_secs(86_400));
    let resets = Frame::new(RST_STREAM, 0, 1, &[0, 0, 0, 8]).bytes().repeat(1_000_001);
    assert_eq!(pair.server.receive(&resets, pair.now), Err(Reason::EnhanceYourCalm));
}

#[test]
fn w_04_total_size_of_large_heads_is_limited() {
    let config = Config { max_header_list: 1 << 20, max_concurrent_streams: 1000, ..CONFIG };
    let mut pair = TestConnection::with_config(config);
    // This header block decodes to about 1 MB.
    let large = [REQUEST_HEADER_BLOCK, b"\x40\x01a\x7f\x01", &[b'x'; 128], &[0xbe; 6400]].concat();
    let is_accepted = |pair: &mut TestConnection, number: u32| {
        pair.send(HEADERS, NO_BODY_FLAGS, 2 * number + 1, &large).unwrap();
        pair.server.accept().is_some()
    };
    assert_eq!((0..100).find(|number| !is_accepted(&mut pair, *number)), Some(66));
    pair.request(201, NO_BODY_FLAGS);
    pair.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]).unwrap();
    assert!(is_accepted(&mut pair, 101));
}

#[test]
fn w_11_aborting_does_not_wait_for_a_client_that_does_not_read() {
    let mut pair = TestConnection::new();
    let stream = pair.request(1, NO_BODY_FLAGS);
    pair.respond(stream, &[0; 100_000]);
    pair.drain_frames();
    pair.server.abort(stream, &HeaderBlock::with_status(200), &HeaderBlock::new());
    assert_eq!(pair.drain_frames(), [Frame::new(RST_STREAM, 0, 1, &[0, 0, 0, 8])]);
}

#[test]
fn w_04_header_blocks_are_limited() {
    for part in [&b""[..], &[0x84; 1000]] {
        let mut pair = TestConnection::new();
        pair.send(HEADERS, 0, 1, REQUEST_HEADER_BLOCK).unwrap();
        let ended = flood(&mut pair, |pair, _| pair.send(CONTINUATION, 0, 1, part));
        assert_eq!(ended, Some(Reason::EnhanceYourCalm), "parts of {} bytes", part.len());
    }
}

#[test]
fn w_04_a_request_with_too_many_headers_gets_431() {
    let mut pair = TestConnection::new();
    // One long field, which is then referenced repeatedly with one byte each time.
    let long =
        [REQUEST_HEADER_BLOCK, b"\x40\x01a\x7f\xd9\x03", &[b'x'; 600], &[0xbe; 1000]].concat();
    pair.send(HEADERS, NO_BODY_FLAGS, 1, &long).unwrap();
    assert!(pair.server.accept().is_none());
    let frames = pair.drain_frames();
    assert_eq!((frames[0].kind, frames[0].flags), (HEADERS, NO_BODY_FLAGS));
    assert!(frames[0].payload.ends_with(b"431"), "{frames:?}");
    pair.request(3, NO_BODY_FLAGS);
}

/// Responses in tiny frames would cost the server far more than the client.
#[test]
fn w_04_a_window_that_grows_byte_by_byte_is_limited() {
    let mut pair = TestConnection::new();
    pair.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]).unwrap();
    let stream = pair.request(1, NO_BODY_FLAGS);
    pair.respond(stream, &[0; 100_000]);
    let ended = flood(&mut pair, |pair, _| pair.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]));
    assert_eq!(ended, Some(Reason::EnhanceYourCalm));
}

#[test]
fn w_04_a_client_that_does_not_read_gets_backpressure() {
    let mut pair = TestConnection::new();
    for number in 0..9_000 {
        pair.send(PING, 0, 0, &[0; 8]).unwrap();
        assert!(pair.server.wants_read(), "after {number} pings");
    }
    for number in 0..9_000 {
        let stream = pair.request(2 * number + 1, NO_BODY_FLAGS);
        pair.server.send_head(stream, &HeaderBlock::with_status(200).with("a", &[b'x'; 40]), true);
    }
    assert!(!pair.server.wants_read());
    pair.drain_frames();
    assert!(pair.server.wants_read());
}
