//! Tests `coracle restore` with explicit flags. `tests/machines` runs it with the settings of a
//! systemd unit.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir};
use coracle_tests::commands::run;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::wait::eventually;
use coracle_tests::{commands, programs};

use super::machines::Machines;
use crate::backup::{
    ctl, ctl_at, expect_error, expect_raised, files_in, member_with_metric, revision,
};
use crate::snapshots::coracle_utl;

/// Runs `coracle restore` without `systemctl` in `PATH`.
pub(crate) fn restore(arguments: &str) -> Result<String> {
    let mut command = commands::isolated(programs::coracle()?);
    run(command.env("PATH", "").arg("restore").args(arguments.split_whitespace()))
}

/// Extracts the arguments of the `coracle restore` command that `output` prints for the other
/// members.
pub(super) fn printed_arguments(output: &str) -> Result<&str> {
    output.lines().find_map(|it| it.trim().strip_prefix("coracle restore ")).context("a command")
}

/// The flags that restore the member `index` into a cluster of the `members`.
pub(crate) fn member_flags(cluster: &Cluster, index: usize, members: &str) -> String {
    let (name, data_dir) = (cluster.name(index), cluster.data_dir(index));
    format!("--name={name} --data-dir={} --initial-cluster={members}", data_dir.display())
}

/// The arguments that restore the member `index` from its own directory, as the only member.
fn survivor_arguments(cluster: &Cluster, index: usize) -> String {
    let alone = format!("{}=http://{}", cluster.name(index), cluster.peer_address(index));
    format!("{} {}", cluster.data_dir(index).display(), member_flags(cluster, index, &alone))
}

fn start_alone(cluster: &mut Cluster, index: usize) -> Result<()> {
    cluster.restart(index)?;
    let read = eventually("a read", || Ok(ctl_at(cluster, index, "get a")));
    read.with_context(|| cluster.log_tails()).map(drop)
}

fn inspect_old_data(data_dir: &Path) -> Result<String> {
    let paths = fs::read_dir(data_dir)?.flatten().map(|entry| entry.path());
    let old = paths.filter(|path| !path.ends_with("member")).max().context("the old data")?;
    run(coracle_utl()?.arg("inspect").arg(old))
}

#[test]
fn restore_checks_its_preconditions_and_keeps_the_old_data() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a good; snapshot save saved.db; put a bad")?;
    let (file, data_dir) = (cluster.dir().join("saved.db"), cluster.data_dir(0));
    let source = format!("{} --data-dir={}", file.display(), data_dir.display());
    let own = format!("{source} --name=n1 --initial-cluster={}", cluster.initial_cluster());
    expect_error(restore(&own), "a member is running")?;
    for arguments in [&own, &file.display().to_string()] {
        ensure!(restore(&format!("{arguments} --dry-run"))?.contains("nothing was changed"));
    }
    cluster.stop(0)?;
    for (arguments, error) in [
        (file.display().to_string(), "pass --data-dir"),
        (format!("{source} --data-dir="), "--data-dir is empty"),
        (source.clone(), "do not list the members"),
        (format!("{source} --name=n1 --join=http://127.0.0.1:1"), "have --join"),
        (format!("{own} --name=other"), "not in --initial-cluster"),
        (format!("{own} --force-new-cluster"), "a cluster of its own"),
        (format!("{own} --time=10m"), "needs a backup"),
        (format!("{own} --rev=3"), "a snapshot of revision 2"),
        (own.replace("saved.db", "n1.log"), "not an intact snapshot"),
    ] {
        expect_error(restore(&arguments), error)?;
        ensure!(!data_dir.join("member/snap/from-backup.tmp").exists(), "{arguments}");
    }
    ensure!(fs::read_dir(&data_dir)?.count() == 1, "a failed restore has left files");

    let mut headers = Vec::new();
    let mut seen = 3;
    for id in ["--restore-id=first", "--restore-id=second"] {
        ensure!(restore(&format!("{own} {id}"))?.contains(&format!("raised above {seen} ")));
        ensure!(inspect_old_data(&data_dir)?.contains("keys:             1"));
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        ensure!(ctl(&cluster, "get a")? == "a\ngood\n");
        seen = expect_raised(&cluster, seen)? + 1;
        let fields = ctl(&cluster, "put a bad -w=fields")?;
        headers.extend(fields.lines().find(|line| line.contains("ClusterID")).map(str::to_owned));
        cluster.stop(0)?;
        expect_error(restore(&format!("{own} {id}")), "has run since it was restored")?;
        expect_error(restore(&format!("{own} --new-revision={seen}")), "this member has served")?;
    }
    ensure!(headers[0] != headers[1], "both restores have {}", headers[0]);

    fs::rename(data_dir.join("member/wal"), cluster.dir().join("log"))?;
    expect_error(restore(&own), "specify the member's --wal-dir")?;
    Ok(())
}

