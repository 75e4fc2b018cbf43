//! Induces problems in real members, and checks what `diagnose`, `caller` and `locks` print.

use anyhow::{Result, anyhow};
use coracle_api::console::*;
use coracle_api::hidden::is_hidden;
use coracle_core::api::etcdserverpb::{LeaseGrantRequest, PutRequest};
use coracle_tests::auth_matrix::{self, put, token_of};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::coracle_ctl;
use coracle_tests::console::data;
use coracle_tests::grpc::{KvClient, LeaseClient, WatchClient};
use coracle_tests::wait::eventually;
use futures_util::stream;

use crate::activity::{poll_until, watch};
use crate::console::start;

/// Runs a `ctl` command and returns its stdout and stderr, whether or not it succeeds.
fn ctl(endpoint: &str, line: &str) -> Result<String> {
    let output = coracle_ctl()?.args(["--endpoints", endpoint]).args(line.split(' ')).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

/// Waits until `diagnose` prints `wanted`, and returns its full output.
pub(crate) fn wait_for_diagnosis(endpoint: &str, wanted: &str) -> Result<String> {
    eventually(wanted, || {
        let text = ctl(endpoint, "diagnose")?;
        Ok(if text.contains(wanted) { Ok(text) } else { Err(anyhow!(text)) })
    })
}

#[tokio::test]
async fn diagnose_suggests_compaction_when_history_fills_the_quota() -> Result<()> {
    let (cluster, _, channel) = start(&["--quota-backend-bytes=3000000"]).await?;
    let mut kv = KvClient::new(channel);
    let mut rejected = 0;
    while rejected < 10 {
        let request = PutRequest { value: vec![0; 50_000].into(), ..put("state") };
        rejected += u32::from(kv.put(request).await.is_err());
    }
    let text =
        wait_for_diagnosis(&cluster.endpoint(0), "Most failed with the code ResourceExhausted")?;
    assert!(text.contains("% of the data is history") && !text.contains("Delete"), "{text}");
    assert!(text.contains("--auto-compaction-mode"), "{text}");
    Ok(())
}

#[tokio::test]
async fn a_client_that_leaks_watchers_is_reported_listed_and_disconnected() -> Result<()> {
    let (cluster, console, channel) = start(&[]).await?;
    let endpoint = &cluster.endpoint(0);
    KvClient::new(channel.clone()).put(put("a")).await?;
    let requests = stream::iter(vec![watch("job"); 10_000]);
    let mut responses = WatchClient::new(channel).watch(requests).await?.into_inner();
    for _ in 0..10_000 {
        responses.message().await?;
    }
    wait_for_diagnosis(endpoint, "The client at 127.0.0.1 holds 10,000 watchers")?;
    let is_charted =
        |it: &Sample| it.connections > Some(0) && it.leases == Some(0) && it.p99_ms().is_some();
    poll_until(&console, &GetTimeline { seconds: 3_600, until_ms: None }, |all| {
        all.members[0].answer.iter().flat_map(|it| &it.samples).any(is_charted)
    })
    .await?;
    assert!(ctl(endpoint, "caller list")?.contains(" 10000 "));
    assert!(ctl(endpoint, "caller disconnect")?.contains("specify at least one"));
    assert!(ctl(endpoint, "caller disconnect --name= --address=127.0.0.1")?.contains("is empty"));
    let text = ctl(endpoint, "caller disconnect --address=127.0.0.1")?;
    assert!(text.contains("canceled 10000 watchers"), "{text}");
    assert!(responses.message().await.is_err());
    Ok(())
}

#[test]
fn invisible_characters_in_a_user_name_are_escaped_in_all_output() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--unsafe-no-fsync"])?;
    let run = |line: &str| ctl(&cluster.endpoint(0), line);
    let name = "eve\u{202e}\u{9b}\u{7f}";
    for user in ["root", name] {
        run(&format!("user add {user}:pw"))?;
        run(&format!("user grant-role {user} root"))?;
    }
    run("auth enable")?;
    // A failed login writes the user name to the log.
    run(&format!("--user={name}:wrong get k"))?;
    let as_eve = |line: &str| run(&format!("--user={name}:pw {line}"));
    for number in 0..10 {
        as_eve(&format!("put k/{number} v"))?;
    }
    as_eve("del --prefix k/")?;
    let lines = [
        "diagnose -w=json",
        "caller list",
        "caller list -w=json",
        "user list",
        "user list -w=json",
    ];
    for text in lines.map(as_eve).into_iter().chain([Ok(cluster.log(0))]) {
        let text = text?;
        assert!(text.contains(r"\u202e"), "{text}");
        assert!(text.lines().all(|line| !line.contains(is_hidden)), "{text:?}");
    }
    Ok(())
}

