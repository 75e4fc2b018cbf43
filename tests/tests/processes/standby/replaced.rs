//! Tests that a standby keeps its copy when the primary loses its data.

use std::path::Path;

use coracle_tests::{commands, programs};

use super::*;

/// Replaces the data of the only member of `cluster`, which is stopped, by the snapshot `file`.
fn restore_into(cluster: &Cluster, kind: ServerKind, file: &Path, flags: &str) -> Result<()> {
    let mut command = match kind {
        ServerKind::Coracle => commands::isolated(programs::coracle()?),
        _ => commands::isolated(programs::etcdutl()?),
    };
    command.args((kind == ServerKind::Coracle).then_some("utl"));
    command.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(cluster.data_dir(0));
    command.args(["--name", cluster.name(0), "--initial-cluster", cluster.initial_cluster()]);
    command.arg(format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(0)));
    commands::run(command.args(flags.split_whitespace())).map(drop)
}

/// Starts a new cluster of one member from the snapshot `file`.
pub(super) fn restore(kind: ServerKind, file: Option<&str>, flags: &str) -> Result<Cluster> {
    let file = Path::new(file.context("a file")?);
    Cluster::start_prepared(kind, 1, &[], |cluster, _| restore_into(cluster, kind, file, flags))
}

/// While the standby is down, replaces the primary's data by what `replace` leaves in its place,
/// and then runs `lines` there. `replace` gets a snapshot from before the last two writes.
fn expect_stop(
    kind: ServerKind,
    replace: impl Fn(&Cluster, &Path) -> Result<()>,
    lines: &str,
    problem: &str,
) -> Result<[Cluster; 2]> {
    let [mut primary, mut standby] = start_pair(kind)?;
    let snapshot = primary.dir().join("old.db");
    ctl(&primary, &format!("snapshot save {}; put a 3; put new 1", snapshot.display()))?;
    standby::wait_until_equal(&primary, &standby)?;
    standby.kill(0)?;
    primary.kill(0)?;
    fs::rename(primary.data_dir(0), primary.dir().join("lost"))?;
    replace(&primary, &snapshot)?;
    primary.restart(0)?;
    primary.wait_healthy()?;
    ctl(&primary, lines)?;
    standby.restart(0)?;
    wait_for_role(&standby, "stopped")?;
    wait_for_problem(&standby, problem)?;
    ensure!([value(&standby, "a")?, value(&standby, "new")?] == ["3", "1"]);
    ensure!(revision(&standby)? == 6);
    expect_error(ctl(&standby, "put a 4"), "keeps its data")?;
    Ok([primary, standby])
}