/// Runs `coracle restore`, which must succeed, and returns its stderr followed by its stdout.
fn restore_with_warnings(arguments: &str) -> Result<String> {
    let mut command = commands::isolated(programs::coracle()?);
    let output = command.env("PATH", "").arg("restore").args(arguments.split(' ')).output()?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    ensure!(output.status.success(), text);
    Ok(text)
}

#[test]
fn invalid_restore_sources_get_specific_errors() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("saved.db").display().to_string();
    for (start, cause) in [(&b"\x1f\x8b\x08"[..], "gzip -d"), (b"\x28\xb5\x2f\xfd", "zstd -d")] {
        fs::write(&file, start)?;
        expect_error(restore(&format!("{file} --dry-run")), cause)?;
    }
    for time in ["2027-01-31 14:05", "10 minutes ago"] {
        expect_error(restore(&format!("{file} --dry-run --time {time}")), "quote a time")?;
    }
    Ok(())
}

/// The first cluster is far ahead of the clock, so only the evidence can raise the revision.
#[test]
fn restore_rises_above_the_highest_known_revision_if_the_clock_is_behind() -> Result<()> {
    const AHEAD: i64 = 10_i64.pow(17);
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a 1; snapshot save saved.db")?;
    cluster.stop(0)?;
    let (data_dir, backup) = (cluster.data_dir(0), cluster.dir().join("backup"));
    let file = cluster.dir().join("saved.db");
    let own =
        format!("{} {}", file.display(), member_flags(&cluster, 0, cluster.initial_cluster()));
    let expect = |flags: &str, raised: &str, warning: &str| {
        let text = restore_with_warnings(&format!("{own} --dry-run{flags}"))?;
        ensure!(text.contains(&format!("raised {raised} ")), "{text}");
        ensure!(text.contains(warning) && text.contains("Warning") != warning.is_empty(), "{text}");
        Ok(())
    };
    let (to, above) = (format!(" --backup-to={}", backup.display()), format!("above {AHEAD}"));
    restore(&format!("{own} --new-revision={AHEAD}"))?;
    cluster.add_flags(&[to.trim()]);
    start_alone(&mut cluster, 0)?;
    crate::backup::wait_for_backup(&cluster, 0)?;
    cluster.stop(0)?;

    expect("", &above, "")?;
    fs::remove_dir_all(data_dir.join("member/wal"))?;
    expect(&format!(" --wal-dir={}/member/wal", data_dir.display()), &above, "")?;
    fs::rename(data_dir.join("member"), data_dir.join("old-1"))?;
    expect("", &above, "")?;
    fs::remove_dir_all(&data_dir)?;
    expect("", "above 2", "")?;
    expect(&to, &above, "")?;
    expect(&format!("{to} --new-revision=77"), "to 77", "revisions will repeat")?;
    expect(&format!("{to} --bump-revision=77"), "to 79", "revisions will repeat")?;
    expect(" --backup-to=/dev/null/lost", "above 2", "")?;
    restore(&format!("{own}{to}"))?;
    start_alone(&mut cluster, 0)?;
    expect_raised(&cluster, AHEAD).map(drop)
}

