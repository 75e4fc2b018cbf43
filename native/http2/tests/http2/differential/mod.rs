//! Differential tests: sends the same random frames to our server and to the `h2` crate's server,
//! and compares the requests that their hosts receive, their responses and their errors.
//!
//! Behaviour that RFC 9113 leaves to the server is not compared: how it splits data into frames,
//! when it sends window updates (5.2.1), how it encodes header blocks (4.3), and which stream gets
//! the connection's window first (5.3). [`PERMITTED_DIFFERENCES`] lists all other differences.

mod faults;
mod observer;
mod servers;

use std::collections::BTreeMap;

use coracle_http2::{PREFACE, Reason};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use self::faults::{StreamsByState, faults};
use self::observer::Observer;
use self::observer::Reaction::{self, Accepts, Closes, Resets};
use self::servers::{H2Server, LIMITS, OurServer};
use crate::frames::*;

const STEPS_PER_RUN: usize = 50;

const PROTOCOL_ERROR: u32 = Reason::ProtocolError as u32;
const FLOW_CONTROL_ERROR: u32 = Reason::FlowControlError as u32;
const STREAM_CLOSED: u32 = Reason::StreamClosed as u32;
const FRAME_SIZE_ERROR: u32 = Reason::FrameSizeError as u32;
const COMPRESSION_ERROR: u32 = Reason::CompressionError as u32;

