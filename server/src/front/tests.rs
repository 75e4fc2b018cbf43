//! Tests the front over loopback with real clients: tonic and plain sockets.

mod client;
mod partial_messages;
mod protocol;
mod sizes;

use std::io::{Read, Write};
use std::net;

use coracle_core::api::etcdserverpb as pb;
use coracle_core::error::Error;
use coracle_net::socket::SocketOptions;
use coracle_net::tls;
use coracle_net::urls::Address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_stream::StreamExt;
use tonic::Code;
use tonic::transport::Channel;

use self::client::TonicClient;
use super::*;

/// A handler that returns a put's value as the previous value, numbers watch requests, and echoes
/// the path of HTTP requests.
struct EchoHandler;

impl Handler for EchoHandler {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        match path {
            "/etcdserverpb.KV/Put" => Ok(Box::pin(call.unary(|put: pb::PutRequest| async move {
                if put.key.is_empty() {
                    return Err(Error::EmptyKey);
                }
                let prev_kv =
                    coracle_core::api::mvccpb::KeyValue { value: put.value, ..Default::default() };
                Ok(pb::PutResponse { header: None, prev_kv: Some(prev_kv) })
            }))),
            "/etcdserverpb.Watch/Watch" => Ok(Box::pin(async move {
                let (mut requests, mut responses) = call.stream::<pb::WatchRequest>();
                let mut count = 0;
                while let Some(request) = requests.next().await {
                    if let Err(status) = request {
                        return responses.finish(Err(status.into()));
                    }
                    count += 1;
                    let response = pb::WatchResponse { watch_id: count, ..Default::default() };
                    _ = responses.send_when_ready(&response).await;
                }
                responses.finish(Err(Error::NoLeader.into()));
            })),
            _ => Err((call, unknown_method(path, |service| service == "etcdserverpb.KV"))),
        }
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> HttpReply {
        let text = format!("{:?} {}", request.version(), request.uri().path());
        http::Response::new(body::full(text)).into()
    }
}

const KEEPALIVE: KeepaliveConfig = KeepaliveConfig {
    min_time: Duration::from_secs(5),
    interval: Duration::from_secs(7200),
    timeout: Duration::from_secs(20),
};

fn start() -> (Front, SocketAddr) {
    start_with_tls(None)
}

fn start_with_tls(tls: Option<Acceptor>) -> (Front, SocketAddr) {
    serve(tls, EchoHandler)
}

fn serve(tls: Option<Acceptor>, handler: impl Handler) -> (Front, SocketAddr) {
    serve_with_size_limit(2048, tls, handler)
}

fn serve_with_size_limit(
    max_message_bytes: usize,
    tls: Option<Acceptor>,
    handler: impl Handler,
) -> (Front, SocketAddr) {
    let address = Address::Tcp { host: "127.0.0.1".to_owned(), port: 0 };
    let listener = Listener::bind(&address, SocketOptions::default()).unwrap();
    let Listener::Tcp(tcp) = &listener else { unreachable!("a TCP address was bound") };
    let address = tcp.local_addr().unwrap();
    let settings = ListenerSettings {
        allows_plaintext: tls.is_none(),
        tls: tls.map(Arc::new),
        grpc: true,
        http: HttpEndpoints::Client,
        max_message_bytes,
        max_concurrent_streams: 100,
        keepalive: KEEPALIVE,
    };
    (Front::start(vec![(listener, settings)], 2, &Arc::new(handler)).unwrap(), address)
}

async fn channel(address: SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

fn put(key: &'static str, length: usize) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: vec![b'v'; length].into(), ..Default::default() }
}

#[tokio::test]
async fn unary_calls_report_errors_and_limits_as_grpc_go_does() {
    let (front, address) = start();
    let mut client = TonicClient::new(channel(address).await);
    for length in [0, 100, 1000, 2000] {
        let response = client.put(put("k", length)).await.unwrap().into_inner();
        assert_eq!(response.prev_kv.unwrap().value.len(), length);
    }
    let rejected = client.put(put("", 1)).await.unwrap_err();
    assert_eq!(
        (rejected.code(), rejected.message()),
        (Code::InvalidArgument, "etcdserver: key is not provided")
    );
    let rejected = client.put(put("k", 2043)).await.unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted);
    assert_eq!(rejected.message(), "grpc: received message larger than max (2049 vs. 2048)");
    let rejected = client.range(pb::RangeRequest::default()).await.unwrap_err();
    assert_eq!(rejected.code(), Code::Unimplemented);
    assert_eq!(rejected.message(), "unknown method Range for service etcdserverpb.KV");
    drop(client);
    front.shutdown();
}