#[test]
fn a_survivor_is_restored_in_place_only_if_no_peer_has_more() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    cluster.stop(2)?;
    eventually("a write", || Ok(ctl(&cluster, "put a new")))?;
    let (seen, stale) = (revision(&cluster)?, survivor_arguments(&cluster, 2));
    let files = files_in(&cluster.data_dir(2))?;
    expect_error(restore(&stale), "has not lost its quorum")?;
    // A copy may start as a rehearsal, but not in place of the cluster.
    let copy = cluster.dir().join("copy");
    copy_dir(&cluster.data_dir(2), &copy)?;
    let own = member_flags(&cluster, 2, cluster.initial_cluster());
    expect_error(restore(&format!("{} {own}", copy.display())), "has not lost its quorum")?;
    let rehearsal = Cluster::new(ServerKind::Coracle, 1, "http", &[])?;
    let elsewhere = member_flags(&rehearsal, 0, rehearsal.initial_cluster());
    restore(&format!("{} {elsewhere}", copy.display()))?;
    cluster.kill(1)?;
    expect_error(restore(&stale), "n1 is running and has a newer log")?;
    ensure!(files_in(&cluster.data_dir(2))? == files, "a refused restore has changed files");

    cluster.kill(0)?;
    let all = member_flags(&cluster, 0, cluster.initial_cluster());
    let source = cluster.data_dir(0);
    expect_error(restore(&format!("{} {all}", source.display())), "add --initial-cluster=n1=")?;
    let output = restore_with_warnings(&survivor_arguments(&cluster, 0))?;
    ensure!(output.matches("may have newer writes, and is silent").count() == 2, output);
    ensure!(inspect_old_data(&source)?.matches("voter:").count() == 3);
    start_alone(&mut cluster, 0)?;
    ensure!(
        ctl(&cluster, "get a")? == "a\nnew\n" && ctl(&cluster, "member list")?.lines().count() == 1
    );
    expect_raised(&cluster, seen)?;

    // The former members are a majority of the old cluster.
    (1..3).try_for_each(|member| cluster.restart(member))?;
    eventually("the finding", || {
        let mut diagnose = commands::coracle_ctl()?;
        let output = diagnose.args(["diagnose", "--endpoints", &cluster.endpoint(0)]).output()?;
        let text = String::from_utf8(output.stdout)?;
        Ok(text.contains("from before the restore") && text.contains(&cluster.peer_address(2)))
    })
}

#[test]
fn a_survivor_keeps_the_writes_that_it_did_not_know_to_be_committed() -> Result<()> {
    // The leader must not have stepped down when the put arrives.
    let mut cluster = Cluster::start(ServerKind::Coracle, 2)?;
    ctl(&cluster, "put a committed")?;
    let leader = member_with_metric(&cluster, "etcd_server_is_leader")?;
    cluster.kill(1 - leader)?;
    let mut put = commands::coracle_ctl()?;
    put.args(["--endpoints", &cluster.endpoint(leader), "put", "b", "uncertain"]);
    let mut put = put.stderr(Stdio::null()).spawn()?;
    let wal = cluster.data_dir(leader).join("member/wal");
    let has_entry = |bytes: Vec<u8>| bytes.windows(9).any(|it| it == b"uncertain");
    let logged =
        eventually("the entry", || Ok(files_in(&wal)?.iter().flat_map(fs::read).any(has_entry)));
    put.kill()?;
    put.wait()?;
    logged?;
    cluster.kill(leader)?;

    // The member has a configuration file, and a separate WAL directory.
    let (moved, file) = (cluster.dir().join("wal"), cluster.dir().join("settings.yaml"));
    fs::rename(&wal, &moved)?;
    let (name, source) = (cluster.name(leader), cluster.data_dir(leader));
    let (source, peer) = (source.display(), cluster.peer_address(leader));
    let settings = format!(
        "name: {name}\ndata-dir: {source}\nwal-dir: {}\ninitial-cluster: {}\n\
         initial-advertise-peer-urls: http://{peer}\n",
        moved.display(),
        cluster.initial_cluster()
    );
    fs::write(&file, settings)?;
    let file = file.display();
    let line = format!("{source} --config-file={file} --initial-cluster={name}=http://{peer}");
    ensure!(restore(&line)?.contains("the writes after revision 2"));
    // A repeated command must not forget which writes are uncertain.
    restore(&line)?;
    cluster.add_flags(&[&format!("--wal-dir={}", moved.display())]);
    start_alone(&mut cluster, leader)?;
    let current = expect_raised(&cluster, 3)?;
    for (key, revision) in [("a", 2), ("b", current)] {
        let fields = ctl(&cluster, &format!("get {key} -w=fields"))?;
        ensure!(fields.contains(&format!("\"ModRevision\" : {revision}\n")), fields);
    }
    Ok(())
}

