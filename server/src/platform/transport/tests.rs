//! Tests two transports over loopback: which requests are served, and which are rejected.

mod credentials;

use bytes::Bytes;
use coracle_core::api::coraclepb as pb;
use coracle_net::socket::AsyncListener;
use coracle_net::tls::{self, TlsPolicy};
use pb::{peer_request::Request, peer_response::Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::frame::{Frame, MAX_HELLO_BYTES};
use super::*;

const CLUSTER_ID: u64 = 0xc1;
const PREVIOUS_RELEASE: &str = "0.7.0+23eddb99";
const TIMEOUT: Duration = Duration::from_secs(5);

/// Responds to `ReadIndex` with the requesting member's ID and to `Members` with the cluster. Never
/// responds to `MoveLeader`.
async fn handle_request(from: u64, request: PeerRequest) -> PeerResponse {
    let response = match request.request {
        Some(Request::ReadIndex(_)) => Response::ReadIndex(pb::ReadIndexResponse { index: from }),
        Some(Request::Members(_)) => {
            Response::Members(pb::MembersResponse { cluster_id: CLUSTER_ID, ..Default::default() })
        }
        Some(Request::Propose(propose)) => Response::Propose(pb::ProposeResponse {
            results: vec![pb::ProposeResult::default(); propose.commands.len()],
        }),
        _ => std::future::pending().await,
    };
    PeerResponse::new(response)
}

/// Starts member 2 of [`CLUSTER_ID`]; returns the `PeerTarget` for calling it.
async fn start_member_2() -> (PeerTarget, CancellationToken) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let listener = AsyncListener::Tcp(listener);
    let stopping = CancellationToken::new();
    serve(listener, TrafficCounters::default(), stopping.clone());
    (target(2, url), stopping)
}

/// The `PeerTarget` of member `id` in a cluster that uses the oldest protocol version.
fn target(id: u64, url: String) -> PeerTarget {
    PeerTarget { id, urls: vec![url], protocol: protocol::OLDEST }
}

/// Serves `listener` as member 2 of [`CLUSTER_ID`], which also has a member 1.
fn serve(listener: AsyncListener, traffic: TrafficCounters, stopping: CancellationToken) {
    serve_with_protocol(protocol::OLDEST, listener, traffic, stopping);
}

/// Like `serve`, in a cluster that uses `protocol`.
fn serve_with_protocol(
    protocol: u32,
    listener: AsyncListener,
    traffic: TrafficCounters,
    stopping: CancellationToken,
) {
    serve_with_reverse_channels(protocol, listener, traffic, ReverseChannels::default(), stopping);
}

fn serve_with_reverse_channels(
    protocol: u32,
    listener: AsyncListener,
    traffic: TrafficCounters,
    reverse_channels: ReverseChannels,
    stopping: CancellationToken,
) {
    let peers = PeerListener {
        callers: Default::default(),
        auth: PeerAuth::default(),
        identity: TransportIdentity { cluster_id: CLUSTER_ID, member_id: 2 },
        handler: handle_request,
        is_member: |id| id == 1,
        protocol: move || protocol,
        version: String::new,
        tls: None,
        handshakes: HandshakeThread::start().unwrap(),
        traffic,
        reverse_channels,
        stopping,
    };
    tokio::spawn(peers.serve(listener));
}

fn connector() -> Connector {
    Connector::new(tls::Identity::default(), &TlsPolicy::default()).unwrap()
}

fn unidentified_transport() -> TcpTransport {
    TcpTransport::new(
        Handle::current(),
        HandshakeThread::start().unwrap(),
        connector(),
        None,
        Duration::ZERO,
    )
}

fn transport(cluster_id: u64) -> TcpTransport {
    let transport = unidentified_transport();
    transport.set_identity(TransportIdentity { cluster_id, member_id: 1 });
    transport
}

fn read_index_request() -> PeerRequest {
    PeerRequest::new(Request::ReadIndex(pb::ReadIndex::default()))
}

/// A request of slightly more than `length` bytes.
fn propose_request(length: usize) -> PeerRequest {
    let request = pb::Propose { commands: vec![vec![1; length].into()] };
    PeerRequest::new(Request::Propose(request))
}

fn members_request() -> PeerRequest {
    PeerRequest::new(Request::Members(pb::Members {}))
}