#[tokio::test]
async fn streams_respond_message_by_message_and_end_with_a_status() {
    let (front, address) = start();
    let mut client = TonicClient::new(channel(address).await);
    let requests = tokio_stream::iter(vec![pb::WatchRequest::default(); 500]);
    let mut responses = client.watch(requests).await.unwrap().into_inner();
    for count in 1..=500 {
        assert_eq!(responses.next().await.unwrap().unwrap().watch_id, count);
    }
    let end = responses.next().await.unwrap().unwrap_err();
    assert_eq!((end.code(), end.message()), (Code::Unavailable, "etcdserver: no leader"));
    drop(client);
    front.shutdown();
}

#[tokio::test]
async fn many_calls_share_connections_and_threads() {
    let (front, address) = start();
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let client = TonicClient::new(channel(address).await);
        for length in 0..100 {
            let mut client = client.clone();
            calls.spawn(async move {
                client
                    .put(put("k", length))
                    .await
                    .unwrap()
                    .into_inner()
                    .prev_kv
                    .unwrap()
                    .value
                    .len()
            });
        }
    }
    let mut sum = 0;
    while let Some(length) = calls.join_next().await {
        sum += length.unwrap();
    }
    assert_eq!(sum, 4 * (0..100).sum::<usize>());
    front.shutdown();
}

