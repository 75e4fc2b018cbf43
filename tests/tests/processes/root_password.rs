//! Tests `--root-password-file`: the credential for the peer port, and rotation of the password.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use coracle_core::sync::{Mutex, RwLock};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::{self, run};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::wait::eventually;

const KEY_REQUIRED: &str = "must prove the peer key";
const SERVING: &str = "ready to serve client requests";

fn password_file(cluster: &Cluster) -> PathBuf {
    cluster.dir().join("password")
}

fn start(kind: ServerKind) -> Result<Cluster> {
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--bcrypt-cost=4", "--unsafe-no-fsync"];
    let mut cluster = Cluster::new(kind, 3, "http", &flags)?;
    fs::write(password_file(&cluster), "first\n")?;
    cluster.add_flags(&[&format!("--root-password-file={}", password_file(&cluster).display())]);
    cluster.start_and_wait()
}

fn ctl_at(endpoints: &str, password: &str, line: &str) -> Result<Command> {
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", endpoints, &format!("--user=root:{password}")]);
    command.args(line.split(' '));
    Ok(command)
}

fn ctl(cluster: &Cluster, member: usize, password: &str, line: &str) -> Result<String> {
    eventually(line, || Ok(run(&mut ctl_at(&cluster.endpoint(member), password, line)?)))
}

/// Checks that `password` is root's, and that `former` is not.
fn expect_password(cluster: &Cluster, member: usize, password: &str, former: &str) -> Result<()> {
    ctl(cluster, member, password, "get k")?;
    let rejected = run(&mut ctl_at(&cluster.endpoint(member), former, "get k")?).err();
    ensure!(rejected.is_some_and(|it| it.to_string().contains("authentication failed")));
    Ok(())
}

fn set_password(cluster: &Cluster, former: &str, password: &str) -> Result<()> {
    let input = cluster.dir().join("input");
    fs::write(&input, format!("{password}\n"))?;
    let mut change = ctl_at(&cluster.endpoints(), former, "user passwd root --interactive=false")?;
    run(change.stdin(fs::File::open(input)?)).map(drop)
}

fn wait_for_log(cluster: &Cluster, member: usize, text: &str, count: usize) -> Result<()> {
    eventually(text, || Ok(cluster.log(member).matches(text).count() >= count))
}

/// Restarts a member with `password` in its file, and waits until it serves clients.
fn restart_with(cluster: &mut Cluster, member: usize, password: &str) -> Result<()> {
    cluster.stop(member)?;
    let starts = cluster.log(member).matches(SERVING).count();
    fs::write(password_file(cluster), password)?;
    cluster.restart(member)?;
    wait_for_log(cluster, member, SERVING, starts + 1)
}

fn has_stored(cluster: &Cluster, member: usize, text: &str) -> Result<bool> {
    let mut grep = Command::new("grep");
    Ok(grep.args(["-rqF", text]).arg(cluster.data_dir(member)).status()?.success())
}

#[test]
fn an_empty_member_needs_the_password_and_one_with_data_does_not() -> Result<()> {
    let mut cluster = start(ServerKind::Coracle)?;
    for member in 0..3 {
        let log = cluster.log(member);
        ensure!(log.contains(SERVING), "{log}");
        wait_for_log(&cluster, member, KEY_REQUIRED, 1)?;
    }
    ctl(&cluster, 0, "first", "put k private-value")?;
    cluster.kill(2)?;
    fs::write(password_file(&cluster), "a guess")?;
    cluster.restart_with_empty_data_dir(2)?;
    wait_for_log(&cluster, 2, "rejects the password in --root-password-file", 1)?;
    let refused = "has not proved that it belongs to this cluster";
    eventually(refused, || Ok(cluster.logs().contains(refused)))?;
    ensure!(!has_stored(&cluster, 2, "private-value")?);

    // The waiting member reads its file again.
    fs::write(password_file(&cluster), "first")?;
    ensure!(ctl(&cluster, 2, "first", "get k --consistency=s")?.contains("private-value"));
    ensure!(has_stored(&cluster, 2, "private-value")?);

    // Every file is stale now. Member 1 also has to repair its database from a peer.
    set_password(&cluster, "first", "second")?;
    (0..3).try_for_each(|member| cluster.stop(member).map(drop))?;
    for file in fs::read_dir(cluster.data_dir(1).join("member/snap"))?.flatten() {
        if file.file_name().to_string_lossy().starts_with("db-") {
            fs::write(file.path(), "not a database")?;
        }
    }
    (0..3).try_for_each(|member| cluster.restart(member))?;
    (0..3).try_for_each(|member| expect_password(&cluster, member, "second", "first"))
}

#[test]
fn an_added_member_joins_after_a_restart_with_the_right_password() -> Result<()> {
    ["--self-healing=true", "--self-healing=false"].into_iter().try_for_each(join_after_a_restart)
}

