//! The bytes of a connection between members: frames, the Hello, and the first requests.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::{self as pb, Hello, PeerRequest};
use coracle_core::api::etcdserverpb::HashKvRequest;
use coracle_core::protocol;
use coracle_server::embed::Member;
use coracle_tests::wait::DEADLINE;
use prost::Message;

use super::{Cost, MB, Mutator, Search, alone};

const HELLO: u8 = 0;
const REQUEST: u8 = 1;
/// A frame's length, the ID of its request, and its kind.
const HEADER_BYTES: usize = 13;

#[derive(Clone)]
struct Frame {
    kind: u8,
    payload: Vec<u8>,
}

impl Frame {
    fn encode(&self) -> Vec<u8> {
        let length = (HEADER_BYTES - 4 + self.payload.len()) as u32;
        [&length.to_be_bytes()[..], &[0; 8], &[self.kind], &self.payload].concat()
    }
}

/// Sends the bytes, and returns all that the member answers before it closes the connection.
fn exchange(socket: &Path, bytes: &[u8], awaits_hello: bool) -> Vec<u8> {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    // These fail if the member has closed the connection already.
    _ = stream.write_all(bytes);
    let mut answer = vec![0; usize::from(awaits_hello)];
    _ = stream.read_exact(&mut answer);
    _ = stream.shutdown(Shutdown::Write);
    if let Err(error) = stream.read_to_end(&mut answer) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    answer
}

/// The Hello of the member, with which it greets a process that has no cluster.
fn greeting(socket: &Path) -> Hello {
    let newest_protocol = protocol::NEWEST;
    let stranger = Hello { protocol: protocol::OLDEST, newest_protocol, ..Hello::default() };
    let frame = Frame { kind: HELLO, payload: stranger.encode_to_vec() };
    Hello::decode(&exchange(socket, &frame.encode(), true)[HEADER_BYTES..]).unwrap()
}

fn mutated(mutator: &mut Mutator, hello: &Hello) -> Vec<u8> {
    let cluster_id = if mutator.one_in(4) { 0 } else { hello.cluster_id };
    let hello = Hello { cluster_id, answers_requests: true, ..hello.clone() };
    let mut frames = vec![Frame { kind: HELLO, payload: hello.encode_to_vec() }];
    for request in [
        Request::Members(pb::Members {}),
        Request::HashKv(HashKvRequest { revision: 1 }),
        Request::Report(pb::ReportRequest { question: r#"{"a":[1]}"#.into() }),
    ] {
        frames.push(Frame { kind: REQUEST, payload: PeerRequest::new(request).encode_to_vec() });
    }
    for _ in mutator.times(2) {
        let place = mutator.below(frames.len());
        match (mutator.below(6), frames.get_mut(place)) {
            (0, _) | (_, None) => mutator.list(&mut frames),
            (1, Some(frame)) => frame.kind = mutator.below(4) as u8,
            (_, Some(frame)) => mutator.protobuf(&mut frame.payload),
        }
    }
    let mut bytes = Vec::from_iter(frames.iter().flat_map(Frame::encode));
    // The same port answers a few requests in HTTP.
    if mutator.one_in(10) {
        bytes = b"GET /members HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n".to_vec();
    }
    if mutator.one_in(2) {
        mutator.bytes(&mut bytes);
    }
    bytes
}

#[test]
fn a_member_answers_mutated_frames_or_closes_the_connection() {
    alone(|| {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("peer");
        let flags = ["listen-peer-urls", "initial-advertise-peer-urls"]
            .map(|flag| format!("--{flag}=unix://{}", socket.display()));
        let member = Member::start(&flags.each_ref().map(String::as_str)).unwrap();
        let hello = greeting(&socket);
        let search = Search { cases: 500, limit: Cost { bytes: 8 * MB, allocations: 200_000 } };
        search.run(
            |mutator| mutated(mutator, &hello),
            |bytes| !exchange(&socket, &bytes, false).is_empty(),
        );
        assert!(member.is_running());
        assert_eq!(greeting(&socket), hello);
    });
}