#[test]
fn w_01_http1_is_served_on_the_grpc_port() {
    let (front, address) = start();
    let mut client = net::TcpStream::connect(address).unwrap();
    client.write_all(b"GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(response.ends_with("\r\n\r\nHTTP/1.1 /health"), "{response}");
    front.shutdown();
}

#[test]
fn invalid_and_silent_connections_do_not_affect_others() {
    let (front, address) = start();
    let silent = net::TcpStream::connect(address).unwrap();
    for garbage in
        [&b"\x16\x03\x01\x02\x00"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nnonsense!!", &[0; 99]]
    {
        let mut client = net::TcpStream::connect(address).unwrap();
        client.write_all(garbage).unwrap();
        client.shutdown(net::Shutdown::Write).unwrap();
        // The server must close the connection, with or without a response.
        _ = client.read_to_end(&mut Vec::new());
    }
    drop(silent);
    w_01_http1_is_served_on_the_grpc_port();
    front.shutdown();
}

/// Both ends of a connection.
async fn socket_pair() -> (tokio::net::TcpStream, PlainStream) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (client, PlainStream::Tcp(listener.accept().await.unwrap().0))
}

#[tokio::test]
async fn tls_01_a_failed_or_timed_out_handshake_closes_its_connection() {
    let dir = tempfile::tempdir().unwrap();
    let (acceptor, _) = self_signed_pair(dir.path());
    let stopping = CancellationToken::new();
    let (soon, late) = (Duration::from_millis(20), Duration::from_secs(3600));
    for (sent, closes, tls, limit) in [
        (&b""[..], false, Some(&acceptor), soon),
        (b"\x16\x03\x01", false, Some(&acceptor), soon),
        (b"GET / HTTP/1.1\r\n\r\n", false, Some(&acceptor), late),
        (b"", true, Some(&acceptor), late),
        (b"", true, None, late),
        (b"PRI * HTTP/2.0", false, None, soon),
    ] {
        let (mut client, server) = socket_pair().await;
        client.write_all(sent).await.unwrap();
        if closes {
            client.shutdown().await.unwrap();
        }
        // `open` must return, because its task then ends and the socket is closed.
        assert!(
            with_handshake_timeout(limit, None, open(server, tls, false), &stopping)
                .await
                .is_none(),
            "{sent:?}"
        );
        // The server either closes or resets the connection.
        _ = client.read_to_end(&mut Vec::new()).await;
    }
    let (_client, server) = socket_pair().await;
    stopping.cancel();
    assert!(
        with_handshake_timeout(late, None, open(server, None, false), &stopping).await.is_none()
    );
}

/// A handler that never responds to plain HTTP, and reports when a request's future starts and when
/// it is dropped.
struct HangingHandler(mpsc::UnboundedSender<&'static str>);

struct DropReporter(mpsc::UnboundedSender<&'static str>);

impl Drop for DropReporter {
    fn drop(&mut self) {
        _ = self.0.send("dropped");
    }
}

impl Handler for HangingHandler {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Err((call, unknown_method(path, |_| false)))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        _: http::Request<RequestBody>,
    ) -> HttpReply {
        self.0.send("begun").unwrap();
        let _work = DropReporter(self.0.clone());
        std::future::pending().await
    }
}

#[tokio::test]
async fn gw_05_a_request_is_cancelled_when_its_stream_is_reset() {
    let (events_tx, mut events) = mpsc::unbounded_channel();
    let (front, address) = serve(None, HangingHandler(events_tx));
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(stream).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::post(format!("http://{address}/v3/lock/lock")).body(()).unwrap();
    let (_response, mut body) = client.send_request(request, true).unwrap();
    assert_eq!(events.recv().await, Some("begun"));
    body.send_reset(h2::Reason::CANCEL);
    // The connection stays open: the reset alone cancels the work.
    assert_eq!(events.recv().await, Some("dropped"));
    assert!(!connection.is_finished());
    drop(client);
    front.shutdown();
}

/// Some clients, such as curl, report an error if the response arrives before they have sent
/// everything.
#[tokio::test]
async fn h_01_a_request_body_is_drained_before_the_response() {
    let (front, address) = start();
    let short_wait = Duration::from_millis(50);

    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let request = || http::Request::post(format!("http://{address}/x")).body(()).unwrap();
    let (mut response, mut body) = client.send_request(request(), false).unwrap();
    body.send_data(vec![b'x'; 1024].into(), false).unwrap();
    assert!(timeout(short_wait, &mut response).await.is_err(), "answered too early");
    body.send_data("x".into(), true).unwrap();
    assert_eq!(response.await.unwrap().status(), 200);

    // The server drains the body only for a limited time.
    let (response, mut body) = client.send_request(request(), false).unwrap();
    body.send_data(vec![b'x'; 4096].into(), false).unwrap();
    assert_eq!(response.await.unwrap().status(), 200);

    let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
    let head = b"POST /x HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nConnection: close\r\n\r\n1";
    client.write_all(head).await.unwrap();
    let mut answer = String::new();
    let early = timeout(short_wait, client.read_to_string(&mut answer)).await;
    assert!(early.is_err(), "answered too early");
    client.write_all(b"2").await.unwrap();
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    front.shutdown();
}

#[tokio::test]
async fn tls_01_a_client_that_stalls_in_its_handshake_does_not_block_others() {
    let dir = tempfile::tempdir().unwrap();
    let (acceptor, connector) = self_signed_pair(dir.path());
    let (front, address) = start_with_tls(Some(acceptor));
    // More clients than there are threads; some send nothing, others only part of a handshake.
    let mut stalled = Vec::new();
    for part in [&b""[..], b"\x16\x03\x01\x02\x00\x01", b"", b"\x16", b""] {
        let mut client = net::TcpStream::connect(address).unwrap();
        client.write_all(part).unwrap();
        stalled.push(client);
    }
    let at = Address::Tcp { host: "127.0.0.1".to_owned(), port: address.port() };
    let mut client =
        connector.connect(PlainStream::connect(&at).await.unwrap(), "127.0.0.1").await.unwrap();
    client
        .write_all(b"GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with("HTTP/1.1 /health"), "{response}");
    // A plaintext client on a TLS port gets no response, only a closed connection.
    let mut plain = net::TcpStream::connect(address).unwrap();
    plain.write_all(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut response = Vec::new();
    // The server either closes or resets the connection.
    _ = plain.read_to_end(&mut response);
    assert!(!response.starts_with(b"HTTP"), "{response:?}");
    drop(stalled);
    front.shutdown();
}

/// An acceptor and a connector that share a self-signed certificate for 127.0.0.1, stored in `dir`.
fn self_signed_pair(dir: &std::path::Path) -> (Acceptor, tls::Connector) {
    let (cert_file, key_file) = tls::self_signed(dir, &["127.0.0.1".to_owned()], 1).unwrap();
    let files = tls::TlsFlags { cert_file, key_file, ..tls::TlsFlags::default() };
    let identity =
        tls::Identity { trusted_ca_file: files.cert_file.clone(), ..tls::Identity::default() };
    let acceptor =
        Acceptor::new(&files, tls::ListenerKind::Clients, &tls::TlsPolicy::default()).unwrap();
    (acceptor, tls::Connector::new(identity, &tls::TlsPolicy::default()).unwrap())
}