fn join_after_a_restart(flag: &str) -> Result<()> {
    let mut cluster = start(ServerKind::Coracle)?;
    cluster.add_flags(&[flag]);
    fs::write(password_file(&cluster), "a guess")?;
    let endpoints = cluster.endpoints();
    let added = cluster.join(|url| {
        let add = format!("member add n4 --learner --peer-urls={url}");
        eventually(&add, || Ok(run(&mut ctl_at(&endpoints, "first", &add)?))).map(drop)
    })?;
    wait_for_log(&cluster, added, "rejects the password in --root-password-file", 1)?;
    cluster.kill(added)?;
    fs::write(password_file(&cluster), "first")?;
    cluster.restart(added)?;
    wait_for_log(&cluster, added, KEY_REQUIRED, 1)
}

#[test]
fn a_member_does_not_start_if_root_can_have_no_password() -> Result<()> {
    let add = "user add root --no-password; user grant-role root root";
    for commands in [add.to_owned(), format!("{add}; auth enable")] {
        let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
        crate::backup::ctl(&cluster, &commands)?;
        cluster.stop(0)?;
        fs::write(password_file(&cluster), "first")?;
        cluster
            .add_flags(&[&format!("--root-password-file={}", password_file(&cluster).display())]);
        cluster.restart(0)?;
        ensure!(!cluster.wait_for_exit(0)?.success());
        let log = cluster.log(0);
        ensure!(log.contains("--root-password-file has no effect, because root was added"), log);
        ensure!(log.matches(SERVING).count() == 1 && !log.contains("turned authentication on"));
    }
    Ok(())
}

#[test]
fn the_key_and_the_remembered_hash_are_stored_in_format_1() -> Result<()> {
    let cluster = start(ServerKind::Coracle)?;
    wait_for_log(&cluster, 0, KEY_REQUIRED, 1)?;
    let read = |name| fs::read_to_string(cluster.data_dir(0).join("member").join(name));
    let key: serde_json::Value = serde_json::from_str(&read("peer-key")?)?;
    let secret: [u8; 32] = serde_json::from_value(key["secret"].clone())?;
    ensure!(key == serde_json::json!({ "format": 1, "secret": secret, "is_required": true }));
    let record = read("root-password")?;
    let digest = record.strip_prefix("1 ").and_then(|rest| rest.strip_suffix("=\n"));
    ensure!(digest.is_some_and(|digest| digest.len() == 43), record);
    Ok(())
}

#[test]
fn a_changed_file_changes_the_password_once() -> Result<()> {
    let mut cluster = start(ServerKind::Coracle)?;
    for member in 0..3 {
        restart_with(&mut cluster, member, "second")?;
        expect_password(&cluster, member, "second", "first")?;
    }
    ensure!(cluster.logs().matches("changed root's password").count() == 1);

    // A password that is set during a rollout outlasts it, and later restarts.
    restart_with(&mut cluster, 0, "third")?;
    set_password(&cluster, "third", "by-hand")?;
    for member in [1, 0] {
        restart_with(&mut cluster, member, "third")?;
        expect_password(&cluster, member, "by-hand", "third")?;
    }
    wait_for_log(&cluster, 0, "does not have root's password", 1)?;

    // Once the file agrees again, even without a restart, its next change takes effect.
    let record = cluster.data_dir(2).join("member/root-password");
    let former = fs::read(&record)?;
    fs::write(password_file(&cluster), "by-hand")?;
    eventually("the member reads its file", || Ok(fs::read(&record)? != former))?;
    restart_with(&mut cluster, 2, "fourth")?;
    expect_password(&cluster, 2, "fourth", "by-hand")
}

/// The load avoids only the member that is being restarted, as behind a load balancer.
#[test]
#[ignore = "needs a released binary: cargo xtask test upgrade"]
fn an_upgrade_with_stale_files_closes_the_peer_port_without_a_failed_request() -> Result<()> {
    let mut cluster = start(ServerKind::Released)?;
    set_password(&cluster, "first", "second")?;
    let all = Vec::from_iter((0..3).map(|member| cluster.endpoint(member)));
    let (targets, is_done) = (RwLock::new(all.clone()), AtomicBool::new(false));
    let results = Mutex::new(Vec::new());
    let load = || {
        for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let targets = targets.read();
            let put = ctl_at(&targets[number % targets.len()], "second", "put k v");
            let result = put.and_then(|mut put| run(&mut put));
            results.lock().push(result);
        }
    };
    let wait_for_puts = || {
        let wanted = results.lock().len() + 6;
        eventually("puts", || Ok(results.lock().len() >= wanted))
    };
    let mut upgrade = || {
        for member in 0..3 {
            wait_for_puts()?;
            targets.write().remove(member);
            cluster.replace_program(member, ServerKind::Coracle);
            restart_with(&mut cluster, member, "first")?;
            cluster.wait_healthy()?;
            targets.write().clone_from(&all);
        }
        (0..3).try_for_each(|member| wait_for_log(&cluster, member, KEY_REQUIRED, 1))?;
        wait_for_puts()
    };
    std::thread::scope(|scope| {
        scope.spawn(load);
        let upgraded = upgrade();
        is_done.store(true, Ordering::Relaxed);
        upgraded
    })?;
    results.into_inner().into_iter().try_for_each(|result| result.map(drop))
}
