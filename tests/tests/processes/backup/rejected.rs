//! Tests that a backup has no value or password hash of a rejected request.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::etcdserverpb::{
    AuthUserChangePasswordRequest, PutRequest, RequestOp, TxnRequest,
};
use coracle_tests::auth_matrix::{self, new_user, token_of, with_token};
use coracle_tests::grpc::{AuthClient, KvClient};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use tonic::transport::Channel;

use super::failover::IS_WRITER_METRIC;
use super::*;

const REJECTED: &str = "a rejected value";
const ACCEPTED: &str = "an accepted value";

fn put(key: &str, value: &'static str) -> PutRequest {
    PutRequest { value: value.into(), ..auth_matrix::put(key) }
}

fn txn(request: Request) -> TxnRequest {
    TxnRequest { success: vec![RequestOp { request: Some(request) }], ..<_>::default() }
}

/// Sends requests that are rejected only when they are applied, followed by one that succeeds.
#[tokio::main(flavor = "current_thread")]
async fn send_requests(endpoint: String) -> Result<()> {
    let channel = Channel::from_shared(endpoint)?.connect().await?;
    auth_matrix::prepare(&channel).await?;
    let (mut kv, mut auth) = (KvClient::new(channel.clone()), AuthClient::new(channel.clone()));
    let (alice, root) = (token_of("alice", &channel).await?, token_of("root", &channel).await?);
    let nested = txn(Request::RequestTxn(txn(Request::RequestPut(put("z", REJECTED)))));
    let with_unknown_lease = PutRequest { lease: 7, ..put("a", REJECTED) };
    let hashed_password = BASE64_STANDARD.encode(REJECTED);
    let password =
        AuthUserChangePasswordRequest { name: "eve".into(), hashed_password, ..<_>::default() };
    let mut errors = vec![
        kv.put(with_token(put("z", REJECTED), alice.clone())).await.err(),
        kv.txn(with_token(nested, alice.clone())).await.err(),
        kv.put(put("a", REJECTED)).await.err(),
        kv.put(with_token(with_unknown_lease, alice.clone())).await.err(),
        auth.user_change_password(with_token(password, root.clone())).await.err(),
    ];
    // A new user makes every signed token stale.
    auth.user_add(with_token(new_user("bob"), root)).await?;
    errors.push(kv.put(with_token(put("a", REJECTED), alice)).await.err());
    let messages = errors.iter().flatten().map(|it| it.message().replace("etcdserver: ", ""));
    assert_eq!(
        Vec::from_iter(messages).join("; "),
        "permission denied; permission denied; user name is empty; requested lease not found; \
         user name not found; revision of auth store is old"
    );
    kv.put(with_token(put("a", ACCEPTED), token_of("alice", &channel).await?)).await?;
    Ok(())
}

fn contains(backup: &Backup, text: &str) -> Result<bool> {
    let mut content = Vec::new();
    for path in files_in(&backup.files_dir())? {
        if path.extension().is_some_and(|it| it == "zst") {
            content.extend(zstd::decode_all(fs::File::open(path)?)?);
        }
    }
    Ok(content.windows(text.len()).any(|it| it == text.as_bytes()))
}

#[test]
fn a_restarted_member_that_takes_over_omits_rejected_values() -> Result<()> {
    let backup = Backup::new()?;
    let key = backup.dir.path().join("key");
    fs::write(&key, [b'k'; 32])?;
    let tokens = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display());
    let to = format!("--backup-to={}", backup.address);
    let flags = [&to, &tokens, "--backup-compress", "--backup-max-lag=1h"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &flags)?;
    eventually("a snapshot", || Ok(metric(&cluster, 0, "coracle_backup_revision")? > 0.0))?;
    let writer = member_with_metric(&cluster, IS_WRITER_METRIC)?;
    backup.set_reachable(false)?;
    send_requests(cluster.endpoint(writer))?;
    let state = "--user=root:secret get --prefix a; --user=root:secret user list";
    let others = [(writer + 1) % 3, (writer + 2) % 3];
    let [expected, _] = others.map(|index| ctl_at(&cluster, index, state));
    // After a clean stop, a member does not apply the entries again.
    (0..3).try_for_each(|index| cluster.stop(index).map(drop))?;
    ensure!(!contains(&backup, ACCEPTED)?);

    backup.set_reachable(true)?;
    cluster.add_flags(&["--backup-max-lag=1s", DEFAULT_ELECTION_TIMEOUT]);
    others.into_iter().try_for_each(|index| cluster.restart(index))?;
    cluster.wait_healthy()?;
    wait_for_backup(&cluster, others[0])?;
    others.into_iter().try_for_each(|index| cluster.stop(index).map(drop))?;
    ensure!(contains(&backup, ACCEPTED)? && !contains(&backup, REJECTED)?);
    ensure!(backup.utl("verify")?.contains("intact"));
    let restored = backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?;
    assert_eq!(ctl(&restored, state)?, expected?);
    Ok(())
}
