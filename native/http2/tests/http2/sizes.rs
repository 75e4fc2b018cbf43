//! Tests of multiplexing and buffering with large requests and responses.

use std::task::Poll;

use bytes::Bytes;
use coracle_http2::{Config, HeaderBlock, Reason, StreamKey};

use crate::frames::*;

const MIB: usize = 1024 * 1024;
/// Upper bound on the size of one write.
const MAX_WRITE_BYTES: usize = 260 * 1024;

/// Creates a connection whose client has a window of `stream` bytes per stream, and `connection`
/// bytes more than the default for the connection.
fn with_windows(stream: u32, connection: u32) -> TestConnection {
    let mut pair = TestConnection::with_config(Config { max_concurrent_streams: 1000, ..CONFIG });
    pair.send(SETTINGS, 0, 0, &[&[0, 4][..], &stream.to_be_bytes()].concat()).unwrap();
    if connection > 0 {
        pair.send(WINDOW_UPDATE, 0, 0, &connection.to_be_bytes()).unwrap();
    }
    pair.drain_frames();
    pair
}

/// Opens a request and starts its response with `data`.
fn start_response(pair: &mut TestConnection, number: u32, data: &Bytes) -> StreamKey {
    let stream = pair.request(number, NO_BODY_FLAGS);
    pair.server.send_head(stream, &HeaderBlock::with_status(200), false);
    pair.server.send_bytes(stream, data.clone());
    stream
}

fn zeroes(length: usize) -> Bytes {
    vec![0; length].into()
}

/// The stream ID of each DATA frame.
fn data_stream_ids(frames: &[Frame]) -> Vec<u32> {
    frames.iter().filter(|frame| frame.kind == DATA).map(|frame| frame.stream).collect()
}

#[test]
fn a_large_response_is_not_copied_before_the_host_writes_it() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    let data: Bytes = (0..2 * MIB).map(|index| (index % 251) as u8).collect();
    let stream = start_response(&mut pair, 1, &data);
    let mut written = Vec::new();
    while pair.server.poll_ready(stream, &noop_context()).is_pending() {
        assert!(!data.is_unique(), "the queue refers to the host's bytes");
        let output = pair.server.output();
        assert!(output.len() <= MAX_WRITE_BYTES);
        let count = output.len().min(50_000);
        written.extend_from_slice(&output[..count]);
        assert!(pair.server.wants_read(), "the host goes on reading");
        pair.server.mark_written(count);
    }
    assert!(data.is_unique());
    written.extend_from_slice(pair.server.output());
    let frames = Frame::parse(&written);
    assert!(frames[1..].iter().flat_map(|frame| &frame.payload).eq(&data));
}

#[test]
fn the_output_buffer_is_reused_while_data_is_queued() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    start_response(&mut pair, 1, &zeroes(2 * MIB));
    let buffer = pair.server.output().as_ptr();
    let mut others = Vec::new();
    for _ in 0..5 {
        let length = pair.server.output().len();
        pair.server.mark_written(length);
        // This allocation would reuse the buffer's address if the buffer had been freed.
        others.push(Vec::<u8>::with_capacity(272 * 1024));
        assert_eq!(pair.server.output().as_ptr(), buffer);
    }
}

#[test]
fn small_chunks_share_frames() {
    let mut pair = TestConnection::new();
    let stream = start_response(&mut pair, 1, &Bytes::new());
    for _ in 0..2_000 {
        pair.server.send_bytes(stream, Bytes::from_static(b"ten bytes."));
    }
    pair.server.send_data(stream, &[], true);
    let frames = pair.drain_frames();
    let sent: Vec<_> = frames[1..].iter().map(|frame| (frame.payload.len(), frame.flags)).collect();
    assert_eq!(sent, [(16_384, 0), (3_616, END_STREAM)]);
}

#[test]
fn streams_share_the_output_and_the_connection_window_round_robin() {
    let mut pair = with_windows(1 << 30, 0);
    for number in [1, 3, 5] {
        start_response(&mut pair, number, &zeroes(MIB));
    }
    assert_eq!(data_stream_ids(&pair.drain_frames()), [1, 3, 5, 1]);
    for next in [3, 5, 1, 3, 5] {
        pair.send(WINDOW_UPDATE, 0, 0, &10_000_u32.to_be_bytes()).unwrap();
        assert_eq!(data_stream_ids(&pair.drain_frames()), [next]);
    }
    pair.send(WINDOW_UPDATE, 0, 0, &(30 * 16_384_u32).to_be_bytes()).unwrap();
    assert_eq!(data_stream_ids(&pair.drain_frames()), [1, 3, 5].repeat(10));
}

