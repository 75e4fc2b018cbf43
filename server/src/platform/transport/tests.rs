//! Two transports on the loopback interface: which requests are answered, and which are refused.

use coracle_core::api::coraclepb as pb;
use coracle_net::socket::AsyncListener;
use coracle_net::tls::{self, Policy};
use pb::{peer_request::Request, peer_response::Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::frame::{Frame, MAX_HELLO};
use super::*;

const CLUSTER: u64 = 0xc1;
const LIMIT: Duration = Duration::from_secs(5);

/// Answers `ReadIndex` with the requesting member's ID and `Members` with the cluster, and never
/// answers `MoveLeader`.
async fn answer(from: u64, request: PeerRequest) -> PeerResponse {
    let response = match request.request {
        Some(Request::ReadIndex(_)) => Response::ReadIndex(pb::ReadIndexResponse { index: from }),
        Some(Request::Members(_)) => {
            Response::Members(pb::MembersResponse { cluster_id: CLUSTER, ..Default::default() })
        }
        Some(Request::Propose(propose)) => Response::Propose(pb::ProposeResponse {
            results: vec![pb::ProposeResult::default(); propose.commands.len()],
        }),
        _ => std::future::pending().await,
    };
    PeerResponse::of(response)
}

/// Starts member 2 of [`CLUSTER`]; returns its target.
async fn member_2() -> (PeerTarget, CancellationToken) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let listener = AsyncListener::Tcp(listener);
    let stopping = CancellationToken::new();
    serve(listener, Traffic::default(), stopping.clone());
    (target(2, url), stopping)
}

/// Member `id` of a cluster that uses the first protocol.
fn target(id: u64, url: String) -> PeerTarget {
    PeerTarget { id, urls: vec![url], protocol: protocol::OLDEST }
}

/// Answers as member 2 of [`CLUSTER`], which also has a member 1.
fn serve(listener: AsyncListener, traffic: Traffic, stopping: CancellationToken) {
    serve_with(protocol::OLDEST, listener, traffic, stopping);
}

/// The same in a cluster that uses `protocol`.
fn serve_with(
    protocol: u32,
    listener: AsyncListener,
    traffic: Traffic,
    stopping: CancellationToken,
) {
    serve_reversed(protocol, listener, traffic, Reverse::default(), stopping);
}

fn serve_reversed(
    protocol: u32,
    listener: AsyncListener,
    traffic: Traffic,
    reverse: Reverse,
    stopping: CancellationToken,
) {
    let peers = PeerListener {
        callers: Default::default(),
        identity: Identity { cluster_id: CLUSTER, member_id: 2 },
        handle: answer,
        knows: |id| id == 1,
        protocol: move || protocol,
        version: String::new,
        tls: None,
        handshakes: Handshakes::start().unwrap(),
        traffic,
        reverse,
        stopping,
    };
    tokio::spawn(peers.serve(listener));
}

fn connector() -> Connector {
    Connector::new(tls::Identity::default(), &Policy::default()).unwrap()
}

fn nameless() -> TcpTransport {
    TcpTransport::new(
        Handle::current(),
        Handshakes::start().unwrap(),
        connector(),
        None,
        Duration::ZERO,
    )
}

fn transport(cluster_id: u64) -> TcpTransport {
    let transport = nameless();
    transport.set_identity(Identity { cluster_id, member_id: 1 });
    transport
}

fn read_index() -> PeerRequest {
    PeerRequest::of(Request::ReadIndex(pb::ReadIndex::default()))
}

/// A request of slightly more than `length` bytes.
fn propose(length: usize) -> PeerRequest {
    let request = pb::Propose { commands: vec![vec![1; length].into()] };
    PeerRequest::of(Request::Propose(request))
}

fn members() -> PeerRequest {
    PeerRequest::of(Request::Members(pb::Members {}))
}

