//! Tests that a standby stays an exact copy.

use std::sync::atomic::Ordering;
use std::thread;

use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use coracle_tests::scale::{is_long, seed};
use coracle_tests::visible_state::Member;
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::workload::Workload;
use super::*;

#[test]
#[ignore = "needs etcd"]
fn a_standby_has_the_keys_history_and_leases_of_each_kind_of_primary() {
    crate::block_on(async {
        for kind in ServerKind::available_etcds().chain([ServerKind::Coracle]) {
            let primary = Cluster::start(kind, 1)?;
            let mut source = Member::connect(primary.endpoint(0)).await?;
            // One standby gets the data from its watch, and the other from a snapshot.
            let early = standby::start(&primary.endpoints(), 1, &[])?;
            let state = source.populate().await?;
            let late = standby::start(&primary.endpoints(), 1, &[])?;
            for standby in [&early, &late] {
                standby::wait_until_equal(&primary, standby)?;
                let mut copy = Member::connect(standby.endpoint(0)).await?;
                ensure!(copy.visible_state(&state.revisions()).await? == state, "{kind:?}");
                expect_error(ctl(standby, "get a --rev=2 --consistency=s"), "compacted")?;
            }
            ensure!(source.visible_state(&state.revisions()).await? == state, "{kind:?} changed");
            ensure!(ctl(&primary, "alarm list")?.is_empty(), "{kind:?} has an alarm");
        }
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_random_workload_with_kills_on_both_sides_ends_with_equal_states() -> Result<()> {
    let (seed, workload) = (seed()?, Workload::default());
    let mut primary = Cluster::start_with(ServerKind::Etcd, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    standby::enable_auth(&primary)?;
    let link = Link::new(&primary, Duration::ZERO)?;
    let password = password_flag(&primary, standby::ROOT_PASSWORD)?;
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--snapshot-count=100", &password];
    let mut standby = standby::start(&link.endpoints, 3, &flags)?;
    let endpoints = Vec::from_iter((0..3).map(|member| primary.endpoint(member)));
    let mut random = StdRng::seed_from_u64(seed);
    let mut inject_faults = || {
        for round in 0..if is_long() { 60 } else { 6 } {
            let member = random.random_range(0..3);
            match round % 3 {
                // etcd before 3.5.3 can lose a write if it is killed, and so diverge by itself.
                0 => _ = primary.stop(member)?,
                1 => standby.kill(member)?,
                _ => link.set_cut(true),
            }
            workload.wait_for_requests(150)?;
            match round % 3 {
                0 => primary.restart(member)?,
                1 => standby.restart(member)?,
                _ => link.set_cut(false),
            }
            workload.wait_for_requests(100)?;
            primary.wait_healthy()?;
        }
        anyhow::Ok(())
    };
    thread::scope(|scope| {
        scope.spawn(|| workload.run(&endpoints, seed));
        let injected = inject_faults();
        workload.is_stopped.store(true, Ordering::SeqCst);
        injected
    })?;
    ctl(&primary, "put last 1")?;
    standby::wait_until_equal(&primary, &standby).with_context(|| format!("seed {seed}"))?;
    // After the promotion, leases come from the standby's own state.
    let leases = |cluster| {
        anyhow::Ok(ctl(cluster, "lease list")?.lines().map(String::from).collect::<Vec<_>>())
    };
    eventually("the end of the short leases", || {
        let short = ["3", "6", "9"].map(|id| format!("{id:0>16}"));
        Ok(!leases(&primary)?.iter().any(|id| short.contains(id)))
    })?;
    eventually("a switchover", || Ok(ctl(&standby, SWITCHOVER)))?;
    standby::wait_until_equal(&primary, &standby).with_context(|| format!("seed {seed}"))
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_that_a_compaction_has_passed_saves_its_state_and_copies_a_snapshot() -> Result<()> {
    let [primary, mut standby] = start_pair(ServerKind::Etcd)?;
    standby.stop(0)?;
    ctl(&primary, "del b; put c 1; put a 3; put a 4; compact 8; put d 1")?;
    standby.restart(0)?;
    standby::wait_until_equal(&primary, &standby)?;
    let copy =
        &wait_for(&standby, "a new hash", |it| it["verified"]["revision"] == 9)?["saved_copy"];
    ensure!(copy["revision"] == 4, "{copy}");
    let restored = replaced::restore(ServerKind::Coracle, copy["path"].as_str(), "")?;
    ensure!([value(&restored, "a")?, value(&restored, "b")?] == ["2", "1"]);
    ctl(&restored, "put a 5").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_resumes_at_a_delete_that_is_the_compact_revision() -> Result<()> {
    let [primary, mut standby] = start_pair(ServerKind::Etcd)?;
    for compacted in [0, 1] {
        ctl(&primary, "put gone 1; put kept 1; del kept")?;
        standby::wait_until_equal(&primary, &standby)?;
        standby.kill(0)?;
        let revision = revision(&primary)? + compacted;
        ctl(&primary, &format!("del gone; compact --physical {revision}; put c 1"))?;
        standby.restart(0)?;
        standby::wait_until_equal(&primary, &standby)?;
    }
    Ok(())
}

#[test]
fn a_standby_without_its_primary_serves_only_its_own_state() -> Result<()> {
    let [mut primary, standby] = start_pair(ServerKind::Coracle)?;
    primary.kill(0)?;
    wait_for(&standby, "the loss of the primary", |it| it["is_connected"] == false)?;
    ensure!(value(&standby, "a")? == "2");
    crate::block_on(async {
        let mut member = Member::connect(standby.endpoint(0)).await?;
        let (put, range) = (member.put("a", b"3", 0).await, member.range_all(0).await);
        for rejected in [put.map(|_| String::new()), range.map(|_| String::new())] {
            expect_error(rejected, &primary.endpoint(0))?;
        }
        Ok(())
    });
    primary.restart(0)?;
    eventually("a write", || Ok(ctl(&standby, "put a 3")))?;
    standby::wait_until_equal(&primary, &standby)
}

#[test]
fn a_standby_ignores_its_own_quota_and_compaction_settings() -> Result<()> {
    let primary = Cluster::start(ServerKind::Coracle, 1)?;
    let flags = ["--quota-backend-bytes=100000", "--auto-compaction-retention=1ms"];
    let standby = standby::start(&primary.endpoints(), 1, &flags)?;
    fill(&primary, 20_000)?;
    standby::wait_until_equal(&primary, &standby)?;
    ctl(&standby, "get a --rev=2")?;
    let report = ctl(&standby, "standby failover --dry-run --force -w json")?;
    ensure!(report.contains("raise --quota-backend-bytes"), "{report}");
    Ok(())
}

#[test]
fn a_leader_without_the_flag_hands_over_to_a_member_that_has_it() -> Result<()> {
    let primary = Cluster::start(ServerKind::Coracle, 1)?;
    let mut standby = Cluster::new(ServerKind::Coracle, 3, "http", &[DEFAULT_ELECTION_TIMEOUT])?;
    let flag = format!("ETCD_STANDBY_OF={}", primary.endpoints());
    standby.set_wrapper(&["env", &flag]);
    let mut standby = standby.start_and_wait()?;
    standby.set_wrapper(&[]);
    for member in [1, 2] {
        standby.stop(member)?;
        standby.restart(member)?;
    }
    let list = eventually("the members", || Ok(ctl(&standby, "member list")))?;
    let id = list.lines().find(|line| line.contains(", n2, ")).and_then(|it| it.split(',').next());
    let move_leader = format!("move-leader {}", id.context("the second member")?);
    eventually("a transfer", || Ok(ctl_at(&standby.endpoints(), &move_leader)))?;
    eventually("a write", || Ok(ctl(&standby, "put a 1"))).map(drop)
}

/// Puts `count` keys with the prefix `key/`.
pub(super) fn fill(cluster: &Cluster, count: usize) -> Result<()> {
    const KEYS_PER_TXN: usize = 100;
    let put = |number| {
        let (key, value) = (format!("key/{number:07}").into(), "value".into());
        RequestOp { request: Some(Op::RequestPut(PutRequest { key, value, ..<_>::default() })) }
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let kv = Member::connect(cluster.endpoint(0)).await?.kv;
        let txn = async |first| {
            let success = (first..first + KEYS_PER_TXN).map(put).collect();
            kv.clone().txn(TxnRequest { success, ..<_>::default() }).await.map(drop)
        };
        let txns = stream::iter((0..count).step_by(KEYS_PER_TXN)).map(txn);
        Ok(txns.buffer_unordered(8).try_collect().await?)
    })
}

/// Deletes `count` keys in one revision, and checks that no member shows a part of it.
fn delete_at_once(primary: &Cluster, standby: &Cluster, count: usize) -> Result<()> {
    let count_at = |member| {
        let line = "get key/ --prefix --limit=1 --consistency=s -w json";
        let response: Value = serde_json::from_str(&ctl_at(&standby.endpoint(member), line)?)?;
        anyhow::Ok(response["count"].as_u64().unwrap_or(0) as usize)
    };
    standby::wait_until_equal(primary, standby)?;
    // etcd applies a delete that takes longer than its request timeout all the same.
    ctl(primary, "del key/ --prefix").or_else(|error| expect_error(Err(error), "timed out"))?;
    eventually("the delete", || {
        let counts = Result::<Vec<_>>::from_iter((0..standby.size()).map(count_at))?;
        ensure!(counts.iter().all(|it| [0, count].contains(it)), "keys by member: {counts:?}");
        Ok(counts.iter().all(|it| *it == 0))
    })?;
    ctl(primary, "put last 1")?;
    standby::wait_until_equal(primary, standby)
}

#[test]
#[ignore = "needs etcd"]
fn a_delete_that_fits_no_entry_is_atomic() -> Result<()> {
    let primary = Cluster::start(ServerKind::Etcd, 1)?;
    let standby = standby::start(&primary.endpoints(), 3, &[])?;
    fill(&primary, 30_000)?;
    delete_at_once(&primary, &standby, 30_000)
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and etcd"]
    fn a_standby_follows_a_burst_that_makes_etcd_treat_its_watch_as_lagging() -> Result<()> {
        let [primary, standby] = start_pair(ServerKind::Etcd)?;
        crate::block_on(async {
            let kv = Member::connect(primary.endpoint(0)).await?.kv;
            let put = async |number: u32| {
                let key = format!("key/{number}").into();
                kv.clone().put(PutRequest { key, ..<_>::default() }).await.map(drop)
            };
            Ok(stream::iter(0..100_000).map(put).buffer_unordered(500).try_collect().await?)
        });
        ensure!(!standby.logs().contains("watch went from"), "{}", standby.log_tails());
        standby::wait_until_equal(&primary, &standby)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn a_revision_that_exceeds_the_bound_of_a_watch_comes_from_a_snapshot() -> Result<()> {
        let [primary, standby] = start_pair(ServerKind::Etcd)?;
        crate::block_on(async {
            let mut member = Member::connect(primary.endpoint(0)).await?;
            for number in 0..1_400 {
                member.put(&format!("key/{number}{}", "x".repeat(100_000)), b"", 0).await?;
            }
            Ok(())
        });
        ctl(&primary, "del key/ --prefix; put last 1")?;
        standby::wait_until_equal(&primary, &standby)?;
        ensure!(standby.logs().contains("exceeds its bound"), "{}", standby.log_tails());
        Ok(())
    }

    fn peak_memory(cluster: &Cluster) -> Result<u64> {
        let status = format!("/proc/{}/status", cluster.process_id(0).context("a process")?);
        let status = fs::read_to_string(status)?;
        let peak = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next());
        Ok(peak.context("the peak memory")?.parse::<u64>()? << 10)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn a_delete_of_a_million_keys_needs_bounded_memory() -> Result<()> {
        const MAX_GROWTH: u64 = 256 << 20;
        let primary = Cluster::start(ServerKind::Etcd, 3)?;
        let standby = standby::start(&primary.endpoints(), 1, &[])?;
        fill(&primary, 1_000_000)?;
        standby::wait_until_equal(&primary, &standby)?;
        let before = peak_memory(&standby)?;
        delete_at_once(&primary, &standby, 1_000_000)?;
        let after = peak_memory(&standby)?;
        println!("the peak memory rose from {} to {} MiB", before >> 20, after >> 20);
        ensure!(after - before < MAX_GROWTH);
        Ok(())
    }
}