#[tokio::test]
async fn concurrent_requests_complete_in_any_order() {
    let (target, _stopping) = start_member_2().await;
    let transport = transport(CLUSTER_ID);
    let never = PeerRequest {
        request: Some(Request::MoveLeader(pb::MoveLeader { target: 3 })),
        ..Default::default()
    };
    let never = transport.call(target.clone(), never, Duration::from_millis(300));
    let large = propose_request(8 << 20);
    let mut calls = Vec::new();
    for _ in 0..100 {
        calls.push(transport.call(target.clone(), read_index_request(), TIMEOUT));
    }
    let (never, large, calls) = tokio::join!(
        never,
        transport.call(target, large, TIMEOUT),
        futures_util::future::join_all(calls)
    );
    assert_eq!(never, Err(TransportError::Timeout(Duration::from_millis(300))));
    assert!(large.is_ok());
    for call in calls {
        let expected = Response::ReadIndex(pb::ReadIndexResponse { index: 1 });
        assert_eq!(call.unwrap().response, Some(expected));
    }
}

#[tokio::test]
async fn cluster_or_member_id_mismatch_is_rejected() {
    let (target, _stopping) = start_member_2().await;
    let other_cluster = transport(0xbad).call(target.clone(), read_index_request(), TIMEOUT).await;
    let text = "the peer belongs to cluster c1, this member to bad";
    let mismatch = PeerMismatch::Cluster { theirs: CLUSTER_ID, ours: 0xbad };
    assert_eq!(mismatch.to_string(), text);
    assert_eq!(other_cluster, Err(TransportError::Refused(mismatch)));
    let wrong = PeerTarget { id: 3, ..target };
    let mistaken = transport(CLUSTER_ID).call(wrong, read_index_request(), TIMEOUT).await;
    let text = "member 2 responded instead of member 3".to_owned();
    assert_eq!(mistaken, Err(TransportError::Refused(PeerMismatch::Other(text))));
}

#[tokio::test]
async fn unidentified_transport_sends_only_members_requests() {
    let (target, _stopping) = start_member_2().await;
    let transport = unidentified_transport();
    let unknown = PeerTarget { id: 0, ..target.clone() };
    assert!(transport.call(unknown.clone(), members_request(), TIMEOUT).await.is_ok());
    // Any other request waits for the identity, and then uses another connection.
    let early = tokio::spawn(transport.call(target, read_index_request(), TIMEOUT));
    tokio::task::yield_now().await;
    transport.set_identity(TransportIdentity { cluster_id: CLUSTER_ID, member_id: 1 });
    let expected = Response::ReadIndex(pb::ReadIndexResponse { index: 1 });
    assert_eq!(early.await.unwrap().unwrap().response, Some(expected));
}

#[tokio::test]
async fn disallowed_request_from_unidentified_peer_closes_connection() {
    let (target, _stopping) = start_member_2().await;
    let anonymous = build_hello(None, 0, protocol::OLDEST);
    let hello = frame::encode(0, frame::FrameKind::Hello, &anonymous).unwrap();
    let request = frame::encode(1, frame::FrameKind::Request, &read_index_request()).unwrap();
    // An oversized frame is rejected without waiting for the rest of it.
    let long =
        frame::encode(1, frame::FrameKind::Request, &propose_request(MAX_HELLO_BYTES)).unwrap();
    for request in [request, long.slice(..16)] {
        let mut stream = TcpStream::connect(&target.urls[0]["http://".len()..]).await.unwrap();
        stream.write_all(&[hello.clone(), request].concat()).await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        assert!(response.len() < 64, "a Hello and nothing else");
    }
}

#[tokio::test]
async fn only_members_get_their_own_traffic_counters() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = target(2, format!("http://{}", listener.local_addr().unwrap()));
    let traffic = TrafficCounters::default();
    serve(AsyncListener::Tcp(listener), traffic.clone(), CancellationToken::new());
    for member_id in [1, 77] {
        let transport = unidentified_transport();
        transport.set_identity(TransportIdentity { cluster_id: CLUSTER_ID, member_id });
        transport.call(target.clone(), read_index_request(), TIMEOUT).await.unwrap();
    }
    assert_eq!(traffic.member_ids(), [0, 1], "only member 77 identifies itself as 77");
    let received = |id| traffic.counts(id).received;
    assert!(received(1) > 0 && received(0) == received(1), "{} {}", received(0), received(1));
}

