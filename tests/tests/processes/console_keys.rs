//! Tests the console's routes for bulk key operations and for key history.

use anyhow::Result;
use coracle_api::console::*;
use coracle_core::api::etcdserverpb::{CompactionRequest, LeaseGrantRequest, PutRequest};
use coracle_tests::auth_matrix::{self, delete, put, token_of, with_token};
use coracle_tests::console::{Console, data};
use coracle_tests::grpc::{KvClient, LeaseClient};
use futures_util::future::try_join_all;

use super::console::start;

/// Creates `keys` and returns the resulting revision.
async fn create_keys(
    console: &Console,
    keys: impl Iterator<Item = String>,
    value: &str,
) -> Result<i64> {
    let edit = |key: String| Edit { key: data(&key), value: Some(data(value)), ..<_>::default() };
    for edits in keys.map(edit).collect::<Vec<_>>().chunks(128) {
        assert_eq!(console.call(&EditKeys { edits: edits.to_vec() }).await?, []);
    }
    Ok(console.call(&GetPastChanges::default()).await?.revision)
}

fn summarize(changes: &[PastChange]) -> Vec<String> {
    let line =
        |it: &PastChange| format!("{} +{} -{}", it.prefix.escape_ascii(), it.puts, it.deletions);
    changes.iter().map(line).collect()
}

#[tokio::test]
async fn paginated_export_and_undo_return_each_key_once() -> Result<()> {
    let (_cluster, console, channel) = start(&["--console-write", "--max-txn-ops=50"]).await?;
    let names = (0..1_200).map(|number| format!("k/{number:04}"));
    let revision = create_keys(&console, names.clone(), &"v".repeat(1_000)).await?;
    let first = console.call(&Export::default()).await?;
    KvClient::new(channel).delete_range(delete("k/0900", "k/1100")).await?;
    let second = console.call(&Export { revision, from: first.next, prefix: data("") }).await?;
    let keys = first.kvs.into_iter().chain(second.kvs).map(|kv| kv.key);
    assert!(keys.eq(names.map(|name| data(&name))) && second.next.is_none());
    let found = console.call(&Search { text: data("K/109"), revision, ..<_>::default() }).await?;
    assert_eq!(found.kvs.iter().map(|kv| kv.value.len()).collect::<Vec<_>>(), [0; 10]);

    create_keys(&console, (0..150).map(|number| format!("k/0001/{number}")), "").await?;
    let (mut from, mut actions) = (Some(data("")), Vec::new());
    while from.is_some() {
        let page = console.call(&PlanUndo { revision, from, ..<_>::default() }).await?;
        actions.extend(page.steps.into_iter().map(|step| step.action));
        from = page.next;
    }
    assert_eq!(actions, [vec![UndoAction::Delete; 150], vec![UndoAction::Create; 200]].concat());
    Ok(())
}

#[tokio::test]
async fn deleted_prefixes_are_found_among_many_other_deletions() -> Result<()> {
    let (_cluster, console, channel) = start(&["--console-write"]).await?;
    let mut kv = KvClient::new(channel);
    create_keys(&console, (0..5).map(|number| format!("/shop/item{number}")), "").await?;
    create_keys(&console, (0..3).map(|number| format!("/team/{number}/name")), "").await?;
    let locks = (0..2_200).map(|number| format!("/work/{number}"));
    let before = create_keys(&console, locks.clone(), "").await?;
    kv.delete_range(delete("/shop/", "/shop0")).await?;
    for key in ["/team/2/name", "/team/0/name", "/team/1/name"] {
        kv.delete_range(delete(key, "")).await?;
    }
    for keys in locks.skip(1).collect::<Vec<_>>().chunks(100) {
        let calls = keys.iter().map(|key| async { kv.clone().delete_range(delete(key, "")).await });
        try_join_all(calls).await?;
    }
    let found = console.call(&GetDeletions::default()).await?.changes;
    assert_eq!(summarize(&found), ["/team/ +0 -3", "/shop/ +0 -5"]);
    assert_eq!([found[0].revision, found[1].revision], [before + 2, before + 1]);

    let around =
        GetPastChanges { revision: Some(before + 2), earlier: 2, later: 1, ..<_>::default() };
    let expected = ["/team/0/name +0 -1", "/team/2/name +0 -1", "/shop/item +0 -5"];
    assert_eq!(summarize(&console.call(&around).await?.changes), expected);
    kv.compact(CompactionRequest { revision: before + 1, physical: false }).await?;
    assert_eq!(summarize(&console.call(&around).await?.changes), expected[..2]);
    assert_eq!(console.call(&GetDeletions::default()).await?.changes, found[..1]);
    Ok(())
}

