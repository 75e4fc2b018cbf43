//! Interprets the fuzzer's input as actions of a client and of a host, and checks the server's
//! output: it respects the flow-control windows, contains each response's bytes in order, and
//! leaves no data unsent.
#![no_main]

use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use coracle_http2::{Config, Connection, HeaderBlock, PREFACE, Reason, StreamKey};
use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;

const CONFIG: Config = Config {
    max_concurrent_streams: 10,
    stream_window: 100_000,
    connection_window: 200_000,
    max_frame: 20_000,
    max_header_list: 4_000,
};
const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const SETTINGS: u8 = 0x4;
const WINDOW_UPDATE: u8 = 0x8;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const DEFAULT_WINDOW: i64 = 65_535;

/// Each response body is a prefix of this text, repeated endlessly.
const TEXT: &[u8] = b"The quick brown fox jumps over the lazy dog, again and again.";

fn text(offset: usize, length: usize) -> Vec<u8> {
    TEXT.repeat(length / TEXT.len() + 2)[offset % TEXT.len()..][..length].to_vec()
}

fn number(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)) & 0x7fff_ffff
}

/// A request whose response the host has not finished.
struct Call {
    key: StreamKey,
    sent: usize,
}

struct Run {
    server: Connection,
    now: Instant,
    calls: Vec<Call>,
    keys: Vec<StreamKey>,
    last_stream: u32,
    /// Output that does not yet form a complete frame.
    written: Vec<u8>,
    /// Per stream (0 is the connection): the sum of the client's window increments, and the bytes
    /// of data received from the server.
    granted: BTreeMap<u32, i64>,
    received: BTreeMap<u32, usize>,
    /// The largest initial window that the client has set.
    initial_window: i64,
    /// False once raw bytes have been sent, because they may have changed the windows.
    knows_windows: bool,
    has_failed: bool,
}

impl Run {
    fn receive(&mut self, bytes: &[u8]) {
        self.has_failed |= self.server.receive(bytes, self.now).is_err();
        while let Some(request) = self.server.accept() {
            self.calls.push(Call { key: request.stream, sent: 0 });
            self.keys.push(request.stream);
        }
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        if kind == WINDOW_UPDATE {
            *self.granted.entry(stream).or_default() += i64::from(number(payload));
        }
        for setting in payload.chunks(6).filter(|s| kind == SETTINGS && s.starts_with(&[0, 4])) {
            self.initial_window = self.initial_window.max(number(&setting[2..]).into());
        }
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let frame = self.frame(kind, flags, stream, payload);
        self.receive(&frame);
    }

    fn client(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        // Pick one of the newest streams, or stream 0 (the connection).
        let stream = self.last_stream.saturating_sub(input.int_in_range(0..=9)? * 2);
        let amount = u32::from(input.arbitrary::<u16>()?);
        match input.int_in_range(0..=7)? {
            0 | 1 => {
                self.last_stream += 1 + self.last_stream % 2;
                let flags = END_HEADERS | (amount as u8 & END_STREAM);
                self.send(HEADERS, flags, self.last_stream, &[0x83, 0x86, 0x84]);
            }
            2 => {
                let frame =
                    self.frame(DATA, input.arbitrary()?, stream, &text(0, amount as usize / 3));
                // Split the frame, and run a host action between the two parts.
                let (first, rest) = frame.split_at(input.choose_index(frame.len())?);
                self.receive(first);
                let acted = self.host(input);
                self.receive(rest);
                acted?;
            }
            3 => self.send(WINDOW_UPDATE, 0, stream, &(8 * amount).to_be_bytes()),
            4 => self.send(SETTINGS, 0, 0, &[&[0, 4][..], &(8 * amount).to_be_bytes()].concat()),
            5 => {
                let (kind, flags) = input.arbitrary()?;
                self.send(kind, flags, stream, input.bytes(amount as usize % 32)?);
            }
            6 => {
                self.last_stream += 1 + self.last_stream % 2;
                let flags = input.arbitrary()?;
                self.send(HEADERS, flags, self.last_stream, input.bytes(amount as usize % 256)?);
            }
            _ => {
                self.knows_windows = false;
                self.receive(input.bytes(amount as usize % 256)?);
            }
        }
        Ok(())
    }