#[tokio::test]
async fn calls_to_an_unreachable_peer_fail_fast_until_it_is_redialled() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let transport = transport(CLUSTER_ID);
    let target = target(2, format!("http://{address}"));
    let failed = transport.call(target.clone(), read_index_request(), TIMEOUT).await;
    assert!(matches!(failed, Err(TransportError::Unreachable(_))), "{failed:?}");
    let listener = AsyncListener::Tcp(TcpListener::bind(address).await.unwrap());
    serve(listener, TrafficCounters::default(), CancellationToken::new());
    // Requests fail immediately until the backoff is over.
    while transport.call(target.clone(), read_index_request(), TIMEOUT).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn an_undiallable_peer_responds_over_a_reverse_channel_if_supported() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    for can_respond in [true, false] {
        let (first, second) = (transport(CLUSTER_ID), unidentified_transport());
        second.set_identity(TransportIdentity { cluster_id: CLUSTER_ID, member_id: 2 });
        if can_respond {
            first
                .reverse_channels()
                .set_handler(|from, request| Some(Box::pin(handle_request(from, request))));
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (listener, reverse) = (AsyncListener::Tcp(listener), second.reverse_channels().clone());
        serve_with_reverse_channels(
            protocol::OLDEST,
            listener,
            <_>::default(),
            reverse,
            <_>::default(),
        );
        let back = |request| second.call(target(1, format!("http://{closed}")), request, TIMEOUT);
        assert!(matches!(back(read_index_request()).await, Err(TransportError::Unreachable(_))));

        let forth = |request| first.call(target(2, url.clone()), request, TIMEOUT);
        forth(read_index_request()).await.unwrap();
        let (small, large, other) = tokio::join!(
            back(read_index_request()),
            back(propose_request(4 << 20)),
            forth(read_index_request())
        );
        other.unwrap();
        if can_respond {
            let expected = Response::ReadIndex(pb::ReadIndexResponse { index: 2 });
            assert_eq!(small.unwrap().response, Some(expected));
            assert!(matches!(large.unwrap().response, Some(Response::Propose(_))));
        } else {
            assert!(matches!(small, Err(TransportError::Unreachable(_))), "{small:?}");
        }
    }
}

