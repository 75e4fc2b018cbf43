//! Tests the rules of gRPC over HTTP/2, using hand-built headers and bodies.

use std::future::poll_fn;

use flate2::Compression;
use flate2::write::GzEncoder;
use h2::client::SendRequest;
use http::request::Builder;
use prost::Message;
use tokio::sync::Semaphore;

use super::*;

const PUT: &str = "http://member/etcdserverpb.KV/Put";
const WATCH: &str = "http://member/etcdserverpb.Watch/Watch";

pub(super) async fn connect(address: SocketAddr) -> SendRequest<Bytes> {
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    client
}

pub(super) fn grpc_request(url: &str) -> Builder {
    http::Request::post(url).header("content-type", "application/grpc")
}

fn uncompressed_put() -> Bytes {
    call::framed(&put("k", 1).encode_to_vec())
}

fn compressed(message: &impl Message) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message.encode_to_vec()).unwrap();
    [&[1], &call::framed(&encoder.finish().unwrap())[1..]].concat()
}

/// Makes a call; returns the HTTP status, the gRPC code and the number of messages.
async fn call_outcome(
    address: SocketAddr,
    head: Builder,
    body: &[u8],
    ends: bool,
) -> (u16, Code, usize) {
    let mut client = connect(address).await;
    let (response, mut stream) = client.send_request(head.body(()).unwrap(), false).unwrap();
    stream.send_data(Bytes::copy_from_slice(body), ends).unwrap();
    let (head, mut body) = response.await.unwrap().into_parts();
    let (mut trailers, mut messages) = (head.headers, 0);
    if !trailers.contains_key("grpc-status") {
        let mut data = Vec::new();
        while let Some(Ok(frame)) = body.data().await {
            data.extend_from_slice(&frame);
        }
        while let Some([_, length @ ..]) = data.first_chunk::<5>() {
            let end = 5 + u32::from_be_bytes(*length) as usize;
            data.drain(..end);
            messages += 1;
        }
        trailers = body.trailers().await.unwrap().unwrap();
    }
    (head.status.as_u16(), Code::from_bytes(trailers["grpc-status"].as_bytes()), messages)
}

#[tokio::test]
async fn w_13_headers_are_checked() {
    let (front, address) = start();
    let of_type = |name: &str| http::Request::post(PUT).header("content-type", name);
    let with = |name: &str, value: &str| grpc_request(PUT).header(name, value);
    let (ok, malformed) = ((200, Code::Ok, 1), (400, Code::Internal, 0));
    for (head, expected) in [
        (grpc_request(PUT).method("GET"), (405, Code::Internal, 0)),
        (of_type("application/grpc-web"), (415, Code::InvalidArgument, 0)),
        (of_type("application/grpc+proto"), ok),
        (of_type("application/grpc;charset=utf-8"), ok),
        (with("grpc-timeout", "99999999H"), ok),
        (with("grpc-timeout", "100000000S"), malformed),
        (with("grpc-timeout", "+1S"), malformed),
        (with("grpc-timeout", "1s"), malformed),
        (with("grpc-timeout", ""), malformed),
        (with("grpc-encoding", ""), ok),
        (with("grpc-encoding", "snappy"), (200, Code::Unimplemented, 0)),
        (with("trace-bin", "YQ==, YQ"), ok),
        (with("trace-bin", "!"), malformed),
        (with("host", "member").header("host", "member"), malformed),
        (with("baggage", &"x".repeat(500_000)), ok),
    ] {
        let shown = format!("{head:?}");
        assert_eq!(
            call_outcome(address, head, &uncompressed_put(), true).await,
            expected,
            "{shown:.300}"
        );
    }
    front.shutdown();
}

#[tokio::test]
async fn w_13_incomplete_messages_and_wrong_flags_are_errors() {
    let (front, address) = start();
    let internal = (200, Code::Internal, 0);
    for url in [PUT, WATCH] {
        for body in [&[0, 0][..], &[0, 0, 0, 0, 2, 8], &[1, 0, 0, 0, 0], &[2, 0, 0, 0, 0]] {
            assert_eq!(
                call_outcome(address, grpc_request(url), body, true).await,
                internal,
                "{url} {body:?}"
            );
        }
    }
    assert_eq!(call_outcome(address, grpc_request(PUT), &[], true).await, internal);
    front.shutdown();
}

