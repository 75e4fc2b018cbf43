//! Tests the permission checks of every RPC and console route, on all members and token types.
//!
//! Each call is made without a token, with an invalid one, as a user without the permission, as a
//! user with it, and as root. One table ([`coracle_tests::auth_matrix`]) lists the permission that
//! each RPC requires, which determines the five expected results. Rows whose rule already applied
//! in etcd 3.5.1 are also tested against etcd.

use anyhow::{Result, ensure};
use coracle_core::api::etcdserverpb::*;
use coracle_tests::auth_matrix::*;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::{AuthClient, KvClient, LeaseClient};
use coracle_tests::next_release::wait_for_newest_protocol;
use coracle_tests::subprocess::free_port;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::tls::{self, channel};
use tonic::Code;
use tonic::transport::Channel;

const FLAGS: [&str; 3] = ["--unsafe-no-fsync", "--log-level=error", "--auth-token-ttl=300"];
#[tokio::test]
async fn auth_06_every_rpc_checks_its_caller() {
    check_auth_matrix(ServerKind::Coracle).await.unwrap_or_else(|error| panic!("{error:#}"));
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_06_etcd_has_the_same_rules() {
    check_auth_matrix(ServerKind::Etcd).await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn check_auth_matrix(kind: ServerKind) -> Result<()> {
    let console = format!("127.0.0.1:{}", free_port()?);
    let listen = format!("--listen-console-urls=http://{console}");
    let own: &[&str] = if kind == ServerKind::Coracle {
        &[&listen, "--console-write", "--log-level=info"]
    } else {
        &[]
    };
    let cluster = Cluster::start_with(kind, 1, &[&FLAGS[..], own].concat())?;
    if kind == ServerKind::Coracle {
        wait_for_newest_protocol(&cluster)?;
    }
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let peer_url = format!("http://{}", cluster.peer_address(0));
    let (mut rows, mut wrong) = (console_rows(&console), Vec::new());
    // Only the demo serves the `fault` route.
    for route in coracle_api::console::ROUTES.iter().filter(|route| **route != "fault") {
        ensure!(rows.iter().any(|row| row.name == *route), "the route {route} has no row");
    }
    rows.extend(table(&peer_url));
    for row in rows.into_iter().filter(|row| row.same_in_etcd35 || kind == ServerKind::Coracle) {
        for (requester, expected) in CALLERS.into_iter().zip(expected_errors(row.requires)) {
            let token = token_of(requester, &channel).await?;
            let error = (row.call)(channel.clone(), token).await.err();
            let got = error.as_ref().map(|status| (status.code(), status.message()));
            // An authorized request may still fail for another reason, such as an unknown member.
            let auth_errors = [USER_EMPTY, BAD_TOKEN, DENIED];
            let got = got.filter(|got| expected.is_some() || auth_errors.contains(got));
            if got != expected {
                wrong.push(format!("{} by {requester}: {got:?}, not {expected:?}", row.name));
            }
        }
    }
    ensure!(wrong.is_empty(), "{} are wrong:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

/// Flags for a three-member cluster in which a stopped member must catch up from a snapshot.
const SNAPSHOT_FLAGS: [&str; 4] = [
    "--unsafe-no-fsync",
    "--log-level=debug",
    "--snapshot-count=20",
    "--snapshot-catchup-entries=5",
];

#[tokio::test]
async fn auth_03_auth_07_users_tokens_and_permissions_are_replicated() {
    check_auth_replication().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn check_auth_replication() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &SNAPSHOT_FLAGS)?;
    cluster.stop(2)?;
    cluster.wait_healthy()?;
    let first = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&first).await?;
    let root = token_of("root", &first).await?;
    for number in 0..60 {
        let request = with_token(put(&format!("a/{number}")), root.clone());
        KvClient::new(first.clone()).put(request).await?;
    }
    cluster.restart(2)?;
    cluster.wait_healthy()?;
    let mut tokens = check_permissions_on_all_members(&cluster).await?;
    for member in 0..3 {
        cluster.kill(member)?;
        cluster.restart(member)?;
        cluster.wait_healthy()?;
    }
    tokens.extend(check_permissions_on_all_members(&cluster).await?);
    let logs = cluster.logs();
    ensure!(!logs.contains("secret"), "a password is in the logs");
    for token in tokens {
        ensure!(!logs.contains(&token), "a token is in the logs");
    }
    Ok(())
}

/// Checks permissions on each member with tokens that another member has just issued. Returns the
/// tokens.
async fn check_permissions_on_all_members(cluster: &Cluster) -> Result<Vec<String>> {
    let mut tokens = Vec::new();
    for (member, other) in [(0, 1), (1, 2), (2, 0)] {
        let issuer = Channel::from_shared(cluster.endpoint(other))?.connect().await?;
        let channel = Channel::from_shared(cluster.endpoint(member))?.connect().await?;
        for (requester, may) in [("alice", true), ("mallory", false)] {
            let token = token_of(requester, &issuer).await?;
            tokens.extend(token.as_ref().map(|t| t.to_str().map(str::to_owned)).transpose()?);
            let mut kv = KvClient::new(channel.clone());
            let local = RangeRequest { serializable: true, ..get("a/held", "") };
            let read = kv.range(with_token(local, token.clone())).await;
            let written = kv.put(with_token(put("a/held"), token.clone())).await;
            let mut lease = LeaseClient::new(channel.clone());
            let left =
                lease.lease_time_to_live(with_token(ttl_request(OWN_LEASE, true), token.clone()));
            let left = left.await;
            let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: OWN_LEASE }]);
            let renewed = async {
                let replies = lease.lease_keep_alive(with_token(requests, token)).await?;
                replies.into_inner().message().await.map(drop)
            };
            let answers = [read.map(drop), written.map(drop), left.map(drop), renewed.await];
            for (number, response) in answers.into_iter().enumerate() {
                let response =
                    response.map_err(|status| (status.code(), status.message().to_owned()));
                let denied = Err((DENIED.0, string(DENIED.1)));
                let expected = if may { Ok(()) } else { denied };
                ensure!(response == expected, "request {number} to {member}: {response:?}");
            }
        }
    }
    Ok(tokens)
}