#[test]
fn a_small_response_overtakes_queued_large_responses() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    let data = zeroes(MIB);
    for number in 0..50 {
        start_response(&mut pair, 2 * number + 1, &data);
    }
    assert!(pair.server.output().len() <= MAX_WRITE_BYTES);
    let small = pair.request(101, NO_BODY_FLAGS);
    pair.respond(small, b"renewed");
    pair.next_write();
    assert_eq!(data_stream_ids(&pair.next_write())[0], 101);
}

#[test]
fn small_responses_do_not_starve_a_large_one() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    start_response(&mut pair, 1, &zeroes(MIB));
    for number in 1..500 {
        start_response(&mut pair, 2 * number + 1, &zeroes(1_000));
    }
    assert!(data_stream_ids(&pair.next_write()).contains(&1));
}

#[test]
fn a_few_stalled_responses_do_not_block_new_requests() {
    let mut pair = with_windows(0, 0);
    let data = zeroes(100 * MIB);
    for number in 0..10 {
        start_response(&mut pair, 2 * number + 1, &data);
    }
    let small = pair.request(21, NO_BODY_FLAGS);
    pair.respond(small, b"small");
    pair.send(WINDOW_UPDATE, 0, 21, &[0, 0, 0, 5]).unwrap();
    assert_eq!(data_stream_ids(&pair.drain_frames()), [21]);
}

#[test]
fn many_stalled_responses_apply_backpressure_to_new_requests() {
    let mut pair = with_windows(0, 1 << 30);
    let renewals = pair.request(1, END_HEADERS);
    let data = zeroes(MIB);
    for number in 1..=64 {
        start_response(&mut pair, 2 * number + 1, &data);
    }
    for number in [201, 203] {
        pair.send(HEADERS, NO_BODY_FLAGS, number, REQUEST_HEADER_BLOCK).unwrap();
    }
    assert!(pair.server.accept().is_none());
    // The frames of other streams are still handled.
    assert!(pair.server.wants_read());
    pair.send(DATA, 0, 1, b"renew").unwrap();
    assert_eq!(pair.read(renewals).unwrap(), b"renew");
    pair.send(RST_STREAM, 0, 201, &[0, 0, 0, 8]).unwrap();
    pair.send(WINDOW_UPDATE, 0, 3, &[0, 0, 1, 0]).unwrap();
    pair.drain_frames();
    let held = pair.server.accept().unwrap().stream;
    pair.server.send_head(held, &HeaderBlock::with_status(200), true);
    assert_eq!(pair.drain_frames()[0].stream, 203);
    assert!(pair.server.accept().is_none());
}

#[test]
fn a_response_beyond_the_buffer_limit_resets_its_stream() {
    let mut pair = with_windows(0, 0);
    let streams: Vec<_> =
        (0..513).map(|number| pair.request(2 * number + 1, NO_BODY_FLAGS)).collect();
    let data = zeroes(MIB);
    for stream in &streams[1..] {
        pair.server.send_bytes(*stream, data.clone());
    }
    pair.respond(streams[0], b"too much");
    let reason = (Reason::EnhanceYourCalm as u32).to_be_bytes();
    assert_eq!(pair.drain_frames(), [Frame::new(RST_STREAM, 0, 1, &reason)]);
}

#[test]
fn no_data_follows_an_error_goaway() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    start_response(&mut pair, 1, &zeroes(MIB));
    pair.send(DATA, 0, 0, &[]).unwrap_err();
    assert_eq!(pair.drain_frames().last().unwrap().kind, GOAWAY);
}

/// Opens a request. The host reads its first bytes, and puts them back until `wanted` bytes have
/// arrived.
fn open_partial_request(pair: &mut TestConnection, wanted: usize) -> StreamKey {
    let stream = pair.request(1, END_HEADERS);
    pair.send(DATA, 0, 1, b"first").unwrap();
    let mut first = Bytes::from(pair.read(stream).unwrap());
    pair.server.put_back(stream, &mut first, wanted);
    assert!(first.is_empty());
    stream
}

