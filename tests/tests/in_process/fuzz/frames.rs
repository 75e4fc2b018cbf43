//! Fuzzes the bytes of a peer connection: frames, the Hello, and the first requests.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::{self as pb, Hello, PeerRequest};
use coracle_core::api::etcdserverpb::HashKvRequest;
use coracle_core::protocol;
use coracle_server::embed::Member;
use coracle_tests::wait::{DEADLINE, eventually};
use prost::Message;

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess};

const HELLO: u8 = 0;
const REQUEST: u8 = 1;
/// The size of a frame header: the frame's length, its request ID and its kind.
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

/// Sends the bytes, and returns everything that the member sends before it closes the connection.
fn exchange(socket: &Path, bytes: &[u8], awaits_hello: bool) -> Vec<u8> {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    // Errors are ignored: the member may have closed the connection already.
    _ = stream.write_all(bytes);
    let mut response = vec![0; usize::from(awaits_hello)];
    _ = stream.read_exact(&mut response);
    _ = stream.shutdown(Shutdown::Write);
    if let Err(error) = stream.read_to_end(&mut response) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    response
}

/// The Hello that the member sends to a peer that has no cluster ID, with a fixed nonce.
fn member_hello(socket: &Path) -> Hello {
    let unknown_peer = Hello {
        protocol: protocol::OLDEST,
        newest_protocol: protocol::NEWEST,
        release: protocol::RELEASE.to_owned(),
        ..Hello::default()
    };
    let frame = Frame { kind: HELLO, payload: unknown_peer.encode_to_vec() };
    let hello = Hello::decode(&exchange(socket, &frame.encode(), true)[HEADER_BYTES..]).unwrap();
    Hello { nonce: vec![7; hello.nonce.len()].into(), ..hello }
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
    for _ in mutator.mutation_rounds(2) {
        let index = mutator.below(frames.len());
        match (mutator.below(6), frames.get_mut(index)) {
            (0, _) | (_, None) => mutator.mutate_list(&mut frames),
            (1, Some(frame)) => frame.kind = mutator.below(4) as u8,
            (_, Some(frame)) => mutator.mutate_protobuf(&mut frame.payload),
        }
    }
    let mut bytes = Vec::from_iter(frames.iter().flat_map(Frame::encode));
    // The peer port also serves a few HTTP requests.
    if mutator.one_in(10) {
        bytes = b"GET /members HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n".to_vec();
    }
    if mutator.one_in(2) {
        mutator.mutate_bytes(&mut bytes);
    }
    bytes
}

#[test]
fn a_member_responds_to_mutated_frames_or_closes_the_connection() {
    in_subprocess(|| {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("peer");
        let flags = ["listen-peer-urls", "initial-advertise-peer-urls"]
            .map(|flag| format!("--{flag}=unix://{}", socket.display()));
        let member = Member::start(&flags.each_ref().map(String::as_str)).unwrap();
        // A new cluster adopts the newest protocol a moment after its start, which changes this.
        let adopted =
            || Ok(Some(member_hello(&socket)).filter(|it| it.protocol == protocol::NEWEST));
        let hello = eventually("the newest protocol", adopted).unwrap();
        let fuzzer = Fuzzer { cases: 500, limit: Cost { bytes: 8 * MB, allocations: 200_000 } };
        fuzzer.run(
            |mutator| mutated(mutator, &hello),
            |bytes| !exchange(&socket, &bytes, false).is_empty(),
        );
        assert!(member.is_running());
        assert_eq!(member_hello(&socket), hello);
    });
}