#[tokio::test]
async fn removed_error_over_reverse_channel_is_rejected() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let (copy, member) = (transport(CLUSTER_ID), unidentified_transport());
    member.set_identity(TransportIdentity { cluster_id: CLUSTER_ID, member_id: 2 });
    copy.reverse_channels().set_handler(|_, _| {
        let message = coracle_core::raft::PeerError::Removed.to_string();
        let removed = PeerResponse::new(Response::Error(pb::Status { code: 9, message }));
        Some(Box::pin(std::future::ready(removed)))
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (listener, reverse) = (AsyncListener::Tcp(listener), member.reverse_channels().clone());
    serve_with_reverse_channels(
        protocol::OLDEST,
        listener,
        <_>::default(),
        reverse,
        <_>::default(),
    );
    copy.call(target(2, url), read_index_request(), TIMEOUT).await.unwrap();
    let back = || member.call(target(1, format!("http://{closed}")), read_index_request(), TIMEOUT);
    assert!(matches!(back().await, Err(TransportError::Broken(_))));
    assert!(matches!(back().await, Err(TransportError::Unreachable(_))), "the copy is not asked");
}

#[tokio::test]
async fn disconnect_forces_redial_with_current_urls() {
    let (former, _stopping) = start_member_2().await;
    let transport = transport(CLUSTER_ID);
    transport.call(former, read_index_request(), TIMEOUT).await.unwrap();
    let nowhere = target(2, "http://127.0.0.1:1".to_owned());
    transport
        .call(nowhere.clone(), read_index_request(), TIMEOUT)
        .await
        .expect("over the connection it has");
    transport.disconnect(2);
    while transport.traffic().is_connected(2) {
        tokio::task::yield_now().await;
    }
    let response = transport.call(nowhere, read_index_request(), TIMEOUT).await;
    assert!(matches!(response, Err(TransportError::Unreachable(_))), "{response:?}");
}

#[tokio::test]
async fn cl_03_new_urls_are_used_after_the_connection_breaks() {
    let (member, stopping) = start_member_2().await;
    let transport = transport(CLUSTER_ID);
    transport.call(member, read_index_request(), TIMEOUT).await.unwrap();
    let (moved, _stopping) = start_member_2().await;
    let nowhere = target(2, "http://127.0.0.1:1".to_owned());
    transport
        .call(nowhere, read_index_request(), TIMEOUT)
        .await
        .expect("over the connection it has");
    transport.call(moved.clone(), read_index_request(), TIMEOUT).await.expect("the same");
    stopping.cancel();
    // Requests fail until the broken connection is noticed.
    while transport.call(moved.clone(), read_index_request(), TIMEOUT).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_broken_connection_fails_its_requests_and_reconnects() {
    let (target, stopping) = start_member_2().await;
    let transport = transport(CLUSTER_ID);
    transport.call(target.clone(), read_index_request(), TIMEOUT).await.unwrap();
    let never = PeerRequest {
        request: Some(Request::MoveLeader(pb::MoveLeader { target: 3 })),
        ..Default::default()
    };
    let waiting = tokio::spawn(transport.call(target.clone(), never, TIMEOUT));
    // This call completes only after the request above has been read.
    transport.call(target, read_index_request(), TIMEOUT).await.unwrap();
    stopping.cancel();
    let broken = waiting.await.unwrap();
    assert!(matches!(broken, Err(TransportError::Broken(_))), "{broken:?}");
}

#[tokio::test]
async fn connections_with_invalid_data_are_closed() {
    let (target, _stopping) = start_member_2().await;
    let address = &target.urls[0]["http://".len()..];
    for garbage in [
        &b"GET /version HTTP/1.1\r\n\r\n"[..],
        &[0xff; 5000],
        &[0; 13],
        b"\0\0\0\x0a\0\0\0\0\0\0\0\0\0\x08",
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        // The server closes or resets the connection. Any bytes before that are irrelevant.
        _ = stream.read_to_end(&mut Vec::new()).await;
    }
    transport(CLUSTER_ID).call(target, read_index_request(), TIMEOUT).await.unwrap();
}

/// Tests the feature gate `SetMemberLocalAddr`. Peers may identify members by their source address.
#[tokio::test]
async fn cfg_01_connections_to_peers_use_the_configured_local_address() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    for local in ["127.0.0.1", "127.0.0.2"] {
        let local: IpAddr = local.parse().unwrap();
        let handshakes = HandshakeThread::start().unwrap();
        let transport = TcpTransport::new(
            Handle::current(),
            handshakes,
            connector(),
            Some(local),
            Duration::ZERO,
        );
        let target = target(0, url.clone());
        let call = transport.call(target, members_request(), TIMEOUT);
        tokio::select! {
            response = call => panic!("an unexpected response: {response:?}"),
            accepted = listener.accept() => assert_eq!(accepted.unwrap().1.ip(), local),
        }
    }
}

/// The Hello frame of member `from` of [`CLUSTER_ID`], which runs `release` and supports only
/// protocol 1.
fn hello_of_release(release: &str, from: u64, to: u64) -> Bytes {
    let hello = Hello {
        protocol: 1,
        newest_protocol: 1,
        cluster_id: CLUSTER_ID,
        from,
        to,
        release: release.to_owned(),
        ..Hello::default()
    };
    frame::encode(0, frame::FrameKind::Hello, &hello).unwrap()
}

/// The next frame from `stream`; `None` when it ends.
async fn read_frame(reader: &mut FrameReader, stream: &mut TcpStream) -> Option<Frame> {
    reader.next(stream, frame::MAX_FRAME_BYTES).await.ok()
}

#[tokio::test]
async fn only_a_supported_release_with_the_clusters_protocol_is_accepted() {
    for (release, protocol, gets_response) in [
        (PREVIOUS_RELEASE, 1, true),
        (PREVIOUS_RELEASE, 2, false),
        ("0.6.0+69dfca8d", 1, false),
        ("", 1, false),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stopping = CancellationToken::new();
        serve_with_protocol(
            protocol,
            AsyncListener::Tcp(listener),
            TrafficCounters::default(),
            stopping.clone(),
        );
        let request = frame::encode(7, frame::FrameKind::Request, &read_index_request()).unwrap();
        stream.write_all(&[hello_of_release(release, 1, 2), request].concat()).await.unwrap();
        let mut reader = FrameReader::default();
        let hello = read_frame(&mut reader, &mut stream).await.expect("a greeting");
        // A rejected peer gets a Hello too, so that it can log the mismatch.
        assert_eq!(frame::decode::<Hello>(hello.payload).unwrap().protocol, protocol);
        let response = read_frame(&mut reader, &mut stream).await;
        assert_eq!(
            response.map(|frame| frame.id),
            gets_response.then_some(7),
            "release {release:?}, protocol {protocol}"
        );
    }
}

/// Starts a mock of member 2 that runs `release`; returns the `PeerTarget` for calling it.
async fn start_member_of_release(release: &'static str) -> PeerTarget {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut reader = FrameReader::default();
            // The transport redials when this mock hangs up, and may close that connection unused.
            if read_frame(&mut reader, &mut stream).await.is_none() {
                continue;
            }
            _ = stream.write_all(&hello_of_release(release, 2, 1)).await;
            let Some(request) = read_frame(&mut reader, &mut stream).await else { continue };
            let response = handle_request(1, frame::decode(request.payload).unwrap()).await;
            let response =
                frame::encode(request.id, frame::FrameKind::Response, &response).unwrap();
            stream.write_all(&response).await.unwrap();
        }
    });
    target(2, url)
}