#[tokio::test]
async fn w_13_a_unary_call_responds_after_its_first_message() {
    let (front, address) = start();
    let two = uncompressed_put().repeat(2);
    assert_eq!(call_outcome(address, grpc_request(PUT), &two, false).await, (200, Code::Ok, 1));
    front.shutdown();
}

#[tokio::test]
async fn w_11_calls_end_at_their_deadline() {
    let (front, address) = start();
    for (url, limit, body) in
        [(PUT, "0n", &uncompressed_put()[..]), (PUT, "50m", &[0]), (WATCH, "50m", &[0])]
    {
        let head = grpc_request(url).header("grpc-timeout", limit);
        assert_eq!(
            call_outcome(address, head, body, false).await,
            (200, Code::DeadlineExceeded, 0)
        );
    }
    front.shutdown();
}

#[tokio::test]
async fn w_12_each_message_may_be_compressed() {
    let (front, address) = start();
    let mut corrupt = compressed(&put("k", 1));
    *corrupt.last_mut().unwrap() ^= 1;
    let watch = compressed(&pb::WatchRequest::default());
    for (url, body, code, messages) in [
        (PUT, compressed(&put("k", 2042)), Code::Ok, 1),
        (PUT, compressed(&put("k", 2043)), Code::ResourceExhausted, 0),
        (PUT, uncompressed_put().to_vec(), Code::Ok, 1),
        (PUT, corrupt, Code::Internal, 0),
        (WATCH, [&watch[..], &[0; 5], &watch].concat(), Code::Unavailable, 3),
    ] {
        let head = grpc_request(url).header("grpc-encoding", "gzip");
        assert_eq!(call_outcome(address, head, &body, true).await, (200, code, messages));
    }
    front.shutdown();
}

#[tokio::test]
async fn w_12_calls_share_the_memory_for_decompressed_messages() {
    let memory = Arc::new(Semaphore::new(1500));
    let message = compressed(&put("k", 1000));
    let fits = async |call: &mut gzip::GzipDecoder| {
        poll_fn(|cx| call.poll_decompress(cx, &message[5..], 2048)).await.is_ok()
    };
    let (mut first, mut second) =
        (gzip::GzipDecoder::new(memory.clone()), gzip::GzipDecoder::new(memory));
    assert!(fits(&mut first).await);
    assert!(!fits(&mut second).await);
    assert!(fits(&mut first).await, "a call's next message replaces its former one");
    drop(first);
    assert!(fits(&mut second).await);
}

#[tokio::test]
async fn w_14_a_client_gets_100_continue_and_can_send_a_large_body() {
    let (front, address) = start();
    let mut client = connect(address).await;
    let head = http::Request::post("http://member/x").header("expect", "100-Continue");
    let (mut response, mut body) = client.send_request(head.body(()).unwrap(), false).unwrap();
    let interim = poll_fn(|cx| response.poll_informational(cx)).await;
    assert_eq!(interim.unwrap().unwrap().status(), 100);
    let mut left = 4 * limits::STREAM_WINDOW as usize;
    while left > 0 {
        body.reserve_capacity(left);
        let room = poll_fn(|cx| body.poll_capacity(cx)).await.expect("no reset").unwrap();
        left -= room;
        body.send_data(vec![0; room].into(), left == 0).unwrap();
    }
    assert_eq!(response.await.unwrap().status(), 200);
    front.shutdown();
}

#[tokio::test]
async fn w_05_an_idle_client_may_ping_under_tls() {
    let dir = tempfile::tempdir().unwrap();
    let (acceptor, connector) = self_signed_pair(dir.path());
    let (front, address) = start_with_tls(Some(acceptor));
    let stream = PlainStream::Tcp(tokio::net::TcpStream::connect(address).await.unwrap());
    let stream = connector.connect(stream, "127.0.0.1").await.unwrap();
    let (_client, mut connection) = h2::client::handshake(stream).await.unwrap();
    let mut pings = connection.ping_pong().unwrap();
    tokio::spawn(connection);
    for _ in 0..10 {
        pings.ping(h2::Ping::opaque()).await.unwrap();
    }
    front.shutdown();
}