#[tokio::test]
async fn auth_03_signed_tokens_become_invalid_when_users_change() {
    check_jwt_invalidation().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn check_jwt_invalidation() -> Result<()> {
    let keys = std::path::absolute("data/keys")?;
    let key = |name: &str| keys.join(name).display().to_string();
    let (private, public) = (key("jwt-P-256.pem"), key("jwt-P-256.pub.pem"));
    let signing = format!("--auth-token=jwt,sign-method=ES256,priv-key={private},ttl=1h");
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&signing])?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let (alice, root) = (token_of("alice", &channel).await?, token_of("root", &channel).await?);
    let mut kv = KvClient::new(channel.clone());
    kv.range(with_token(get("a", ""), alice.clone())).await?;
    let mut auth = AuthClient::new(channel.clone());
    for name in ["one", "two"] {
        // An administrator's token stays valid after the administrator's own change.
        auth.role_add(with_token(AuthRoleAddRequest { name: string(name) }, root.clone())).await?;
    }
    let old = (Code::InvalidArgument, string("etcdserver: revision of auth store is old"));
    for response in [
        kv.range(with_token(get("a", ""), alice.clone())).await.map(drop),
        kv.put(with_token(put("a"), alice.clone())).await.map(drop),
        watch("a", "", channel.clone(), alice.clone()).await,
    ] {
        let rejected = response.expect_err("a token of an earlier revision");
        ensure!((rejected.code(), string(rejected.message())) == old, "{rejected:?}");
    }
    let again = token_of("alice", &channel).await?;
    kv.range(with_token(get("a", ""), again)).await?;

    // With only the public key, a member verifies tokens issued elsewhere but cannot issue any.
    let verifying = format!("--auth-token=jwt,sign-method=ES256,pub-key={public}");
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&verifying])?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let rejected = token_of("alice", &channel).await.expect_err("there is no key to sign with");
    ensure!(format!("{rejected:#}").contains("verify-only key"), "{rejected:#}");
    let mut kv = KvClient::new(channel.clone());
    let old = kv.range(with_token(get("a", ""), alice)).await;
    ensure!(old.is_ok() || old.is_err_and(|status| status.message().contains("is old")));
    Ok(())
}

