//! Tests who may connect once the peer key is required, in both directions.

use coracle_core::platform::hash_password;

use super::super::frame::FrameKind;
use super::super::proofs::{PasswordHash, Purpose, Transcript};
use super::*;
use crate::config::PasswordFile;
use crate::secrets::BcryptThreads;

const KEY: &str = "the cluster's key";

fn root_hash() -> Bytes {
    hash_password("right", 4, [7; 16]).unwrap().into()
}

fn held(secret: &'static str, source: KeySource) -> Option<HeldKey> {
    Some(HeldKey { secret: secret.into(), is_required: true, source })
}

async fn start_acceptor(key: Option<HeldKey>, has_certificates: bool) -> PeerTarget {
    let auth = PeerAuth::default();
    auth.update_key(|own| *own = key);
    auth.configure(PeerAuthSettings { has_certificates, root_password: None });
    auth.set_password_check(RootPasswordCheck {
        stored_hash: Box::new(|| Some(root_hash())),
        hasher: Arc::new(BcryptThreads::new(4)),
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let peers = PeerListener {
        callers: RecentCallers::default(),
        auth,
        identity: TransportIdentity { cluster_id: CLUSTER_ID, member_id: 2 },
        handler: handle_request,
        is_member: |id| id == 1,
        protocol: || protocol::OLDEST,
        version: String::new,
        tls: None,
        handshakes: HandshakeThread::start().unwrap(),
        traffic: TrafficCounters::default(),
        reverse_channels: ReverseChannels::default(),
        stopping: CancellationToken::new(),
    };
    tokio::spawn(peers.serve(AsyncListener::Tcp(listener)));
    target(2, url)
}

fn dialler(key: Option<HeldKey>, password: Option<&str>) -> TcpTransport {
    let transport = transport(CLUSTER_ID);
    let root_password =
        password.map(|it| PasswordFile { flag: "", path: "".into(), at_start: it.into() });
    transport.auth().configure(PeerAuthSettings { has_certificates: false, root_password });
    transport.auth().update_key(|own| *own = key);
    transport
}

#[tokio::test]
async fn a_dialler_needs_the_key_or_roots_password() {
    let acceptor = start_acceptor(held(KEY, KeySource::State), false).await;
    for (key, password, rejection) in [
        (held(KEY, KeySource::State), Some("stale"), None),
        (held(KEY, KeySource::File), None, None),
        (None, Some("right"), None),
        (held("former", KeySource::File), Some("right"), None),
        (None, None, Some("start this member with root's current password")),
        (None, Some("stale"), Some("rejects the password")),
        (held("other", KeySource::State), Some("right"), Some("another peer key")),
    ] {
        let dialler = dialler(key, password);
        let called = dialler.call(acceptor.clone(), read_index_request(), TIMEOUT).await;
        match rejection {
            Some(text) => assert!(called.unwrap_err().to_string().contains(text), "{text}"),
            None => assert!(called.is_ok(), "{password:?}: {called:?}"),
        }
        let has_key = dialler.auth().key().is_some_and(|key| key.secret == KEY);
        assert_eq!(has_key, rejection.is_none());
    }
}

#[tokio::test]
async fn a_dialled_process_without_the_key_receives_nothing() {
    for key in [None, held("other", KeySource::State)] {
        let dialler = dialler(held(KEY, KeySource::State), Some("right"));
        let called = dialler.call(start_acceptor(key, false).await, propose_request(1), TIMEOUT);
        assert!(matches!(called.await, Err(TransportError::Refused(_))));
    }
}

#[tokio::test]
async fn certificates_or_a_key_that_is_not_required_yet_admit_any_member() {
    let optional = held(KEY, KeySource::State).map(|key| HeldKey { is_required: false, ..key });
    for (key, has_certificates) in [(optional, false), (held(KEY, KeySource::State), true)] {
        let acceptor = start_acceptor(key, has_certificates).await;
        dialler(None, None).call(acceptor, read_index_request(), TIMEOUT).await.unwrap();
    }
}

#[tokio::test]
async fn a_dialler_that_names_no_member_gets_only_the_member_table() {
    let unnamed = PeerTarget { id: 0, ..start_acceptor(held(KEY, KeySource::State), false).await };
    let dialler = dialler(held(KEY, KeySource::State), None);
    dialler.call(unnamed.clone(), members_request(), TIMEOUT).await.unwrap();
    dialler.call(unnamed, read_index_request(), TIMEOUT).await.unwrap_err();
}

#[tokio::test]
async fn no_proof_a_reflected_proof_and_a_stolen_hash_are_rejected() {
    use pb::peer_credential::Kind;
    type Forgery = fn(&Hello, &Transcript) -> Option<Kind>;
    let acceptor = start_acceptor(held(KEY, KeySource::State), false).await;
    let forgeries: [Forgery; 3] = [
        |_, _| None,
        |theirs, _| Some(Kind::Proof(theirs.proof.clone())),
        |_, transcript| {
            let hash = PasswordHash::parse(root_hash()).unwrap();
            Some(Kind::SealedPassword(transcript.seal(&hash, Purpose::SealedPassword, &hash.text)))
        },
    ];
    for forge in forgeries {
        let mut stream = TcpStream::connect(&acceptor.urls[0]["http://".len()..]).await.unwrap();
        let identity = TransportIdentity { cluster_id: CLUSTER_ID, member_id: 1 };
        let ours = build_hello(Some(identity), 2, protocol::OLDEST);
        stream.write_all(&frame::encode(0, FrameKind::Hello, &ours).unwrap()).await.unwrap();
        let mut reader = FrameReader::default();
        let theirs = read_frame(&mut reader, &mut stream).await.unwrap();
        let theirs: Hello = frame::decode(theirs.payload).unwrap();
        let forged = forge(&theirs, &Transcript::new(&ours, &theirs)).and_then(|kind| {
            frame::encode(0, FrameKind::Hello, &pb::PeerCredential { kind: Some(kind) })
        });
        let request = frame::encode(7, FrameKind::Request, &read_index_request()).unwrap();
        stream.write_all(&[forged.unwrap_or_default(), request].concat()).await.unwrap();
        while let Some(frame) = read_frame(&mut reader, &mut stream).await {
            assert!(frame.payload.is_empty(), "{frame:?}");
        }
    }
}
