//! Calls every RPC and every route of the console without a token, with an invalid one, as a user
//! without the permission, as a user with it, and as root; on every member and with every kind of
//! token.
//!
//! One table ([`coracle_tests::auth_matrix`]) lists what each RPC requires, from which the five
//! results follow. Rows whose rule is as old as etcd 3.5.1 are also tested with etcd.

use anyhow::{Result, ensure};
use coracle_core::api::etcdserverpb::*;
use coracle_tests::auth_matrix::*;
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::grpc::{AuthClient, KvClient, LeaseClient};
use coracle_tests::running::free_port;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::tls::{self, channel};
use tonic::Code;
use tonic::transport::Channel;

const FLAGS: [&str; 3] = ["--unsafe-no-fsync", "--log-level=error", "--auth-token-ttl=300"];
#[tokio::test]
async fn auth_06_every_rpc_checks_its_caller() {
    matrix(Kind::Coracle).await.unwrap_or_else(|error| panic!("{error:#}"));
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_06_etcd_has_the_same_rules() {
    matrix(Kind::Etcd).await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn matrix(kind: Kind) -> Result<()> {
    let console = format!("127.0.0.1:{}", free_port()?);
    let listen = format!("--listen-console-urls=http://{console}");
    let own: &[&str] = if kind == Kind::Coracle { &[&listen, "--console-write"] } else { &[] };
    let cluster = Cluster::start_with(kind, 1, &[&FLAGS[..], own].concat())?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let peer_url = format!("http://{}", cluster.peer_address(0));
    let (mut rows, mut wrong) = (console_rows(&console), Vec::new());
    // Only the demo has faults.
    for route in coracle_api::console::ROUTES.iter().filter(|route| **route != "fault") {
        ensure!(rows.iter().any(|row| row.name == *route), "the route {route} has no row");
    }
    rows.extend(table(&peer_url));
    for row in rows.into_iter().filter(|row| row.old || kind == Kind::Coracle) {
        for (asker, expected) in ASKERS.into_iter().zip(expected(row.needs)) {
            let token = token_of(asker, &channel).await?;
            let error = (row.ask)(channel.clone(), token).await.err();
            let got = error.as_ref().map(|status| (status.code(), status.message()));
            // Where permissions suffice, the request may still fail for another reason (an unknown
            // member).
            let about_rights = [USER_EMPTY, BAD_TOKEN, DENIED];
            let got = got.filter(|got| expected.is_some() || about_rights.contains(got));
            if got != expected {
                wrong.push(format!("{} by {asker}: {got:?}, not {expected:?}", row.name));
            }
        }
    }
    ensure!(wrong.is_empty(), "{} are wrong:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

/// Three members; one was stopped and receives everything in a snapshot.
const CLUSTER: [&str; 4] = [
    "--unsafe-no-fsync",
    "--log-level=debug",
    "--snapshot-count=20",
    "--snapshot-catchup-entries=5",
];

#[tokio::test]
async fn auth_03_auth_07_every_member_knows_users_tokens_and_permissions() {
    every_member().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn every_member() -> Result<()> {
    let mut cluster = Cluster::start_with(Kind::Coracle, 3, &CLUSTER)?;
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
    let mut tokens = everybodys_rights(&cluster).await?;
    for member in 0..3 {
        cluster.kill(member)?;
        cluster.restart(member)?;
        cluster.wait_healthy()?;
    }
    tokens.extend(everybodys_rights(&cluster).await?);
    let logs = cluster.logs();
    ensure!(!logs.contains("secret"), "a password is in the logs");
    for token in tokens {
        ensure!(!logs.contains(&token), "a token is in the logs");
    }
    Ok(())
}

/// Calls each member with tokens that another one has just issued; returns the tokens.
async fn everybodys_rights(cluster: &Cluster) -> Result<Vec<String>> {
    let mut tokens = Vec::new();
    for (member, other) in [(0, 1), (1, 2), (2, 0)] {
        let giver = Channel::from_shared(cluster.endpoint(other))?.connect().await?;
        let channel = Channel::from_shared(cluster.endpoint(member))?.connect().await?;
        for (asker, may) in [("alice", true), ("mallory", false)] {
            let token = token_of(asker, &giver).await?;
            tokens.extend(token.as_ref().map(|t| t.to_str().map(str::to_owned)).transpose()?);
            let mut kv = KvClient::new(channel.clone());
            let local = RangeRequest { serializable: true, ..get("a/held", "") };
            let read = kv.range(with_token(local, token.clone())).await;
            let written = kv.put(with_token(put("a/held"), token.clone())).await;
            let mut lease = LeaseClient::new(channel.clone());
            let left = lease.lease_time_to_live(with_token(time_left(OWN, true), token.clone()));
            let left = left.await;
            let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: OWN }]);
            let renewed = async {
                let replies = lease.lease_keep_alive(with_token(requests, token)).await?;
                replies.into_inner().message().await.map(drop)
            };
            let answers = [read.map(drop), written.map(drop), left.map(drop), renewed.await];
            for (number, answer) in answers.into_iter().enumerate() {
                let answer = answer.map_err(|status| (status.code(), status.message().to_owned()));
                let denied = Err((DENIED.0, text(DENIED.1)));
                let expected = if may { Ok(()) } else { denied };
                ensure!(answer == expected, "request {number} to {member}: {answer:?}");
            }
        }
    }
    Ok(tokens)
}

#[tokio::test]
async fn auth_03_signed_tokens_become_invalid_when_users_change() {
    signed_tokens().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn signed_tokens() -> Result<()> {
    let keys = std::path::absolute("data/keys")?;
    let key = |name: &str| keys.join(name).display().to_string();
    let (private, public) = (key("jwt-P-256.pem"), key("jwt-P-256.pub.pem"));
    let signing = format!("--auth-token=jwt,sign-method=ES256,priv-key={private},ttl=1h");
    let cluster = Cluster::start_with(Kind::Coracle, 1, &[&signing])?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let (alice, root) = (token_of("alice", &channel).await?, token_of("root", &channel).await?);
    let mut kv = KvClient::new(channel.clone());
    kv.range(with_token(get("a", ""), alice.clone())).await?;
    let mut auth = AuthClient::new(channel.clone());
    for name in ["one", "two"] {
        // An administrator's token stays valid after the administrator's own change.
        auth.role_add(with_token(AuthRoleAddRequest { name: text(name) }, root.clone())).await?;
    }
    let old = (Code::InvalidArgument, text("etcdserver: revision of auth store is old"));
    for answer in [
        kv.range(with_token(get("a", ""), alice.clone())).await.map(drop),
        kv.put(with_token(put("a"), alice.clone())).await.map(drop),
        watch("a", "", channel.clone(), alice.clone()).await,
    ] {
        let refused = answer.expect_err("a token of an earlier revision");
        ensure!((refused.code(), text(refused.message())) == old, "{refused:?}");
    }
    let again = token_of("alice", &channel).await?;
    kv.range(with_token(get("a", ""), again)).await?;

    // With only the public key, a member verifies the tokens of others and issues none.
    let verifying = format!("--auth-token=jwt,sign-method=ES256,pub-key={public}");
    let cluster = Cluster::start_with(Kind::Coracle, 1, &[&verifying])?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let refused = token_of("alice", &channel).await.expect_err("there is no key to sign with");
    ensure!(format!("{refused:#}").contains("verify-only key"), "{refused:#}");
    let mut kv = KvClient::new(channel.clone());
    let old = kv.range(with_token(get("a", ""), alice)).await;
    ensure!(old.is_ok() || old.is_err_and(|status| status.message().contains("is old")));
    Ok(())
}

/// Two clusters with the same users, one of etcd and one of Coracle, accept each other's tokens.
#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_03_etcd_and_coracle_accept_each_others_signed_tokens() {
    tokens_of_both().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn tokens_of_both() -> Result<()> {
    let keys = std::path::absolute("data/keys")?;
    let key = |name: &str| keys.join(name).display().to_string();
    for (method, name) in [("RS256", "jwt-rsa"), ("PS384", "jwt-rsa"), ("ES512", "jwt-P-521")] {
        let (private, public) = (key(&format!("{name}.pem")), key(&format!("{name}.pub.pem")));
        let flag =
            format!("--auth-token=jwt,sign-method={method},priv-key={private},pub-key={public}");
        let start = |kind| Cluster::start_with(kind, 1, &[&flag]);
        let (etcd, coracle) = (start(Kind::Etcd)?, start(Kind::Coracle)?);
        let etcd = Channel::from_shared(etcd.endpoint(0))?.connect().await.map(|c| (c, etcd))?;
        let coracle =
            Channel::from_shared(coracle.endpoint(0))?.connect().await.map(|c| (c, coracle))?;
        prepare(&etcd.0).await?;
        prepare(&coracle.0).await?;
        for (giver, taker) in [(&etcd.0, &coracle.0), (&coracle.0, &etcd.0)] {
            let token = token_of("alice", giver).await?;
            let mut kv = KvClient::new(taker.clone());
            let got = kv.range(with_token(get("a/own", ""), token)).await?.into_inner();
            ensure!(got.count == 1, "{method}: {got:?}");
        }
    }
    Ok(())
}

/// The password `changed`, hashed with the lowest cost, in base64.
const HASH: &str =
    "JDJhJDA0JFpzTmZZcUxOUUM5UzZ3VDZieUo5a3VRY0RvOUNCU0dhcDEvd0Jhanp3SGZmd213VGNmRmhh";

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_05_a_password_can_be_sent_as_a_hash() {
    for kind in [Kind::Etcd, Kind::Coracle] {
        hashed(kind).await.unwrap_or_else(|error| panic!("{kind:?}: {error:#}"));
    }
}

async fn hashed(kind: Kind) -> Result<()> {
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
    let unknown = change("nobody", HASH).await;
    ensure!(unknown.as_deref() == Some("etcdserver: user name not found"), "{unknown:?}");
    ensure!(change("mallory", HASH).await.is_none());
    let login = AuthenticateRequest { name: "mallory".into(), password: "changed".into() };
    client.clone().authenticate(login).await?;
    Ok(())
}

#[tokio::test]
async fn auth_07_a_streamed_range_ends_when_permissions_change() {
    rights_of_a_stream().await.unwrap_or_else(|error| panic!("{error:#}"));
}

async fn rights_of_a_stream() -> Result<()> {
    let cluster = Cluster::start_with(Kind::Coracle, 1, &FLAGS)?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    prepare(&channel).await?;
    let (alice, root) = (token_of("alice", &channel).await?, token_of("root", &channel).await?);
    let mut kv = KvClient::new(channel.clone());
    // Far more than the connection's buffers can hold while the client does not read.
    for number in 0..40 {
        let large =
            PutRequest { value: vec![b'x'; 1_000_000].into(), ..put(&format!("a/{number}")) };
        kv.put(with_token(large, root.clone())).await?;
    }
    let mut pieces = kv.range_stream(with_token(get("a", "b"), alice)).await?.into_inner();
    ensure!(pieces.message().await?.is_some(), "a first piece");
    let revoke = AuthUserRevokeRoleRequest { name: text("alice"), role: text("a") };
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

/// The result of reading or writing `key` with the client certificate `certificate`, and with the
/// token of `user` if there is one.
struct Signed {
    certificate: &'static str,
    user: Option<&'static str>,
    key: &'static str,
    expected: Option<(Code, &'static str)>,
}

const SIGNED: [Signed; 8] = [
    Signed { certificate: "root", user: None, key: "z", expected: None },
    Signed { certificate: "alice", user: None, key: "a", expected: None },
    Signed { certificate: "alice", user: None, key: "z", expected: Some(DENIED) },
    // There is no user with this name.
    Signed { certificate: "client", user: None, key: "a", expected: Some(DENIED) },
    Signed { certificate: "nameless", user: None, key: "a", expected: Some(USER_EMPTY) },
    // A token takes precedence over the certificate.
    Signed { certificate: "root", user: Some("alice"), key: "z", expected: Some(DENIED) },
    Signed { certificate: "nameless", user: Some("alice"), key: "a", expected: None },
    Signed { certificate: "alice", user: Some("root"), key: "z", expected: None },
];

#[tokio::test]
#[ignore = "needs etcd"]
async fn auth_11_gw_08_a_common_name_is_a_user_except_in_json() {
    for kind in [Kind::Etcd, Kind::Coracle] {
        signed_in(kind).await.unwrap_or_else(|error| panic!("{kind:?}: {error:#}"));
    }
}

async fn signed_in(kind: Kind) -> Result<()> {
    let pki = Pki::new()?;
    // etcd's gateway is a client of its own server and uses this certificate.
    let flags = "--cert-file=$D/peer.pem --key-file=$D/peer.key --trusted-ca-file=$D/ca.pem \
                 --client-cert-auth --unsafe-no-fsync --log-level=error";
    let server = Server::start(kind, "https", &pki.fill(flags))?;
    let shown = |name: &str| {
        pki.fill(&format!("--cacert=$D/ca.pem --cert=$D/{name}.pem --key=$D/{name}.key"))
    };
    let nameless = channel::connect(&server.address, &shown("nameless")).await?;
    prepare(&nameless).await?;
    for Signed { certificate, user, key, expected } in SIGNED {
        let channel = channel::connect(&server.address, &shown(certificate)).await?;
        let token = match user {
            Some(user) => token_of(user, &nameless).await?,
            None => None,
        };
        // DIFF-U5: 3.5.1 takes a caller without a name for a user without permissions.
        let is_old_rule = kind == Kind::Etcd && expected == Some(USER_EMPTY);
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
    // etcd returns this for a common name that it would ignore, whatever the token.
    let (status, body) = post("alice")?;
    let ignored = "CommonName of client sending a request against gateway will be ignored and not \
                   used as expected";
    ensure!((status, body.trim_end()) == (400, ignored), "{status} {body}");
    let (status, body) = post("nameless")?;
    ensure!(status == 200 && body.contains("\"header\""), "{status} {body}");
    Ok(())
}