/// An etcd cluster and a Coracle cluster with the same users accept each other's tokens.
#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_03_etcd_and_coracle_accept_each_others_signed_tokens() {
    check_jwt_interop().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn check_jwt_interop() -> Result<()> {
    let keys = std::path::absolute("data/keys")?;
    let key = |name: &str| keys.join(name).display().to_string();
    for (method, name) in [("RS256", "jwt-rsa"), ("PS384", "jwt-rsa"), ("ES512", "jwt-P-521")] {
        let (private, public) = (key(&format!("{name}.pem")), key(&format!("{name}.pub.pem")));
        let flag =
            format!("--auth-token=jwt,sign-method={method},priv-key={private},pub-key={public}");
        let start = |kind| Cluster::start_with(kind, 1, &[&flag]);
        let (etcd, coracle) = (start(ServerKind::Etcd)?, start(ServerKind::Coracle)?);
        let etcd = Channel::from_shared(etcd.endpoint(0))?.connect().await.map(|c| (c, etcd))?;
        let coracle =
            Channel::from_shared(coracle.endpoint(0))?.connect().await.map(|c| (c, coracle))?;
        prepare(&etcd.0).await?;
        prepare(&coracle.0).await?;
        for (issuer, verifier) in [(&etcd.0, &coracle.0), (&coracle.0, &etcd.0)] {
            let token = token_of("alice", issuer).await?;
            let mut kv = KvClient::new(verifier.clone());
            let got = kv.range(with_token(get("a/own", ""), token)).await?.into_inner();
            ensure!(got.count == 1, "{method}: {got:?}");
        }
    }
    Ok(())
}

/// The bcrypt hash (minimum cost) of the password `changed`, in base64.
const PASSWORD_HASH: &str =
    "JDJhJDA0JFpzTmZZcUxOUUM5UzZ3VDZieUo5a3VRY0RvOUNCU0dhcDEvd0Jhanp3SGZmd213VGNmRmhh";

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_05_a_password_can_be_sent_as_a_hash() {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        check_hashed_password(kind).await.unwrap_or_else(|error| panic!("{kind:?}: {error:#}"));
    }
}

async fn check_hashed_password(kind: ServerKind) -> Result<()> {
    let cluster = Cluster::start_with(kind, 1, &FLAGS)?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let client = AuthClient::new(channel.clone());
    let root = token_of("root", &channel).await?;
    let change = async |name: &str, hash: &str| {
        let request = AuthUserChangePasswordRequest {
            name: name.to_owned(),
            hashed_password: hash.to_owned(),
            ..Default::default()
        };
        let changed = client.clone().user_change_password(with_token(request, root.clone())).await;
        changed.err().map(|status| status.message().to_owned())
    };
    let useless = "auth: authentication failed, password was given for no password user";
    ensure!(change("mallory", "no base64!").await.as_deref() == Some(useless));
    let unknown = change("nobody", PASSWORD_HASH).await;
    ensure!(unknown.as_deref() == Some("etcdserver: user name not found"), "{unknown:?}");
    ensure!(change("mallory", PASSWORD_HASH).await.is_none());
    let login = AuthenticateRequest { name: "mallory".into(), password: "changed".into() };
    client.clone().authenticate(login).await?;
    Ok(())
}

#[tokio::test]
async fn auth_07_a_streamed_range_ends_when_permissions_change() {
    check_stream_permissions().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn check_stream_permissions() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let (alice, root) = (token_of("alice", &channel).await?, token_of("root", &channel).await?);
    let mut kv = KvClient::new(channel.clone());
    // Writes far more data than the connection can buffer, so that the stream stalls while the
    // client does not read.
    for number in 0..40 {
        let large =
            PutRequest { value: vec![b'x'; 1_000_000].into(), ..put(&format!("a/{number}")) };
        kv.put(with_token(large, root.clone())).await?;
    }
    let mut pieces = kv.range_stream(with_token(get("a", "b"), alice)).await?.into_inner();
    ensure!(pieces.message().await?.is_some(), "a first piece");
    let revoke = AuthUserRevokeRoleRequest { name: string("alice"), role: string("a") };
    AuthClient::new(channel.clone()).user_revoke_role(with_token(revoke, root)).await?;
    let ended = loop {
        match pieces.message().await {
            Ok(Some(_)) => {}
            Ok(None) => anyhow::bail!("everything was told"),
            Err(status) => break status,
        }
    };
    let expected = (Code::InvalidArgument, "etcdserver: revision of auth store is old");
    ensure!((ended.code(), ended.message()) == expected, "{ended:?}");
    Ok(())
}