#[tokio::test]
async fn import_and_undo_accept_the_largest_value_that_a_put_accepts() -> Result<()> {
    let (_cluster, console, channel) =
        start(&["--console-write", "--max-request-bytes=9000"]).await?;
    let mut kv = KvClient::new(channel);
    let mut size = 9_000;
    while kv.put(PutRequest { value: vec![1; size].into(), ..put("large") }).await.is_err() {
        size -= 1;
    }
    let edit = |key, size, mod_revision| Edit {
        key: data(key),
        value: Some(Data(vec![2; size])),
        mod_revision,
        lease: 0,
    };
    assert_eq!(console.call(&EditKeys { edits: vec![edit("large", size, 2)] }).await?, []);
    assert_eq!(console.call(&Undo { revision: 2, keys: vec![(data("large"), 3)] }).await?, []);
    let edits = vec![edit("larger", 9_001, 0), edit("small", 1, 0)];
    assert_eq!(console.call(&EditKeys { edits }).await?, [data("larger")]);
    let stored = console.call(&Export::default()).await?.kvs.into_iter().map(|kv| kv.value.0);
    assert_eq!(Vec::from_iter(stored), [vec![1; size], vec![2]]);
    Ok(())
}

#[tokio::test]
async fn lock_hold_time_starts_when_the_previous_holder_releases() -> Result<()> {
    let (cluster, console, channel) = start(&[]).await?;
    let run = |line: &str| ctl(&cluster.endpoint(0), line);
    for id in [0xc1, 0xb1, 0xa1] {
        LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { ttl: 600, id }).await?;
        run(&format!("put job/{id:x} node-{id:x} --lease={id:x}"))?;
    }
    run("put service/web up --lease=a1")?;
    run("put job/config plain")?;
    let all = ListLocks::default();
    let found = poll_until(&console, &all, |it| it.locks[0].waiters[1].seconds >= Some(2)).await?;
    let [Lock { holder, waiter_count: 2, .. }] = &found.locks[..] else { panic!("{found:?}") };
    assert_eq!((&holder.key, &holder.value), (&data("job/c1"), &data("node-c1")));

    run("lease revoke c1")?;
    let Lock { holder, waiters, .. } = console.call(&all).await?.locks.remove(0);
    assert!(holder.seconds.is_some() && holder.seconds < waiters[0].seconds, "{holder:?}");
    run("put other x")?;
    run("compact 8")?;
    let text = run("locks jo")?;
    let row = regex::Regex::new(r"job +holds +at least .* 127.0.0.1 +0+b1 +node-b1\njob +waits")?;
    assert!(row.is_match(&text), "{text}");
    assert!(!run("locks x")?.contains("job"));

    run("put a/lock/a1 x --lease=a1")?;
    auth_matrix::prepare(&channel).await?;
    let token = token_of("alice", &channel).await?.unwrap();
    let own =
        console.with_header("authorization", token.to_str()?).call(&all).await?.locks.into_iter();
    assert_eq!(Vec::from_iter(own.map(|it| (it.name, it.holder.who))), [(data("a/lock"), None)]);
    Ok(())
}