#[tokio::test]
async fn requests_are_answered_in_any_number_and_order() {
    let (target, _stopping) = member_2().await;
    let transport = transport(CLUSTER);
    let never = PeerRequest {
        request: Some(Request::MoveLeader(pb::MoveLeader { target: 3 })),
        ..Default::default()
    };
    let never = transport.call(target.clone(), never, Duration::from_millis(300));
    let large = propose(8 << 20);
    let mut calls = Vec::new();
    for _ in 0..100 {
        calls.push(transport.call(target.clone(), read_index(), LIMIT));
    }
    let (never, large, calls) = tokio::join!(
        never,
        transport.call(target, large, LIMIT),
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
async fn another_cluster_and_the_wrong_member_are_rejected() {
    let (target, _stopping) = member_2().await;
    let stranger = transport(0xbad).call(target.clone(), read_index(), LIMIT).await;
    let text = "the peer belongs to cluster c1, this member to bad";
    let mismatch = Mismatch::Cluster { theirs: CLUSTER, ours: 0xbad };
    assert_eq!(mismatch.to_string(), text);
    assert_eq!(stranger, Err(TransportError::Refused(mismatch)));
    let wrong = PeerTarget { id: 3, ..target };
    let mistaken = transport(CLUSTER).call(wrong, read_index(), LIMIT).await;
    let text = "member 2 responded instead of member 3".to_owned();
    assert_eq!(mistaken, Err(TransportError::Refused(Mismatch::Other(text))));
}

#[tokio::test]
async fn before_it_knows_its_cluster_a_member_may_only_request_the_members() {
    let (target, _stopping) = member_2().await;
    let transport = nameless();
    let unknown = PeerTarget { id: 0, ..target.clone() };
    assert!(transport.call(unknown.clone(), members(), LIMIT).await.is_ok());
    // Any other request waits for the identity, and then uses another connection.
    let early = tokio::spawn(transport.call(target, read_index(), LIMIT));
    tokio::task::yield_now().await;
    transport.set_identity(Identity { cluster_id: CLUSTER, member_id: 1 });
    let expected = Response::ReadIndex(pb::ReadIndexResponse { index: 1 });
    assert_eq!(early.await.unwrap().unwrap().response, Some(expected));
}

#[tokio::test]
async fn a_request_of_an_unknown_member_ends_its_connection() {
    let (target, _stopping) = member_2().await;
    let anonymous = hello(None, 0, protocol::OLDEST);
    let hello = frame::encode(0, frame::Kind::Hello, &anonymous).unwrap();
    let request = frame::encode(1, frame::Kind::Request, &read_index()).unwrap();
    // For a frame that claims to be too long, the rest is not awaited.
    let long = frame::encode(1, frame::Kind::Request, &propose(MAX_HELLO)).unwrap();
    for request in [request, long.slice(..16)] {
        let mut stream = TcpStream::connect(&target.urls[0]["http://".len()..]).await.unwrap();
        stream.write_all(&[hello.clone(), request].concat()).await.unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        assert!(answer.len() < 64, "a Hello and nothing else");
    }
}

#[tokio::test]
async fn only_members_are_counted_by_name() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = target(2, format!("http://{}", listener.local_addr().unwrap()));
    let traffic = Traffic::default();
    serve(AsyncListener::Tcp(listener), traffic.clone(), CancellationToken::new());
    for member_id in [1, 77] {
        let transport = nameless();
        transport.set_identity(Identity { cluster_id: CLUSTER, member_id });
        transport.call(target.clone(), read_index(), LIMIT).await.unwrap();
    }
    assert_eq!(traffic.identifiers(), [0, 1], "only member 77 identifies itself as 77");
    let received = |id| traffic.counts(id).received;
    assert!(received(1) > 0 && received(0) == received(1), "{} {}", received(0), received(1));
}

#[tokio::test]
async fn calls_to_an_unreachable_peer_fail_fast_and_are_repeated() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let transport = transport(CLUSTER);
    let target = target(2, format!("http://{address}"));
    let failed = transport.call(target.clone(), read_index(), LIMIT).await;
    assert!(matches!(failed, Err(TransportError::Unreachable(_))), "{failed:?}");
    let listener = AsyncListener::Tcp(TcpListener::bind(address).await.unwrap());
    serve(listener, Traffic::default(), CancellationToken::new());
    // Requests fail at once until the pause is over.
    while transport.call(target.clone(), read_index(), LIMIT).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_peer_that_cannot_be_dialled_answers_on_its_own_connection_if_its_release_can() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    for can_answer in [true, false] {
        let (first, second) = (transport(CLUSTER), nameless());
        second.set_identity(Identity { cluster_id: CLUSTER, member_id: 2 });
        if can_answer {
            first.reverse().answer_with(|from, request| Some(Box::pin(answer(from, request))));
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (listener, reverse) = (AsyncListener::Tcp(listener), second.reverse().clone());
        serve_reversed(protocol::OLDEST, listener, <_>::default(), reverse, <_>::default());
        let back = |request| second.call(target(1, format!("http://{closed}")), request, LIMIT);
        assert!(matches!(back(read_index()).await, Err(TransportError::Unreachable(_))));

        let forth = |request| first.call(target(2, url.clone()), request, LIMIT);
        forth(read_index()).await.unwrap();
        let (small, large, other) =
            tokio::join!(back(read_index()), back(propose(4 << 20)), forth(read_index()));
        other.unwrap();
        if can_answer {
            let expected = Response::ReadIndex(pb::ReadIndexResponse { index: 2 });
            assert_eq!(small.unwrap().response, Some(expected));
            assert!(matches!(large.unwrap().response, Some(Response::Propose(_))));
        } else {
            assert!(matches!(small, Err(TransportError::Unreachable(_))), "{small:?}");
        }
    }
}

#[tokio::test]
async fn a_caller_cannot_tell_a_member_that_it_was_removed() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let (copy, member) = (transport(CLUSTER), nameless());
    member.set_identity(Identity { cluster_id: CLUSTER, member_id: 2 });
    copy.reverse().answer_with(|_, _| {
        let message = coracle_core::raft::PeerError::Removed.to_string();
        let removed = PeerResponse::of(Response::Error(pb::Status { code: 9, message }));
        Some(Box::pin(std::future::ready(removed)))
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (listener, reverse) = (AsyncListener::Tcp(listener), member.reverse().clone());
    serve_reversed(protocol::OLDEST, listener, <_>::default(), reverse, <_>::default());
    copy.call(target(2, url), read_index(), LIMIT).await.unwrap();
    let back = || member.call(target(1, format!("http://{closed}")), read_index(), LIMIT);
    assert!(matches!(back().await, Err(TransportError::Broken(_))));
    assert!(matches!(back().await, Err(TransportError::Unreachable(_))), "the copy is not asked");
}

#[tokio::test]
async fn after_a_disconnection_the_address_is_looked_up_again() {
    let (former, _stopping) = member_2().await;
    let transport = transport(CLUSTER);
    transport.call(former, read_index(), LIMIT).await.unwrap();
    let nowhere = target(2, "http://127.0.0.1:1".to_owned());
    transport.call(nowhere.clone(), read_index(), LIMIT).await.expect("over the connection it has");
    transport.disconnect(2);
    while transport.traffic().is_connected(2) {
        tokio::task::yield_now().await;
    }
    let answer = transport.call(nowhere, read_index(), LIMIT).await;
    assert!(matches!(answer, Err(TransportError::Unreachable(_))), "{answer:?}");
}

#[tokio::test]
async fn cl_03_new_urls_are_used_after_the_connection_breaks() {
    let (member, stopping) = member_2().await;
    let transport = transport(CLUSTER);
    transport.call(member, read_index(), LIMIT).await.unwrap();
    let (moved, _stopping) = member_2().await;
    let nowhere = target(2, "http://127.0.0.1:1".to_owned());
    transport.call(nowhere, read_index(), LIMIT).await.expect("over the connection it has");
    transport.call(moved.clone(), read_index(), LIMIT).await.expect("the same");
    stopping.cancel();
    // Requests fail until the broken connection is noticed.
    while transport.call(moved.clone(), read_index(), LIMIT).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_broken_connection_fails_its_requests_and_is_made_anew() {
    let (target, stopping) = member_2().await;
    let transport = transport(CLUSTER);
    transport.call(target.clone(), read_index(), LIMIT).await.unwrap();
    let never = PeerRequest {
        request: Some(Request::MoveLeader(pb::MoveLeader { target: 3 })),
        ..Default::default()
    };
    let waiting = tokio::spawn(transport.call(target.clone(), never, LIMIT));
    // Is answered only after the request above was read.
    transport.call(target, read_index(), LIMIT).await.unwrap();
    stopping.cancel();
    let broken = waiting.await.unwrap();
    assert!(matches!(broken, Err(TransportError::Broken(_))), "{broken:?}");
}

#[tokio::test]
async fn connections_with_invalid_data_are_closed() {
    let (target, _stopping) = member_2().await;
    let address = &target.urls[0]["http://".len()..];
    for garbage in [
        &b"GET /version HTTP/1.1\r\n\r\n"[..],
        &[0xff; 5000],
        &[0; 13],
        b"\0\0\0\x0a\0\0\0\0\0\0\0\0\0\x08",
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        // Ends by close or by reset; how many bytes come before does not matter.
        _ = stream.read_to_end(&mut Vec::new()).await;
    }
    transport(CLUSTER).call(target, read_index(), LIMIT).await.unwrap();
}

/// The gate `SetMemberLocalAddr`: peers may identify members by their source address.
#[tokio::test]
async fn cfg_01_connections_to_peers_use_the_configured_local_address() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    for local in ["127.0.0.1", "127.0.0.2"] {
        let local: IpAddr = local.parse().unwrap();
        let handshakes = Handshakes::start().unwrap();
        let transport = TcpTransport::new(
            Handle::current(),
            handshakes,
            connector(),
            Some(local),
            Duration::ZERO,
        );
        let target = target(0, url.clone());
        let call = transport.call(target, members(), LIMIT);
        tokio::select! {
            answer = call => panic!("an unexpected response: {answer:?}"),
            accepted = listener.accept() => assert_eq!(accepted.unwrap().1.ip(), local),
        }
    }
}

/// The first message of release 0040950: member `from` of [`CLUSTER`] to member `to`.
fn greeting_of_0040950(from: u8, to: u8) -> Vec<u8> {
    let head = [0, 0, 0, 18, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let hello = [0x08, 1, 0x10, 0xc1, 1, 0x18, from, 0x20, to];
    [&head[..], &hello[..]].concat()
}

/// The next frame from `stream`; `None` when it ends.
async fn frame_from(reader: &mut FrameReader, stream: &mut TcpStream) -> Option<Frame> {
    reader.next(stream, frame::MAX_FRAME).await.ok()
}

#[tokio::test]
async fn a_member_of_the_first_release_may_call_while_the_cluster_uses_its_protocol() {
    for (protocol, is_answered) in [(1, true), (2, false)] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stopping = CancellationToken::new();
        serve_with(protocol, AsyncListener::Tcp(listener), Traffic::default(), stopping.clone());
        let request = frame::encode(7, frame::Kind::Request, &read_index()).unwrap();
        stream.write_all(&[greeting_of_0040950(1, 2), request.to_vec()].concat()).await.unwrap();
        let mut reader = FrameReader::default();
        let hello = frame_from(&mut reader, &mut stream).await.expect("a greeting");
        // Release 0040950 refuses every protocol except 1, and logs the number.
        assert_eq!(frame::decode::<Hello>(hello.payload).unwrap().protocol, protocol);
        let answer = frame_from(&mut reader, &mut stream).await;
        assert_eq!(answer.map(|frame| frame.id), is_answered.then_some(7), "protocol {protocol}");
    }
}

#[tokio::test]
async fn a_member_of_the_first_release_is_called_while_the_cluster_uses_its_protocol() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut reader = FrameReader::default();
            frame_from(&mut reader, &mut stream).await.expect("a greeting");
            stream.write_all(&greeting_of_0040950(2, 1)).await.unwrap();
            let Some(request) = frame_from(&mut reader, &mut stream).await else { continue };
            let answer = answer(1, frame::decode(request.payload).unwrap()).await;
            let answer = frame::encode(request.id, frame::Kind::Response, &answer).unwrap();
            stream.write_all(&answer).await.unwrap();
        }
    });
    let transport = transport(CLUSTER);
    let first = target(2, url);
    transport.call(first.clone(), read_index(), LIMIT).await.expect("protocol 1 is common");
    let second = PeerTarget { protocol: 2, ..first };
    let refused = transport.call(second, read_index(), LIMIT).await;
    let text = "the peer runs release 0040950 of Coracle, which supports at most peer protocol 1, \
                and this cluster uses 2: upgrade that member";
    assert_eq!(refused, Err(TransportError::Refused(Mismatch::Other(text.to_owned()))));
}