/// A test case: the expected result of accessing `key` with the client certificate `certificate`
/// and, if `user` is set, that user's token.
struct CertAuthCase {
    certificate: &'static str,
    user: Option<&'static str>,
    key: &'static str,
    expected: Option<(Code, &'static str)>,
}

const CERT_AUTH_CASES: [CertAuthCase; 8] = [
    CertAuthCase { certificate: "root", user: None, key: "z", expected: None },
    CertAuthCase { certificate: "alice", user: None, key: "a", expected: None },
    CertAuthCase { certificate: "alice", user: None, key: "z", expected: Some(DENIED) },
    // No user matches this certificate's common name.
    CertAuthCase { certificate: "client", user: None, key: "a", expected: Some(DENIED) },
    CertAuthCase { certificate: "nameless", user: None, key: "a", expected: Some(USER_EMPTY) },
    // A token takes precedence over the certificate.
    CertAuthCase { certificate: "root", user: Some("alice"), key: "z", expected: Some(DENIED) },
    CertAuthCase { certificate: "nameless", user: Some("alice"), key: "a", expected: None },
    CertAuthCase { certificate: "alice", user: Some("root"), key: "z", expected: None },
];

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_11_gw_08_the_common_name_authenticates_except_at_the_gateway() {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        check_cert_auth(kind).await.unwrap_or_else(|error| panic!("{kind:?}: {error:#}"));
    }
}

async fn check_cert_auth(kind: ServerKind) -> Result<()> {
    let pki = Pki::new()?;
    // etcd's gateway connects to its own server as a client, with this certificate.
    let flags = "--cert-file=$D/peer.pem --key-file=$D/peer.key --trusted-ca-file=$D/ca.pem \
                 --client-cert-auth --unsafe-no-fsync --log-level=error";
    let server = Server::start(kind, "https", &pki.expand(flags))?;
    let shown = |name: &str| {
        pki.expand(&format!("--cacert=$D/ca.pem --cert=$D/{name}.pem --key=$D/{name}.key"))
    };
    let nameless = channel::connect(&server.address, &shown("nameless")).await?;
    prepare(&nameless).await?;
    for CertAuthCase { certificate, user, key, expected } in CERT_AUTH_CASES {
        let channel = channel::connect(&server.address, &shown(certificate)).await?;
        let token = match user {
            Some(user) => token_of(user, &nameless).await?,
            None => None,
        };
        // DIFF-U5: etcd 3.5.1 treats a caller without a name as a user without permissions.
        let is_old_rule = kind == ServerKind::Etcd && expected == Some(USER_EMPTY);
        let expected = if is_old_rule { Some(DENIED) } else { expected };
        let put = KvClient::new(channel).put(with_token(put(key), token)).await;
        let got = put.as_ref().err().map(|status| (status.code(), status.message()));
        ensure!(got == expected, "{certificate}, {user:?}, {key}: {got:?}");
    }
    let token = token_of("alice", &nameless).await?;
    let token = token.as_ref().map(|token| token.to_str()).transpose()?;
    let address = server.address.clone();
    let post = |name: &str| {
        let (flags, body) = (shown(name), r#"{"key":"YQ=="}"#);
        tls::client::post(&address, &flags, "/v3/kv/range", token, body)
    };
    // etcd returns this error if the certificate has a common name, regardless of the token.
    let (status, body) = post("alice")?;
    let ignored = "CommonName of client sending a request against gateway will be ignored and not \
                   used as expected";
    ensure!((status, body.trim_end()) == (400, ignored), "{status} {body}");
    let (status, body) = post("nameless")?;
    ensure!(status == 200 && body.contains("\"header\""), "{status} {body}");
    Ok(())
}