    fn host(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        if self.calls.is_empty() || self.has_failed {
            return Ok(());
        }
        let (server, cx) = (&mut self.server, Context::from_waker(Waker::noop()));
        let place = input.choose_index(self.calls.len())?;
        let Call { key, sent } = self.calls[place];
        let length = usize::from(input.arbitrary::<u16>()?) * 4 >> input.int_in_range(0..=15)?;
        let (head, trailers) = (HeaderBlock::with_status(200), HeaderBlock::new().with("a", b"b"));
        let action = input.int_in_range(0..=9)?;
        match action {
            0 => {
                if let Poll::Ready(Some(Ok(mut data))) = server.poll_data(key, &cx) {
                    let mut rest = data.split_off(input.choose_index(data.len() + 1)?);
                    server.put_back(key, &mut rest, length);
                }
            }
            1 => server.discard_body(key),
            2 => server.send_head(key, &head, false),
            3 => server.send_data(key, &text(sent, length), false),
            4 => server.send_bytes(key, text(sent, length).into()),
            5 => server.send_data(key, &text(sent, length), true),
            6 => server.reply(key, &head, length, |to| to.extend(text(sent, length)), &trailers),
            7 => server.send_trailers(key, &trailers),
            8 => server.abort(key, &head, &trailers),
            _ => server.reset(key, Reason::Cancel),
        }
        match action {
            0..=2 => {}
            3 | 4 => self.calls[place].sent += length,
            _ => _ = self.calls.swap_remove(place),
        }
        Ok(())
    }

    /// Writes at most `most` bytes of output and checks the frames. Returns the number of bytes
    /// written.
    fn write(&mut self, most: usize) -> usize {
        let output = self.server.output();
        let count = output.len().min(most);
        self.written.extend_from_slice(&output[..count]);
        self.server.mark_written(count);
        let written = std::mem::take(&mut self.written);
        let mut rest = &written[..];
        while let Some((head, after)) = rest.split_first_chunk::<9>()
            && let Some((payload, after)) = after.split_at_checked(number(&head[..3]) as usize)
        {
            if head[3] == DATA && !payload.is_empty() {
                self.check_data(number(&head[5..]), payload);
            }
            rest = after;
        }
        self.written = rest.to_vec();
        count
    }

    fn check_data(&mut self, stream: u32, data: &[u8]) {
        assert!(data.len() <= 16_384);
        assert!(data == text(*self.received.entry(stream).or_default(), data.len()));
        for (stream, initial) in [(0, DEFAULT_WINDOW), (stream, self.initial_window)] {
            let received = self.received.entry(stream).or_default();
            *received += data.len();
            let window = initial + self.granted.get(&stream).unwrap_or(&0);
            assert!(!self.knows_windows || *received as i64 <= window, "stream {stream}");
        }
    }

    fn act(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        match input.int_in_range(0..=4)? {
            0 | 1 => self.client(input),
            2 | 3 => self.host(input),
            _ => input.arbitrary::<u16>().map(|most| _ = self.write(usize::from(most) * 4)),
        }
    }
}

fuzz_target!(|input: &[u8]| {
    let now = Instant::now();
    let mut run = Run {
        server: Connection::new(CONFIG, now),
        now,
        calls: Vec::new(),
        keys: Vec::new(),
        last_stream: 0,
        written: Vec::new(),
        granted: BTreeMap::new(),
        received: BTreeMap::new(),
        initial_window: DEFAULT_WINDOW,
        knows_windows: true,
        has_failed: false,
    };
    run.receive(PREFACE);
    run.send(SETTINGS, 0, 0, &[]);
    let mut input = Unstructured::new(input);
    while !input.is_empty() && !run.has_failed && run.act(&mut input).is_ok() {}
    run.send(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]);
    run.send(SETTINGS, 0, 0, &[0, 4, 0x40, 0, 0, 0]);
    while run.write(usize::MAX) > 0 {}
    assert!(run.written.is_empty(), "the output ends within a frame");
    if run.knows_windows && !run.has_failed {
        assert!(
            run.keys.iter().all(|key| run.server.queued_bytes(*key) == 0),
            "data is left behind"
        );
    }
});