#[test]
fn a_message_larger_than_the_windows_arrives_in_one_piece() {
    let mut pair = TestConnection::new();
    let stream = open_partial_request(&mut pair, 5 + 1_000_000);
    for _ in 0..50 {
        assert!(pair.server.poll_data(stream, &noop_context()).is_pending());
        pair.send(DATA, 0, 1, &[7; 20_000]).unwrap();
    }
    let Poll::Ready(Some(Ok(message))) = pair.server.poll_data(stream, &noop_context()) else {
        panic!("the message is complete")
    };
    assert!(message == [&b"first"[..], &vec![7; 1_000_000]].concat());
    // Flow control applies again to data that the host is not waiting for.
    pair.drain_frames();
    for _ in 0..6 {
        pair.send(DATA, 0, 1, &[7; 20_000]).unwrap();
    }
    assert_eq!(pair.read(stream), Err(coracle_http2::StreamClosedError));
}

#[test]
fn a_truncated_request_returns_the_buffered_bytes() {
    let mut pair = TestConnection::new();
    let stream = open_partial_request(&mut pair, 1_000);
    pair.send(DATA, END_STREAM, 1, b" and last").unwrap();
    let mut all = Bytes::from(pair.read(stream).unwrap());
    pair.server.put_back(stream, &mut all, 1_000);
    assert_eq!(all, "first and last");
    assert_eq!(pair.server.poll_data(stream, &noop_context()), Poll::Ready(None));
}

#[test]
fn a_stream_closed_mid_frame_does_not_leak_the_connection_window() {
    let mut pair = TestConnection::new();
    for number in 0..100 {
        let stream = pair.request(2 * number + 1, END_HEADERS);
        let frame = Frame::new(DATA, 0, 2 * number + 1, &[1; 20_000]).bytes();
        pair.server.receive(&frame[..10_000], pair.now).unwrap();
        pair.respond(stream, b"");
        pair.server.receive(&frame[10_000..], pair.now).unwrap();
    }
}

/// Sends 100-byte messages until the stream's send buffer is full, and returns their number.
fn fill_batch(pair: &mut TestConnection, stream: StreamKey) -> usize {
    let mut count = 0;
    while pair.server.poll_capacity(stream, &noop_context()).is_ready() {
        pair.server.send_with(stream, 100, |bytes| bytes.extend([count as u8; 100]));
        count += 1;
    }
    count
}

#[test]
fn messages_that_are_ready_together_are_batched_in_order() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    let stream = start_response(&mut pair, 1, &Bytes::from_static(b"first"));
    assert_eq!(fill_batch(&mut pair, stream), 1_311);
    pair.server.send_bytes(stream, Bytes::from_static(b"last"));
    let frames = Frame::parse(pair.server.output());
    assert_eq!(data_stream_ids(&frames).len(), 9);
    let messages = (0..1_311).flat_map(|count| [count as u8; 100]);
    let sent = b"first".iter().copied().chain(messages).chain(*b"last");
    assert!(frames[1..].iter().flat_map(|frame| frame.payload.iter().copied()).eq(sent));
}

#[test]
fn a_small_message_precedes_interleaved_batches() {
    let mut pair = with_windows(1 << 30, 1 << 30);
    for number in [1, 3] {
        let stream = start_response(&mut pair, number, &Bytes::new());
        fill_batch(&mut pair, stream);
    }
    start_response(&mut pair, 5, &zeroes(10));
    assert_eq!(data_stream_ids(&pair.drain_frames())[..5], [5, 1, 3, 1, 3]);
}

#[test]
fn batching_is_bounded_for_a_client_that_does_not_read() {
    for (window, messages) in [(0, 100), (1 << 30, 10_578)] {
        let mut pair = with_windows(window, 1 << 30);
        let counts = (0..100).map(|number| {
            let stream = start_response(&mut pair, 2 * number + 1, &Bytes::new());
            fill_batch(&mut pair, stream)
        });
        assert_eq!(counts.sum::<usize>(), messages);
    }
}