#[tokio::test]
async fn names_and_counts_of_forbidden_keys_are_not_leaked() -> Result<()> {
    let (_cluster, console, channel) = start(&["--bcrypt-cost=4"]).await?;
    auth_matrix::prepare(&channel).await?;
    let (mut kv, root) = (KvClient::new(channel.clone()), token_of("root", &channel).await?);
    let written = kv.put(with_token(put("z/more"), root.clone())).await?;
    let revision = written.into_inner().header.unwrap_or_default().revision;
    kv.delete_range(with_token(delete("a", "zz"), root)).await?;
    let login = LogIn { name: "alice".into(), password: "secret".into() };
    let alice = console.with_header("authorization", &console.call(&login).await?.token);

    let own = ["a/held", "a/own"].map(data);
    for page in [
        alice.call(&Search { revision, ..<_>::default() }).await?,
        alice.call(&Export { revision, ..<_>::default() }).await?,
    ] {
        assert!(page.kvs.iter().map(|kv| &kv.key).eq(&own) && page.next.is_none(), "{page:?}");
    }
    let plan = alice.call(&PlanUndo { revision, ..<_>::default() }).await?;
    assert!(plan.steps.iter().map(|step| &step.key).eq(&own), "{plan:?}");
    let past = alice.call(&GetPastChanges { earlier: 100, ..<_>::default() }).await?.changes;
    assert_eq!(summarize(&past), ["a/ +0 -2", "a/own +1 -0", "a/held +1 -0"]);
    assert_eq!(past[0].keys, own);
    assert_eq!(summarize(&alice.call(&GetDeletions::default()).await?.changes), ["a/ +0 -2"]);
    assert_eq!(
        alice.call(&ListAccounts::default()).await?.users,
        [("alice".into(), vec!["a".into()])]
    );

    for rejection in [
        alice.expect_error(&EditKeys::default()).await?,
        alice.expect_error(&Undo::default()).await?,
        alice.expect_error(&AdminRequest::GrantLease { ttl: 60 }).await?,
    ] {
        assert!(rejection.contains("--console-write"), "{rejection}");
    }
    Ok(())
}

#[tokio::test]
async fn an_undo_reports_the_keys_that_the_user_may_not_write() -> Result<()> {
    let (cluster, console, _) = start(&["--bcrypt-cost=4", "--console-write"]).await?;
    crate::backup::ctl(
        &cluster,
        "put a1 v; put a2 v; del --prefix a; user add root:r; user grant-role root root; user add \
         ann:a; role add half; user grant-role ann half; role grant-permission half read a \
         --prefix; role grant-permission half readwrite a2; auth enable",
    )?;
    let login = LogIn { name: "ann".into(), password: "a".into() };
    let ann = console.with_header("authorization", &console.call(&login).await?.token);
    let only_a2 = KeyInterval { start: data("a2"), end: Some(data("a2\0")) };
    assert_eq!(ann.call(&GetRights {}).await?.editable, [only_a2]);
    let plan = ann.call(&PlanUndo { revision: 3, ..<_>::default() }).await?;
    let actions = plan.steps.iter().map(|step| step.action);
    assert!(actions.eq([UndoAction::Skip, UndoAction::Create]), "{plan:?}");
    let both = Undo { revision: 3, keys: vec![(data("a1"), 0), (data("a2"), 0)] };
    assert_eq!(ann.call(&both).await?, [data("a1")]);
    assert_eq!(crate::backup::ctl(&cluster, "--user=ann:a get --prefix a")?, "a2\nv\n");
    Ok(())
}

#[tokio::test]
async fn neither_an_undo_nor_an_import_takes_a_held_key_or_revives_a_lock() -> Result<()> {
    let (_cluster, console, channel) = start(&["--console-write"]).await?;
    let mut kv = KvClient::new(channel.clone());
    for id in [0x1f, 0x2f] {
        LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { ttl: 600, id }).await?;
    }
    let keys = ["jobs/1f", "leader", "service"];
    for key in keys {
        kv.put(PutRequest { lease: 0x1f, ..put(key) }).await?;
    }
    kv.delete_range(delete("a", "z")).await?;
    kv.put(PutRequest { lease: 0x2f, ..put("leader") }).await?;
    let reasons = [
        Some("it belongs to a lock or an election"),
        Some("another lease, 2f, holds it now"),
        None,
    ];

    let kvs = keys.map(|key| ImportedKey { key: data(key), value: data("old"), lease: 0x1f });
    let compared = console.call(&CompareKeys { kvs: kvs.into() }).await?;
    assert!(compared.iter().map(|it| it.skip_reason.as_deref()).eq(reasons), "{compared:?}");
    let plan = console.call(&PlanUndo { revision: 4, ..<_>::default() }).await?;
    assert!(plan.steps.iter().map(|it| it.reason.as_deref()).eq(reasons), "{plan:?}");
    assert!(plan.steps.iter().map(|it| it.changed_at).eq([5, 6, 5]), "{plan:?}");

    let all = Undo { revision: 4, keys: keys.map(data).into_iter().zip([0, 6, 0]).collect() };
    assert_eq!(console.call(&all).await?, [data("jobs/1f"), data("leader")]);
    let expired = Edit { key: data("gone"), value: Some(data("v")), mod_revision: 0, lease: 3 };
    assert_eq!(console.call(&EditKeys { edits: vec![expired] }).await?, [data("gone")]);
    let stored = console.call(&Export::default()).await?.kvs;
    assert!(stored.iter().map(|kv| kv.lease).eq([0x2f, 0x1f]), "{stored:?}");
    Ok(())
}