#[test]
fn an_only_member_whose_log_has_lost_records_is_restored_in_place() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a old")?;
    cluster.stop(0)?;
    let mut segments = files_in(&cluster.data_dir(0).join("member/wal"))?;
    segments.retain(|path| path.to_string_lossy().contains("/wal/wal-"));
    let older = segments.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?;
    start_alone(&mut cluster, 0)?;
    ctl(&cluster, "put a new")?;
    cluster.stop(0)?;
    segments.iter().zip(older).try_for_each(|(path, bytes)| fs::write(path, bytes))?;
    cluster.restart(0)?;
    ensure!(!cluster.wait_for_exit(0)?.success());
    let output = restore_with_warnings(&survivor_arguments(&cluster, 0))?;
    ensure!(output.contains("has lost synced records"), output);
    start_alone(&mut cluster, 0)?;
    ensure!(ctl(&cluster, "get a")? == "a\nnew\n");
    expect_raised(&cluster, 3).map(drop)
}

#[test]
fn a_survivor_asks_its_peers_with_tls_and_emptied_members_then_join_it() -> Result<()> {
    let mut machines = Machines::new(3, 3, "--former-peers-wait=0s")?;
    machines.start(&[0, 1, 2])?;
    machines.expect_voters(&[0, 1, 2])?;
    machines.ctl("put a 1")?;
    let survivor = &mut machines.members[0];
    survivor.stop()?;
    let (dir, url) = (survivor.data_dir.display(), &survivor.peer_url);
    let plain = format!("{dir} --data-dir={dir} --name=n0 --initial-cluster=n0={url}");
    let tls = survivor.flags.iter().filter(|flag| flag.starts_with("--peer-"));
    let with_tls = tls.fold(plain.clone(), |line, flag| format!("{line} {flag}"));
    expect_error(restore(&plain), "pass the member's --peer-cert-file")?;
    expect_error(restore(&with_tls), "has not lost its quorum")?;
    machines.wipe(&[1, 2])?;
    machines.start(&[1, 2])?;
    restore(&with_tls)?;
    machines.start(&[0])?;
    machines.expect_voters(&[0, 1, 2])?;
    ensure!(machines.ctl("get a")? == "a\n1\n");
    Ok(())
}

#[test]
fn a_member_that_was_restored_to_another_point_serves_no_keys() -> Result<()> {
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--wait-cluster-ready-timeout=100ms"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &flags)?;
    ctl(&cluster, "put a right; snapshot save right.db; put a wrong; snapshot save wrong.db")?;
    (0..3).try_for_each(|member| cluster.kill(member))?;
    for (member, file) in ["right.db", "right.db", "wrong.db"].into_iter().enumerate() {
        let own = member_flags(&cluster, member, cluster.initial_cluster());
        restore(&format!("{} {own}", cluster.dir().join(file).display()))?;
    }
    cluster.restart(2)?;
    eventually("the wait", || Ok(cluster.log(2).contains("waits for a leader of the recovered")))?;
    let read = "get a --consistency=s --command-timeout=5s";
    ensure!(ctl_at(&cluster, 2, read).is_err(), "the member serves its own state");
    cluster.restart(1)?;
    start_alone(&mut cluster, 0)?;
    ensure!(ctl_at(&cluster, 0, read)? == "a\nright\n" && ctl_at(&cluster, 2, read).is_err());
    Ok(())
}