#[tokio::test]
async fn the_previous_release_can_be_dialled_while_the_cluster_uses_its_protocol() {
    let transport = transport(CLUSTER_ID);
    let first = start_member_of_release(PREVIOUS_RELEASE).await;
    transport
        .call(first.clone(), read_index_request(), TIMEOUT)
        .await
        .expect("protocol 1 is common");
    let second = PeerTarget { protocol: 2, ..first };
    let rejected = transport.call(second, read_index_request(), TIMEOUT).await;
    let text = "the peer runs release 0.7.0+23eddb99 of Coracle, which supports at most peer \
                protocol 1, and this cluster uses 2: upgrade that member";
    assert_eq!(rejected, Err(TransportError::Refused(PeerMismatch::Other(text.to_owned()))));
}

#[tokio::test]
async fn dialling_an_unsupported_release_fails_with_the_upgrade_step() {
    for (sent, named) in [("0.6.0", "0.6.0"), ("", "0.1.0")] {
        let text = format!(
            "the peer runs release {named} of Coracle, which is too old for this member: upgrade \
             to 0.7.0 first, or stop all members and upgrade them together"
        );
        let expected = Err(TransportError::Refused(PeerMismatch::Other(text)));
        let member = start_member_of_release(sent).await;
        // A process that joins knows neither its cluster nor the peer's ID.
        let probed = PeerTarget { id: 0, ..member.clone() };
        let (running, joining) = (transport(CLUSTER_ID), unidentified_transport());
        assert_eq!(running.call(member, read_index_request(), TIMEOUT).await, expected);
        assert_eq!(joining.call(probed, members_request(), TIMEOUT).await, expected);
    }
}

#[test]
fn a_newer_cluster_is_distinguished_from_a_corrupt_hello() {
    let ours = build_hello(None, 0, protocol::OLDEST);
    let theirs = Hello { protocol: 9, newest_protocol: 9, ..ours.clone() };
    let text = check_hello(&theirs, &ours).unwrap_err().to_string();
    let advice = format!("supports at most {}: upgrade this member", protocol::NEWEST);
    assert!(text.ends_with(&advice), "{text}");
}

#[tokio::test]
async fn h_06_the_error_for_an_http_proxy_asks_for_a_tcp_connection() {
    for response in ["HTTP/1.1 400 Bad Request\r\n\r\n", "<html>", ""] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = target(2, format!("http://{}", listener.local_addr().unwrap()));
        let proxy = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            stream
        };
        let transport = transport(CLUSTER_ID);
        let (result, _open) =
            tokio::join!(transport.call(target, read_index_request(), 10 * TIMEOUT), proxy);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("members need a TCP connection"), "{error}");
    }
}

#[tokio::test]
async fn a_peer_exit_is_detected_when_its_port_and_connections_are_closed() {
    let (target, stopping) = start_member_2().await;
    let (transport, (sender, mut ended)) = (transport(CLUSTER_ID), watch::channel(0));
    transport.on_peer_exit(move |id| _ = sender.send(id));
    transport.call(target.clone(), read_index_request(), Duration::MAX).await.unwrap();
    let accepted = transport.traffic().peer(2).open_connections.open();
    stopping.cancel();
    let call = || transport.call(target.clone(), read_index_request(), Duration::MAX);
    while !matches!(call().await, Err(TransportError::Unreachable(_))) {}
    assert_eq!(*ended.borrow(), 0, "the peer's own connection is still open");
    // The exit is detected without another request.
    drop(accepted);
    ended.wait_for(|id| *id == 2).await.unwrap();
}
