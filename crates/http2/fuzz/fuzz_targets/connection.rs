//! Passes any bytes to a connection whose host answers every request.
#![no_main]

use std::task::{Context, Poll, Waker};
use std::time::Instant;

use coracle_http2::{Block, Config, Connection, PREFACE};
use libfuzzer_sys::fuzz_target;

const CONFIG: Config = Config {
    max_concurrent_streams: 10,
    stream_window: 100_000,
    connection_window: 200_000,
    max_frame: 20_000,
    max_header_list: 4_000,
};

fuzz_target!(|input: &[u8]| {
    let now = Instant::now();
    let mut server = Connection::new(CONFIG, now);
    // The preface and empty settings, which every useful input has.
    let _ = server.receive(PREFACE, now);
    let _ = server.receive(&[0, 0, 0, 4, 0, 0, 0, 0, 0], now);
    for piece in input.chunks(1000) {
        if server.receive(piece, now).is_err() {
            return;
        }
        while let Some(request) = server.accept() {
            let cx = Context::from_waker(Waker::noop());
            while let Poll::Ready(Some(Ok(_))) = server.poll_data(request.stream, &cx) {}
            let head = Block::of_status(200);
            let write = |output: &mut Vec<u8>| output.extend_from_slice(&[0; 5000]);
            server.reply(request.stream, &head, 5000, write, &Block::new().with("a", b"b"));
        }
        let length = server.output().len();
        server.wrote(length / 2);
    }
});
