//! Tests switchovers, their refusals, and the ways back.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use coracle_core::api::etcdserverpb::alarm_request::AlarmAction::{Activate, Deactivate};
use coracle_core::api::etcdserverpb::{AlarmRequest, AlarmType};
use coracle_tests::visible_state::Member;

use super::clients::Running;
use super::*;

#[test]
#[ignore = "needs etcd"]
fn a_switchover_keeps_watches_leases_and_logins() -> Result<()> {
    for kind in ServerKind::available_etcds() {
        let primary = Cluster::start(kind, 1)?;
        if kind != ServerKind::Etcd34 {
            standby::enable_auth(&primary)?;
        }
        let password = password_flag(&primary, standby::ROOT_PASSWORD)?;
        let standby = standby::start(&primary.endpoints(), 3, &[&password])?;
        let lease = grant(&standby, 8)?;
        let mut holder =
            Running::start(&standby.endpoint(1), &format!("lease keep-alive {lease}"))?;
        let mut watch = Running::start(&standby.endpoint(2), "watch a --rev=1")?;
        ctl(&standby, &format!("put a 1 --lease={lease}"))?;

        ensure!(ctl(&standby, &format!("{SWITCHOVER} --dry-run"))?.contains("Nothing is in"));
        ctl(&primary, "del nothing")?;
        ensure!(ctl(&standby, SWITCHOVER)?.contains("continues from revision 2"));
        ensure!(ctl(&standby, SWITCHOVER)?.contains("already been done"));
        expect_error(ctl(&primary, "put a 0"), "corrupt")?;
        ctl(&standby, &format!("put a 2 --lease={lease}"))?;
        ensure!(revision(&standby)? == 3);
        for line in ["PUT", "a", "1", "PUT", "a", "2"] {
            ensure!(watch.next_line()? == line);
        }
        ensure!(holder.next_line()?.contains("TTL(8)") && holder.process.0.try_wait()?.is_none());
        drop(holder);
        ensure!(watch.next_line()? == "DELETE", "the new primary expires leases");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_switchover_names_the_keys_that_are_written_or_renewed_directly() -> Result<()> {
    let [primary, standby] = start_pair(ServerKind::Etcd)?;
    let (expiring, is_done) = (grant(&primary, 2)?, AtomicBool::new(false));
    ctl(&primary, &format!("put expiring 1 --lease={expiring}"))?;
    let mut lock = Running::start(&primary.endpoint(0), "lock held --ttl=3")?;
    let held = lock.next_line()?;
    let refusal = thread::scope(|scope| {
        for (cluster, line) in [(&primary, "put direct 1"), (&standby, "put moved 1")] {
            let is_done = &is_done;
            scope.spawn(
                move || while !is_done.load(Ordering::SeqCst) && ctl(cluster, line).is_ok() {},
            );
        }
        let refused = ctl(&standby, "standby switchover");
        is_done.store(true, Ordering::SeqCst);
        expect_error(refused, r#"still write "direct" at"#)
    })?;
    ensure!(refusal.contains(&held), "{refusal}");
    ctl(&primary, "put a 3")?;
    drop(lock);
    ctl(&standby, "standby switchover").map(drop)
}

#[test]
fn a_switchover_refuses_while_leases_are_granted_directly() -> Result<()> {
    let [primary, standby] = start_pair(ServerKind::Coracle)?;
    thread::scope(|scope| {
        let refused = scope.spawn(|| ctl(&standby, "standby switchover --observe=3s"));
        while !refused.is_finished() {
            grant(&primary, 600)?;
        }
        expect_error(refused.join().expect("no panic"), "still grant or renew leases").map(drop)
    })
}

#[test]
#[ignore = "needs etcd"]
fn a_lifted_fence_is_reported_and_renewed() -> Result<()> {
    let [primary, standby] = start_pair(ServerKind::Etcd)?;
    ctl(&standby, SWITCHOVER)?;
    wait_for(&standby, "the warning", |it| it["promotion"]["answers_reads"] == true)?;
    ctl(&primary, "alarm disarm")?;
    wait_for(&standby, "the report", |it| it["promotion"]["lifts"] == 1)?;
    wait_until_fenced(&primary)?;

    // etcd 3.5 forgets the fence when it clears NOSPACE, but still lists its alarm.
    crate::block_on(async {
        let mut member = Member::connect(primary.endpoint(0)).await?;
        for action in [Activate, Deactivate] {
            let (action, alarm) = (action.into(), AlarmType::Nospace.into());
            member.maintenance.alarm(AlarmRequest { action, member_id: 1, alarm }).await?;
        }
        Ok(())
    });
    wait_until_fenced(&primary)
}

#[test]
fn only_one_of_two_standbys_takes_over() -> Result<()> {
    let [primary, first] = start_pair(ServerKind::Coracle)?;
    let second = standby::start(&primary.endpoints(), 1, &[DEFAULT_ELECTION_TIMEOUT])?;
    ctl(&first, SWITCHOVER)?;
    expect_error(ctl(&second, "standby failover"), "another standby")?;
    expect_error(ctl(&second, SWITCHOVER), "fenced the primary")?;
    // The fenced primary still answers a standby, but its state is stale.
    crate::block_on(async {
        let read = Member::connect(second.endpoint(0)).await?.range_all(0).await;
        expect_error(read.map(|_| String::new()), "another standby").map(drop)
    });
    Ok(())
}

#[test]
fn a_drill_is_two_switchovers_without_a_copy() -> Result<()> {
    let [mut one, other] = start_pair(ServerKind::Coracle)?;
    let lease = grant(&other, 600)?;
    ctl(&other, &format!("put leased 1 --lease={lease}; {SWITCHOVER}; put a 3"))?;
    expect_error(ctl(&one, "get a --consistency=s"), "fenced")?;
    restart_with(&mut one, &[&format!("--standby-of={}", other.endpoints())])?;
    standby::wait_until_equal(&other, &one)?;
    // Both have the flag now, so the clusters take turns without a restart.
    for (standby, primary) in [(&one, &other), (&other, &one), (&one, &other)] {
        ctl(standby, &format!("put a 4; {SWITCHOVER}; put a 5"))?;
        wait_for_role(primary, "following")?;
        standby::wait_until_equal(standby, primary)?;
    }
    ensure!(revision(&one)? == 12 && value(&one, "leased")? == "1");
    ensure!(!one.logs().contains("copying a snapshot"), "{}", one.log_tails());
    ensure!(other.logs().matches("copying a snapshot").count() == 1, "{}", other.log_tails());
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_promoted_cluster_converts_back_to_etcd() -> Result<()> {
    let primary = Cluster::start(ServerKind::Etcd, 1)?;
    let lease = grant(&primary, 600)?;
    ctl(&primary, &format!("put a 1 --lease={lease}; put b 1"))?;
    standby::enable_auth(&primary)?;
    // etcd does not know these settings, and only warns of them in its environment.
    let password = password_flag(&primary, standby::ROOT_PASSWORD)?;
    let password = password.replace("--standby-password-file", "ETCD_STANDBY_PASSWORD_FILE");
    let mut cluster = Cluster::new(ServerKind::Coracle, 3, "http", &[DEFAULT_ELECTION_TIMEOUT])?;
    cluster.set_wrapper(&["env", &format!("ETCD_STANDBY_OF={}", primary.endpoints()), &password]);
    let mut cluster = cluster.start_and_wait()?;
    cluster.stop(2)?;
    let converted = cluster.convert_to_etcd(2).map(|()| String::new());
    expect_error(converted, "standby")?;
    cluster.restart(2)?;
    cluster.wait_healthy()?;

    ctl(&cluster, &format!("{SWITCHOVER}; put b 2; standby stop-fencing"))?;
    cluster.migrate_to(ServerKind::Etcd)?;
    ensure!(ctl(&cluster, "get b --rev=3; get b")? == "b\n1\nb\n2\n");
    expect_error(ctl(&cluster, "get b --user="), "user name is empty")?;
    ctl(&cluster, &format!("lease revoke {lease}"))?;
    ensure!(revision(&cluster)? == 5 && value(&cluster, "a")?.is_empty());
    Ok(())
}
