//! Tests that Patroni and the Kubernetes API server keep running while their store is migrated from
//! etcd to Coracle and back.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use serde_json::{Value, json};

/// The TTL of Patroni's leader key, in seconds; the smallest value that Patroni allows.
const LEADER_KEY_TTL_SECS: u64 = 20;

fn applications_dir() -> Result<PathBuf> {
    programs::from_environment("CORACLE_APPLICATIONS", "a folder with postgres and kube-apiserver")
}

fn spawn(command: &mut Command, log: &Path) -> Result<ChildGuard> {
    let log = File::create(log)?;
    Ok(ChildGuard(command.stdout(log.try_clone()?).stderr(log).spawn()?))
}

fn read_log(log: &Path) -> String {
    fs::read_to_string(log).unwrap_or_default()
}

/// A Patroni process, which gets SIGTERM on drop so that it stops PostgreSQL.
struct Patroni(ChildGuard);

impl Drop for Patroni {
    fn drop(&mut self) {
        // These calls fail only if the process has already exited.
        _ = kill_process(Pid::from_child(&self.0.0), Signal::TERM);
        _ = self.0.0.wait();
    }
}

#[test]
#[ignore = "needs --long, Patroni and PostgreSQL"]
fn postgresql_under_patroni_stays_writable() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    // Restart etcd a few times to raise the Raft term, because Patroni remembers the highest term
    // that it has seen.
    (0..3).try_for_each(|_| cluster.migrate_to(ServerKind::Etcd))?;
    let (dir, bin) = (cluster.dir().to_owned(), applications_dir()?);
    let (port, api_port) = (free_port()?, free_port()?);
    let config = json!({
        "scope": "example",
        "name": "first",
        "restapi": { "listen": format!("127.0.0.1:{api_port}") },
        "etcd3": { "host": cluster.client_address(0) },
        "bootstrap": { "dcs": { "ttl": LEADER_KEY_TTL_SECS, "loop_wait": 1, "retry_timeout": 9 } },
        "postgresql": {
            "listen": format!("127.0.0.1:{port}"),
            "bin_dir": bin,
            "data_dir": dir.join("postgres"),
            "pgpass": dir.join("pgpass"),
            "parameters": { "unix_socket_directories": dir },
            "authentication": {
                "superuser": { "username": "postgres" },
                "replication": { "username": "replicator" },
            },
        },
        "watchdog": { "mode": "off" },
    });
    let (file, log) = (dir.join("patroni.yaml"), dir.join("patroni.log"));
    fs::write(&file, config.to_string())?;
    let mut command = Command::new("env");
    // PostgreSQL refuses to run as root.
    if geteuid().is_root() {
        command.args(["unshare", "--map-user=65534", "--map-group=65534"]);
    }
    command
        .arg(programs::from_environment("CORACLE_PYTHON", "a Python with Patroni")?)
        .args(["-m", "patroni"])
        .arg(file);
    let _patroni = Patroni(spawn(&mut command, &log)?);
    let url = format!("postgresql://postgres@127.0.0.1:{port}/postgres");
    let sql = |text: &str| run(Command::new(bin.join("psql")).args([&url, "-c", text]));
    let leads = || read_log(&log).matches("the leader with the lock").count();
    eventually("Patroni leads", || Ok(leads() > 0)).with_context(|| read_log(&log))?;
    sql("create table t (n int)")?;
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        cluster.migrate_to(kind)?;
        let before = leads();
        for _ in 0..LEADER_KEY_TTL_SECS + 10 {
            sql("insert into t values (1)").with_context(|| read_log(&log))?;
            std::thread::sleep(Duration::from_secs(1));
        }
        ensure!(
            leads() > before && !read_log(&log).contains("demot"),
            "{kind:?}: {}",
            read_log(&log)
        );
    }
    Ok(())
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn kubernetes_keeps_its_objects_and_watches() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let (dir, port) = (cluster.dir().to_owned(), free_port()?);
    run(Command::new("openssl").args(["genrsa", "-out", "key"]).current_dir(&dir))?;
    fs::write(dir.join("tokens"), "example,admin,1,system:masters\n")?;
    let mut command = Command::new(applications_dir()?.join("kube-apiserver"));
    command.current_dir(&dir).args([
        &format!("--etcd-servers={}", cluster.endpoints()),
        &format!("--secure-port={port}"),
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--cert-dir=certificates",
        "--token-auth-file=tokens",
        "--service-account-issuer=example",
        "--service-account-key-file=key",
        "--service-account-signing-key-file=key",
    ]);
    let (log, events) = (dir.join("apiserver.log"), dir.join("events"));
    let _server = spawn(&mut command, &log)?;
    let curl = |path: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sSfkN", "--noproxy", "*", "-H", "Authorization: Bearer example"]);
        curl.arg(format!("https://127.0.0.1:{port}/{path}"));
        curl
    };
    let wait = |path: &str| {
        eventually(path, || Ok(run(&mut curl(path)).is_ok())).with_context(|| read_log(&log))
    };
    wait("api/v1/namespaces/default")?;
    wait("readyz")?;
    let maps = "api/v1/namespaces/default/configmaps";
    let list: Value = serde_json::from_str(&run(&mut curl(maps))?)?;
    let version = list["metadata"]["resourceVersion"].as_str().context("a version")?;
    let _watch = spawn(&mut curl(&format!("{maps}?watch=1&resourceVersion={version}")), &events)?;
    let mut created: Vec<Value> = Vec::new();
    for kind in [None, Some(ServerKind::Coracle), Some(ServerKind::Etcd)] {
        kind.map_or(Ok(()), |kind| cluster.migrate_to(kind))?;
        wait("readyz")?;
        for _ in 0..20 {
            let name = format!("m{}", created.len());
            let map = json!({ "metadata": { "name": name }, "data": { "own": name } });
            let response = run(curl(maps).arg("--json").arg(map.to_string()))?;
            created.push(serde_json::from_str(&response)?);
        }
        for (number, map) in created.iter().enumerate() {
            let found = run(&mut curl(&format!("{maps}/m{number}")))?;
            ensure!(serde_json::from_str::<Value>(&found)? == *map, "{kind:?}: {found}");
        }
        eventually("the first watch gets every object once", || {
            let text = read_log(&events);
            let seen = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
            let seen = seen.map_while(Result::ok).map(|event| event["object"].clone());
            Ok(seen.eq(created.iter().cloned()))
        })
        .with_context(|| format!("{kind:?}: {}", read_log(&events)))?;
    }
    Ok(())
}