/// The accepted differences, each as a fault, our reaction and h2's reaction. Each must occur at
/// least once, and ends the run in which it occurs.
const PERMITTED_DIFFERENCES: &[(&str, Reaction, Reaction)] = &[
    // We use the error code that the cited section of RFC 9113 specifies. h2 uses PROTOCOL_ERROR,
    // which section 5.4 allows.
    ("4.3 an invalid block", Closes(COMPRESSION_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.4 a reset of another size", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.5 an answer with content", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.5 part of a setting", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.5.2 a large window", Closes(FLOW_CONTROL_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.7 a ping of another size", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.9 an increment of another size", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    // We use the error code that RFC 9113, 4.2 specifies for a frame that is too small for its
    // mandatory fields.
    ("6.1 no length of the padding", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.3 a priority of another size", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    ("6.8 a short GOAWAY", Closes(FRAME_SIZE_ERROR), Closes(PROTOCOL_ERROR)),
    // These are stream errors. h2 closes the connection instead, which RFC 9113, 5.4.1 allows.
    ("5.1 data after the request's end", Resets(STREAM_CLOSED), Closes(PROTOCOL_ERROR)),
    ("5.1 headers after the request's end", Resets(STREAM_CLOSED), Closes(PROTOCOL_ERROR)),
    ("6.9 an empty increment for a stream", Resets(PROTOCOL_ERROR), Closes(PROTOCOL_ERROR)),
    ("8.2.1 a line end", Resets(PROTOCOL_ERROR), Closes(PROTOCOL_ERROR)),
    ("8.2.1 capitals", Resets(PROTOCOL_ERROR), Closes(PROTOCOL_ERROR)),
    ("8.3 an unknown pseudo-header", Resets(PROTOCOL_ERROR), Closes(PROTOCOL_ERROR)),
    // These requests are malformed, so RFC 9113, 8.1.1 requires a stream reset. h2 accepts them.
    ("8.1 trailers with a method", Resets(PROTOCOL_ERROR), Accepts),
    ("8.3.1 no path", Resets(PROTOCOL_ERROR), Accepts),
];

fn request_header_block(path: &str, fields: &[(&str, &str)]) -> Vec<u8> {
    [
        vec![0x83, 0x86],
        literal_header_block(&[(":authority", "host"), (":path", path)]),
        literal_header_block(fields),
    ]
    .concat()
}

fn settings_frame(name: u16, value: u32) -> Frame {
    Frame::new(SETTINGS, 0, 0, &[&name.to_be_bytes()[..], &value.to_be_bytes()].concat())
}

fn window_update_frame(stream: u32, increment: u32) -> Frame {
    Frame::new(WINDOW_UPDATE, 0, stream, &increment.to_be_bytes())
}

/// The state of a stream, as the client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientStreamState {
    Sending,
    Sent,
    Cancelled,
    /// The server has reset the stream.
    Reset,
}

/// One seeded run, in which one client talks to both servers.
struct DifferentialRun {
    seed: u64,
    random: StdRng,
    ours: Observer,
    reference: Observer,
    streams: BTreeMap<u32, ClientStreamState>,
    next_stream_id: u32,
    /// Whether the dynamic header table contains a field.
    has_dynamic_table_entry: bool,
}

impl DifferentialRun {
    fn new(seed: u64) -> DifferentialRun {
        let mut ours = Observer::new(OurServer::new());
        let greeting = ours.server.exchange(PREFACE);
        ours.observe(&greeting);
        let mut run = DifferentialRun {
            seed,
            random: StdRng::seed_from_u64(seed),
            ours,
            reference: Observer::new(H2Server::new(PREFACE)),
            streams: BTreeMap::new(),
            next_stream_id: 1,
            has_dynamic_table_entry: false,
        };
        run.send(&[Frame::new(SETTINGS, 0, 0, &[]), Frame::new(SETTINGS, ACK, 0, &[])]);
        run
    }

    /// Sends frames and asserts that both servers react the same way.
    fn send(&mut self, frames: &[Frame]) -> Reaction {
        let ours = self.ours.send(frames);
        let heads = frames.iter().map(|frame| (frame.kind, frame.flags, frame.stream));
        let (seed, heads) = (self.seed, heads.collect::<Vec<_>>());
        assert_eq!(ours, self.reference.send(frames), "seed {seed}: {heads:?}");
        assert!(!matches!(ours, Closes(_)), "seed {seed}: {heads:?}");
        ours
    }

    fn is_response_complete(&self, stream: u32) -> bool {
        let has_ended = |side: &Observer| side.responses.get(&stream).is_some_and(|r| r.has_ended);
        has_ended(&self.ours) && has_ended(&self.reference)
    }

    /// Picks a random stream in `state`, or returns 0 if there is none.
    fn pick_stream(&mut self, state: ClientStreamState, is_answered: bool) -> u32 {
        let found = self.streams.iter().filter(|(stream, found)| {
            **found == state && self.is_response_complete(**stream) == is_answered
        });
        let found: Vec<_> = found.map(|(stream, _)| *stream).collect();
        found.choose(&mut self.random).copied().unwrap_or(0)
    }

    /// The streams that count towards the concurrency limit.
    fn active_streams(&self) -> Vec<u32> {
        let is_active = |stream: &u32| {
            matches!(self.streams[stream], ClientStreamState::Sending | ClientStreamState::Sent)
                && !self.is_response_complete(*stream)
        };
        self.streams.keys().copied().filter(is_active).collect()
    }

    /// Sends random valid frames.
    fn step(&mut self) {
        let sending = self.pick_stream(ClientStreamState::Sending, false);
        // Include closed streams, because a real client may not yet know that they are closed (RFC
        // 9113, 5.1).
        let any = self.streams.keys().copied().choose(&mut self.random).unwrap_or(0);
        let any =
            if self.streams.get(&any) == Some(&ClientStreamState::Cancelled) { 0 } else { any };
        let active = self.active_streams();
        let amount = *[1, 100, 16_384, 70_000].choose(&mut self.random).unwrap();
        let frame = match self.random.random_range(0..16) {
            0..4 if active.len() < LIMITS.max_concurrent_streams as usize / 2 => {
                return self.send_request();
            }
            0..8 if sending != 0 => return self.send_data(sending),
            8 if sending != 0 => {
                self.streams.insert(sending, ClientStreamState::Sent);
                Frame::new(
                    HEADERS,
                    NO_BODY_FLAGS,
                    sending,
                    &literal_header_block(&[("checksum", "1")]),
                )
            }
            9 if any != 0 => {
                self.streams.insert(any, ClientStreamState::Cancelled);
                Frame::new(RST_STREAM, 0, any, &[0, 0, 0, 8])
            }
            10 => settings_frame(4, amount - 1),
            11 => {
                let others = [(1, amount), (2, 0), (3, amount), (5, 16_384 + amount), (99, 1)];
                let (name, value) = *others.choose(&mut self.random).unwrap();
                settings_frame(name, value)
            }
            12 => match self.random.random_range(0..3) {
                0 => Frame::new(PING, 0, 0, &self.random.random::<[u8; 8]>()),
                1 => Frame::new(PRIORITY, 0, any | 1, &[0; 5]),
                _ => Frame::new(0xee, self.random.random(), any, b"unknown"),
            },
            13 => window_update_frame(any, amount),
            14 => window_update_frame(0, amount),
            _ => window_update_frame(active.choose(&mut self.random).copied().unwrap_or(0), amount),
        };
        assert_eq!(self.send(&[frame]), Accepts, "seed {}", self.seed);
    }

    fn send_request(&mut self) {
        let stream = self.next_stream_id + 2 * self.random.random_range(0..2);
        self.next_stream_id = stream + 2;
        let paths = ["/0", "/0", "/300", "/16384", "/40000", "/200000", "/early", "/refuse"];
        let path = paths.choose(&mut self.random).unwrap();
        let mut block = request_header_block(path, &[("te", "trailers")]);
        // Randomly add a field to the dynamic table, or reference its newest entry.
        match self.random.random_range(0..3) {
            0 => {
                block.extend([0x40, 1, b'n', 1, self.random.random_range(b'a'..=b'z')]);
                self.has_dynamic_table_entry = true;
            }
            1 if self.has_dynamic_table_entry => block.push(0xbe),
            _ => {}
        }
        let end = self.random.random_range(0..2) * END_STREAM;
        let (first, second) = block.split_at(self.random.random_range(0..block.len()));
        let frames = match self.random.random_range(0..4) {
            0 => vec![
                Frame::new(HEADERS, end, stream, first),
                Frame::new(CONTINUATION, END_HEADERS, stream, second),
            ],
            1 => {
                let padded = [&[3], &block[..], &[0; 3]].concat();
                vec![Frame::new(HEADERS, end | END_HEADERS | PADDED, stream, &padded)]
            }
            _ => vec![Frame::new(HEADERS, end | END_HEADERS, stream, &block)],
        };
        let state = match self.send(&frames) {
            Accepts if end == 0 => ClientStreamState::Sending,
            Accepts => ClientStreamState::Sent,
            _ => ClientStreamState::Reset,
        };
        self.streams.insert(stream, state);
        if state == ClientStreamState::Reset && end == 0 {
            // Data that was in flight when the server reset the stream is ignored (RFC 9113, 5.1).
            assert_eq!(self.send(&[Frame::new(DATA, 0, stream, b"late")]), Accepts);
        }
    }

    fn send_data(&mut self, stream: u32) {
        let window = self.ours.send_window(stream).min(self.reference.send_window(stream));
        assert!(window > 0, "seed {}: the host has read everything", self.seed);
        let length = *[0, 5, 1_000, 20_000].choose(&mut self.random).unwrap();
        let mut payload = vec![self.random.random(); length.min(window as usize)];
        let mut flags = 0;
        if payload.len() > 3 && self.random.random_ratio(1, 4) {
            let length = payload.len();
            payload[0] = 2;
            payload[length - 2..].fill(0);
            flags |= PADDED;
        }
        if self.random.random_ratio(1, 4) {
            self.streams.insert(stream, ClientStreamState::Sent);
            flags |= END_STREAM;
        }
        assert_eq!(self.send(&[Frame::new(DATA, flags, stream, &payload)]), Accepts);
    }

    /// Sends a random protocol violation; returns the fault's name and both reactions.
    fn inject_fault(&mut self) -> (&'static str, Reaction, Reaction) {
        let streams = StreamsByState {
            idle: self.next_stream_id,
            open: self.pick_stream(ClientStreamState::Sending, false),
            half_closed: self.pick_stream(ClientStreamState::Sent, false),
            closed: self.pick_stream(ClientStreamState::Sent, true),
            cancelled: self.pick_stream(ClientStreamState::Cancelled, false),
        };
        let (name, frames) = faults(&streams).into_iter().choose(&mut self.random).unwrap();
        // Send one frame at a time, so that both hosts run between frames.
        let mut reactions = (Accepts, Accepts);
        for frame in frames {
            if frame.kind == HEADERS && frame.stream >= self.next_stream_id {
                self.next_stream_id = frame.stream + 2;
                self.streams.insert(frame.stream, ClientStreamState::Cancelled);
            }
            let frame = [frame];
            if reactions.0 == Accepts {
                reactions.0 = self.ours.send(&frame);
            }
            if reactions.1 == Accepts {
                reactions.1 = self.reference.send(&frame);
            }
            if let (Resets(_), Resets(_)) = reactions {
                self.streams.insert(frame[0].stream, ClientStreamState::Reset);
                break;
            }
        }
        (name, reactions.0, reactions.1)
    }

    fn compare_requests(&self) {
        let seed = self.seed;
        assert!(self.ours.server.delivered() == self.reference.server.delivered(), "seed {seed}");
        assert_eq!(self.ours.acknowledged, self.reference.acknowledged, "seed {seed}");
    }

    fn compare_responses(&self) {
        assert!(self.ours.responses == self.reference.responses, "seed {}", self.seed);
    }
}

fn run_count(ordinary: u64) -> u64 {
    if std::env::var_os("CORACLE_LONG").is_some() { 20 * ordinary } else { ordinary }
}

/// The connection's window is large, so both servers must have sent the same data after each frame.
#[test]
fn reactions_to_valid_and_invalid_frames_match_h2() {
    let mut differences = BTreeMap::new();
    for seed in 0..run_count(1_000) {
        let mut run = DifferentialRun::new(seed);
        run.send(&[window_update_frame(0, 1 << 30)]);
        for _ in 0..STEPS_PER_RUN {
            if run.random.random_ratio(1, 15) {
                let (name, ours, theirs) = run.inject_fault();
                if ours != theirs {
                    differences.entry((name, ours, theirs)).or_insert(seed);
                }
                // After a violation of RFC 9113, 5.1.2 (too many streams), no further stream can be
                // opened.
                if ours != theirs || matches!(ours, Closes(_)) || name.starts_with("5.1.2") {
                    break;
                }
            } else {
                run.step();
            }
            run.compare_requests();
            run.compare_responses();
        }
    }
    for permitted in PERMITTED_DIFFERENCES {
        assert!(differences.remove(permitted).is_some(), "no longer differs: {permitted:?}");
    }
    assert!(differences.is_empty(), "differences, with their seeds: {differences:?}");
}

/// Streams compete for the connection's window, so the responses are equal only at the end of a
/// run.
#[test]
fn h2_sends_the_same_responses_through_a_small_window() {
    for seed in 0..run_count(200) {
        let mut run = DifferentialRun::new(seed);
        for _ in 0..2 * STEPS_PER_RUN {
            run.step();
        }
        run.send(&[window_update_frame(0, 1 << 30), settings_frame(4, 1 << 30)]);
        run.compare_requests();
        for (stream, state) in &run.streams {
            assert!(
                *state != ClientStreamState::Sent || run.is_response_complete(*stream),
                "seed {seed}"
            );
            if *state == ClientStreamState::Cancelled {
                run.ours.responses.remove(stream);
                run.reference.responses.remove(stream);
            }
        }
        run.compare_responses();
    }
}
