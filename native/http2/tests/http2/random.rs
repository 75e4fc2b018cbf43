//! Randomised tests: no panics, only whole output frames, and no dependence on input chunking.

use std::task::Poll;
use std::time::Instant;

use coracle_http2::{Connection, HeaderBlock, PREFACE, Reason, StreamKey};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::frames::*;

const SEED_COUNT: u64 = 3_000;
const FRAMES_MAX: usize = 60;

/// Generates a frame that is usually valid. `last` is the ID of the newest stream.
fn random_frame(random: &mut StdRng, last: &mut u32) -> Vec<u8> {
    let kind = [DATA, DATA, HEADERS, HEADERS, HEADERS, WINDOW_UPDATE, SETTINGS, RST_STREAM];
    let kind = match random.random_range(0..20) {
        number if number < 17 => kind[number % kind.len()],
        _ => random.random_range(0..12),
    };
    let stream = match kind {
        SETTINGS | PING | GOAWAY => 0,
        HEADERS if random.random_ratio(9, 10) => {
            *last += 2;
            *last
        }
        _ => last.saturating_sub(2 * random.random_range(0..5)).max(1),
    };
    let flags = match kind {
        HEADERS if random.random_ratio(1, 20) => random.random(),
        HEADERS => [END_HEADERS, NO_BODY_FLAGS][random.random_range(0..2)],
        DATA => [0, 0, END_STREAM, PADDED][random.random_range(0..4)],
        _ => random.random_range(0..2),
    };
    let mut payload = match kind {
        HEADERS => [REQUEST_HEADER_BLOCK, &literal_header_block(&[("name", "value")])].concat(),
        DATA => vec![1; random.random_range(0..3_000)],
        SETTINGS => vec![0, random.random_range(3..7), 0, 0, 0x40, random.random_range(0..3)],
        PING | GOAWAY => vec![1; 8],
        PRIORITY => vec![0; 5],
        _ => vec![0, 0, random.random_range(0..200), 1],
    };
    if random.random_ratio(1, 60)
        && let Some(length) = payload.len().checked_sub(1)
    {
        payload[random.random_range(0..=length)] = random.random();
        payload.truncate(random.random_range(0..=length + 1));
    }
    Frame::new(kind, flags, stream, &payload).bytes()
}

fn random_input(random: &mut StdRng) -> Vec<u8> {
    let mut input = [&PREFACE[..], &Frame::new(SETTINGS, 0, 0, &[]).bytes()].concat();
    let mut last = 1;
    for _ in 0..random.random_range(0..FRAMES_MAX) {
        input.extend(random_frame(random, &mut last));
    }
    input
}

/// Feeds the input in chunks of at most `max_bytes`. Returns all output and the result.
fn feed_in_chunks(input: &[u8], max_bytes: usize) -> (Vec<u8>, Result<(), Reason>) {
    let now = Instant::now();
    let mut server = Connection::new(CONFIG, now);
    let result = input.chunks(max_bytes).try_for_each(|chunk| server.receive(chunk, now));
    (server.output().to_vec(), result)
}

#[test]
fn output_does_not_depend_on_how_the_input_is_split() {
    for seed in 0..SEED_COUNT {
        let input = random_input(&mut StdRng::seed_from_u64(seed));
        let whole = feed_in_chunks(&input, input.len());
        for max_bytes in [1, 10, 1_000] {
            assert!(
                feed_in_chunks(&input, max_bytes) == whole,
                "seed {seed}, pieces of {max_bytes} bytes"
            );
        }
    }
}

/// Performs a random host action on one of the accepted requests.
fn random_host_action(server: &mut Connection, streams: &mut Vec<StreamKey>, random: &mut StdRng) {
    if streams.is_empty() {
        return;
    }
    let index = random.random_range(0..streams.len());
    let stream = streams[index];
    match random.random_range(0..6) {
        0 => while let Poll::Ready(Some(Ok(_))) = server.poll_data(stream, &noop_context()) {},
        1 => server.discard_body(stream),
        2 => server.send_head(stream, &HeaderBlock::with_status(200), false),
        3 => server.send_data(stream, &vec![2; random.random_range(0..40_000)], false),
        4 => _ = server.poll_ready(stream, &noop_context()),
        _ => {
            streams.swap_remove(index);
            match random.random_range(0..3) {
                0 => server.send_data(stream, &[], true),
                1 => server.send_trailers(stream, &HeaderBlock::new().with("a", b"b")),
                _ => server.reset(stream, Reason::Cancel),
            }
        }
    }
}

#[test]
fn responses_to_random_requests_consist_of_whole_frames() {
    let mut served = 0;
    for seed in 0..SEED_COUNT {
        let mut random = StdRng::seed_from_u64(seed);
        let input = random_input(&mut random);
        let now = Instant::now();
        let mut server = Connection::new(CONFIG, now);
        let mut streams = Vec::new();
        for chunk in input.chunks(500) {
            let result = server.receive(chunk, now);
            while let Some(request) = server.accept() {
                streams.push(request.stream);
                served += 1;
            }
            assert!(server.open_streams() <= CONFIG.max_concurrent_streams as usize);
            random_host_action(&mut server, &mut streams, &mut random);
            let output = server.output().to_vec();
            Frame::parse(&output);
            if result.is_err() {
                break;
            }
            server.mark_written(output.len());
        }
    }
    assert!(served > SEED_COUNT / 2, "much input contains requests: {served}");
}