fn wipe(_: &Cluster, _: &Path) -> Result<()> {
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_keeps_its_data_if_the_primary_is_wiped() -> Result<()> {
    let [mut primary, standby] = expect_stop(ServerKind::Etcd, wipe, "get a", "wiped")?;
    // The right data directory proves itself by its hash.
    primary.kill(0)?;
    fs::remove_dir_all(primary.data_dir(0))?;
    fs::rename(primary.dir().join("lost"), primary.data_dir(0))?;
    primary.restart(0)?;
    wait_for_role(&standby, "following")?;
    eventually("a write", || Ok(ctl(&standby, "put a 4")))?;
    standby::wait_until_equal(&primary, &standby)
}

#[test]
#[ignore = "needs etcd"]
fn a_wiped_primary_that_has_written_and_compacted_is_not_followed_or_fenced() -> Result<()> {
    let lines = "put b 9;".repeat(60) + "compact 50";
    let [primary, standby] = expect_stop(ServerKind::Etcd, wipe, &lines, "keeps its data")?;
    ctl(&standby, "standby failover; put a 4")?;
    wait_for_problem(&standby, "is not fenced")?;
    ctl(&primary, "put b 10").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_keeps_its_data_if_the_primary_is_restored() -> Result<()> {
    let restore = |it: &Cluster, file: &Path| restore_into(it, ServerKind::Etcd, file, "");
    for lines in ["get a".to_owned(), "put other 1;".repeat(60) + "get a"] {
        expect_stop(ServerKind::Etcd, restore, &lines, "keeps its data")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_keeps_its_data_if_the_primary_is_restored_with_a_raised_revision() -> Result<()> {
    // etcdutl 3.5.1 cannot raise the revision, and Coracle would choose a new cluster ID.
    let restore_raised = |cluster: &Cluster, file: &Path| {
        let flags = "--bump-revision=1000 --mark-compacted";
        let raised = restore(ServerKind::Coracle, file.to_str(), flags)?;
        ctl(&raised, &format!("snapshot save {}", file.display()))?;
        restore_into(cluster, ServerKind::Etcd, file, "")
    };
    expect_stop(ServerKind::Etcd, restore_raised, "put other 1", "raised revision").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn a_cluster_that_is_rebuilt_after_a_failover_is_never_fenced() -> Result<()> {
    let mut primary = Cluster::start(ServerKind::Etcd, 1)?;
    let link = Link::new(&primary, Duration::ZERO)?;
    let mut standby = standby::start(&link.endpoints, 1, &[])?;
    ctl(&standby, "put a 1; put a 2")?;
    primary.kill(0)?;
    ctl(&standby, "standby failover")?;
    fs::remove_dir_all(primary.data_dir(0))?;
    primary.restart(0)?;
    wait_for_problem(&standby, "is not fenced")?;
    link.set_cut(true);
    ctl(&primary, &("put b 9;".repeat(40) + "compact 30"))?;
    restart_with(&mut standby, &[])?;
    link.set_cut(false);
    wait_for_problem(&standby, "is not fenced")?;
    ctl(&primary, "put b 10").map(drop)
}

#[test]
fn a_standby_waits_for_its_own_primary_after_a_wrong_address() -> Result<()> {
    let [primary, mut standby] = start_pair(ServerKind::Coracle)?;
    let other = Cluster::start(ServerKind::Coracle, 1)?;
    restart_with(&mut standby, &[&format!("--standby-of={}", other.endpoints())])?;
    wait_for_problem(&standby, "another cluster")?;
    ctl(&primary, "put a 3")?;
    restart_with(&mut standby, &[&format!("--standby-of={}", primary.endpoints())])?;
    standby::wait_until_equal(&primary, &standby)
}

#[test]
fn a_cluster_with_unrelated_data_never_becomes_a_standby() -> Result<()> {
    let primary = Cluster::start(ServerKind::Coracle, 1)?;
    let mut other = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&primary, "put a 1; put a 2")?;
    ctl(&other, "put mine 1")?;
    other.set_wrapper(&["env", &format!("ETCD_STANDBY_OF={}", primary.endpoints())]);
    restart_with(&mut other, &[])?;
    wait_for_problem(&other, "remove --standby-of")?;
    other.set_wrapper(&[]);
    restart_with(&mut other, &[])?;
    other.wait_healthy()?;
    ensure!(value(&other, "mine")? == "1");
    ctl(&other, "put mine 2").map(drop)
}

#[test]
fn a_standby_does_not_follow_itself() -> Result<()> {
    let mut one = Cluster::new(ServerKind::Coracle, 1, "http", &[])?;
    let other = standby::spawn(&one.endpoints(), 1, &[])?;
    one.add_flags(&[&format!("--standby-of={}", one.endpoints())]);
    one.restart(0)?;
    wait_for_problem(&one, "is this cluster, or follows it")?;
    restart_with(&mut one, &[&format!("--standby-of={}", other.endpoints())])?;
    wait_for_problem(&one, "is this cluster, or follows it").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn a_primary_that_etcdutl_has_restored_with_a_raised_revision_is_followed() -> Result<()> {
    let file = fs::canonicalize("data/snapshots/etcd-3.5.30-bumped.snapshot.db")?;
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let flags = if kind == ServerKind::Coracle { "--bump-revision=0" } else { "" };
        let primary = restore(kind, file.to_str(), flags)?;
        let mut standby = standby::spawn(&primary.endpoints(), 1, &[])?;
        standby.wait_healthy()?;
        // The first restart resumes at the raised revision, and the second needs a new snapshot.
        for lines in ["put c 1", "del a; put c 2; put c 3; compact 1007; put d 1"] {
            standby.kill(0)?;
            ctl(&primary, lines)?;
            standby.restart(0)?;
            standby::wait_until_equal(&primary, &standby)?;
        }
    }
    Ok(())
}

#[test]
fn another_cluster_among_the_endpoints_gets_no_request() -> Result<()> {
    let primary = Cluster::start(ServerKind::Coracle, 1)?;
    let other = Cluster::start(ServerKind::Coracle, 1)?;
    let links = [Link::new(&primary, Duration::ZERO)?, Link::new(&other, Duration::ZERO)?];
    let spare = Link::new(&primary, Duration::ZERO)?;
    let endpoints = [&links[0], &links[1], &spare].map(|it| it.endpoints.clone()).join(",");
    links[1].set_cut(true);
    spare.set_cut(true);
    let standby = standby::start(&endpoints, 1, &[])?;
    ctl(&standby, "put a 1")?;
    links[1].set_cut(false);
    spare.set_cut(false);
    links[0].set_cut(true);
    eventually("a write", || Ok(ctl(&standby, "put a 2")))?;
    ensure!(value(&primary, "a")? == "2" && revision(&other)? == 1);
    Ok(())
}
