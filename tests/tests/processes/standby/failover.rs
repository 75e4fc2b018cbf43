//! Tests failovers, and the return of the former primary.

use super::*;
use crate::backup::expect_raised;

#[test]
#[ignore = "needs etcd"]
fn a_failover_raises_the_revision_and_fences_etcd_when_it_returns() -> Result<()> {
    let mut primary = Cluster::start(ServerKind::Etcd, 1)?;
    let link = Link::new(&primary, Duration::ZERO)?;
    let mut standby = standby::start(&link.endpoints, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    ctl(&standby, "put a 1")?;
    expect_error(ctl(&standby, "standby failover"), "standby switchover")?;
    link.set_cut(true);
    ctl(&primary, "put lost 1; put lost 2")?;
    primary.stop(0)?;
    link.set_cut(false);

    ensure!(ctl(&standby, "standby failover --dry-run")?.contains("revision 2"));
    let report = ctl_at(&standby.endpoint(1), "standby failover")?;
    ensure!(report.contains("The last revision that it received was 2, at 20"), "{report}");
    expect_raised(&standby, 4)?;
    ensure!(ctl(&standby, "standby failover; put a 2")?.contains("already been done"));
    restart_with(&mut standby, &[])?;
    standby.wait_healthy()?;

    primary.restart(0)?;
    wait_until_fenced(&primary)?;
    wait_for(&standby, "the lost revisions", |it| it["promotion"]["former_revision"] == 4)?;
    ensure!([value(&standby, "a")?, value(&standby, "lost")?] == ["2", ""]);
    ctl(&standby, "standby stop-fencing")?;
    wait_for(&standby, "the end of the fencing", |it| it["promotion"]["fencing"] == "ended")?;
    ctl(&standby, "put a 3").map(drop)
}

#[test]
fn a_former_primary_sets_its_lost_writes_aside_and_becomes_the_standby() -> Result<()> {
    let mut old = Cluster::start(ServerKind::Coracle, 1)?;
    let link = Link::new(&old, Duration::ZERO)?;
    let new = standby::start(&link.endpoints, 1, &[])?;
    ctl(&new, "put a 1")?;
    link.set_cut(true);
    ctl(&old, "put lost 1")?;
    ctl(&new, "standby failover; put a 2")?;
    link.set_cut(false);
    eventually("the fence", || Ok(expect_error(ctl(&old, "get a"), "fenced")))?;

    restart_with(&mut old, &[&format!("--standby-of={}", new.endpoints())])?;
    standby::wait_until_equal(&new, &old)?;
    let copy = &standby::status(&old)?["saved_copy"];
    ensure!(copy["has_lost_writes"] == true, "{copy}");
    let saved = replaced::restore(ServerKind::Coracle, copy["path"].as_str(), "")?;
    ensure!(value(&saved, "lost")? == "1");
    ctl(&saved, "put lost 2")?;
    wait_for(&new, "the end of the fencing", |it| it["promotion"]["fencing"] == "ended")?;
    ctl(&old, "put a 3")?;
    standby::wait_until_equal(&new, &old)
}

#[test]
fn a_second_standby_follows_the_one_that_has_taken_over() -> Result<()> {
    let [mut primary, first] = start_pair(ServerKind::Coracle)?;
    let mut second = standby::start(&primary.endpoints(), 1, &[])?;
    primary.kill(0)?;
    ctl(&first, "standby failover; put a 3")?;
    restart_with(&mut second, &[&format!("--standby-of={}", first.endpoints())])?;
    standby::wait_until_equal(&first, &second)
}
