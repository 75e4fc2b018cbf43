//! The client's view of one server, which checks flow-control windows and frame size limits.

use std::collections::BTreeMap;

use super::servers::{LIMITS, Server};
use crate::frames::*;

/// What the client has received on a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) header_blocks: usize,
    pub(super) data: Vec<u8>,
    pub(super) has_ended: bool,
}

/// How a server reacts to some frames, with the error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reaction {
    Accepts,
    Resets(u32),
    Closes(u32),
}

pub(super) struct Observer {
    pub(super) server: Box<dyn Server>,
    pub(super) responses: BTreeMap<u32, Response>,
    /// The type and payload of each SETTINGS and PING acknowledgement.
    pub(super) acknowledged: Vec<(u8, Vec<u8>)>,
    /// The client's window increments minus the server's data, by stream (0 is the connection).
    client_credit: BTreeMap<u32, i64>,
    /// The server's window increments minus the client's data, by stream.
    server_credit: BTreeMap<u32, i64>,
    initial_window: i64,
    max_frame: usize,
}

fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(*bytes.first_chunk().unwrap())
}

impl Observer {
    pub(super) fn new(server: impl Server + 'static) -> Observer {
        Observer {
            server: Box::new(server),
            responses: BTreeMap::new(),
            acknowledged: Vec::new(),
            client_credit: BTreeMap::new(),
            server_credit: BTreeMap::new(),
            initial_window: 65_535,
            max_frame: 16_384,
        }
    }

    /// How much data the client may send on a stream.
    pub(super) fn send_window(&self, stream: u32) -> i64 {
        let server_credit = |stream| self.server_credit.get(&stream).unwrap_or(&0);
        (65_535 + server_credit(0)).min(i64::from(LIMITS.stream_window) + server_credit(stream))
    }

    pub(super) fn send(&mut self, frames: &[Frame]) -> Reaction {
        frames.iter().for_each(|frame| self.on_sent(frame));
        let input = frames.iter().map(Frame::bytes).collect::<Vec<_>>().concat();
        let output = self.server.exchange(&input);
        self.observe(&output)
    }

    pub(super) fn observe(&mut self, output: &[u8]) -> Reaction {
        let mut reaction = Reaction::Accepts;
        for frame in Frame::parse(output) {
            assert!(frame.payload.len() <= self.max_frame, "4.2: the frame is too large");
            match (frame.kind, reaction) {
                (_, Reaction::Closes(_)) => panic!("5.4.1: a frame after GOAWAY"),
                (GOAWAY, _) => reaction = Reaction::Closes(read_u32(&frame.payload[4..])),
                (RST_STREAM, Reaction::Accepts) => {
                    reaction = Reaction::Resets(read_u32(&frame.payload));
                }
                _ => self.on_received(frame),
            }
        }
        reaction
    }

    fn on_sent(&mut self, frame: &Frame) {
        match (frame.kind, &frame.payload[..]) {
            (DATA, data) => {
                for stream in [0, frame.stream] {
                    *self.server_credit.entry(stream).or_default() -= data.len() as i64;
                }
            }
            (WINDOW_UPDATE, increment @ [_, _, _, _]) => {
                *self.client_credit.entry(frame.stream).or_default() +=
                    i64::from(read_u32(increment));
            }
            (SETTINGS, [0, 4, value @ ..]) => self.initial_window = read_u32(value).into(),
            (SETTINGS, [0, 5, value @ ..]) => self.max_frame = read_u32(value) as usize,
            _ => {}
        }
    }

    fn on_received(&mut self, frame: Frame) {
        match frame.kind {
            DATA | HEADERS => {
                let response = self.responses.entry(frame.stream).or_default();
                assert!(!response.has_ended, "5.1: a frame after the end");
                response.has_ended = frame.flags & END_STREAM != 0;
                if frame.kind == HEADERS {
                    return response.header_blocks += 1;
                }
                assert_eq!(response.header_blocks, 1, "8.1: data follows the head");
                response.data.extend_from_slice(&frame.payload);
                for (stream, initial) in [(0, 65_535), (frame.stream, self.initial_window)] {
                    let client_credit = self.client_credit.entry(stream).or_default();
                    *client_credit -= frame.payload.len() as i64;
                    let fits = frame.payload.is_empty() || initial + *client_credit >= 0;
                    assert!(fits, "6.9.1: more data than the window of stream {stream}");
                }
            }
            WINDOW_UPDATE => {
                *self.server_credit.entry(frame.stream).or_default() +=
                    i64::from(read_u32(&frame.payload));
            }
            SETTINGS | PING if frame.flags & ACK != 0 => {
                self.acknowledged.push((frame.kind, frame.payload));
            }
            _ => {}
        }
    }
}