#[test]
fn a_newer_cluster_is_distinguished_from_a_damaged_greeting() {
    let ours = hello(None, 0, protocol::OLDEST);
    let theirs = Hello { protocol: 9, newest_protocol: 9, ..ours.clone() };
    let text = check_hello(&theirs, &ours).unwrap_err().to_string();
    assert!(text.ends_with("supports at most 1: upgrade this member"), "{text}");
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
        let transport = transport(CLUSTER);
        let (result, _open) = tokio::join!(transport.call(target, read_index(), 10 * LIMIT), proxy);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("members need a TCP connection"), "{error}");
    }
}

#[tokio::test]
async fn a_peer_has_ended_when_it_refuses_connections_and_has_none_open() {
    let (target, stopping) = member_2().await;
    let (transport, (tell, mut ended)) = (transport(CLUSTER), watch::channel(0));
    transport.on_ended(move |id| _ = tell.send(id));
    transport.call(target.clone(), read_index(), Duration::MAX).await.unwrap();
    let accepted = transport.traffic().peer(2).presence.open();
    stopping.cancel();
    let call = || transport.call(target.clone(), read_index(), Duration::MAX);
    while !matches!(call().await, Err(TransportError::Unreachable(_))) {}
    assert_eq!(*ended.borrow(), 0, "the peer's own connection is still open");
    // No further request is needed.
    drop(accepted);
    ended.wait_for(|id| *id == 2).await.unwrap();
}
