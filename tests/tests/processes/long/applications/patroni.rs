//! Runs PostgreSQL under Patroni.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::{self, run};
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use serde_json::json;

use super::recoveries::Recovery;
use super::{applications_dir, read_log, spawn};

/// The TTL of Patroni's leader key, in seconds; the smallest value that Patroni allows.
const LEADER_KEY_TTL_SECS: u64 = 20;

/// A Patroni process, which gets SIGTERM on drop so that it stops PostgreSQL.
struct Patroni {
    process: ChildGuard,
    log: PathBuf,
    database_url: String,
}

impl Patroni {
    /// Returns once Patroni leads, and its database has the table `t`.
    fn start(cluster: &Cluster) -> Result<Patroni> {
        let (dir, bin) = (cluster.dir().to_owned(), applications_dir()?);
        let (port, api_port) = (free_port()?, free_port()?);
        let hosts = Vec::from_iter((0..cluster.size()).map(|it| cluster.client_address(it)));
        let timeouts = json!({ "ttl": LEADER_KEY_TTL_SECS, "loop_wait": 1, "retry_timeout": 9 });
        let config = json!({
            "scope": "example",
            "name": "first",
            "restapi": { "listen": format!("127.0.0.1:{api_port}") },
            "etcd3": { "hosts": hosts },
            "bootstrap": { "dcs": timeouts },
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
        let database_url = format!("postgresql://postgres@127.0.0.1:{port}/postgres");
        let patroni = Patroni { process: spawn(&mut command, &log)?, log, database_url };
        patroni.wait_until_leading()?;
        patroni.sql("create table t (n int)")?;
        Ok(patroni)
    }

    fn sql(&self, text: &str) -> Result<String> {
        let mut psql = Command::new(applications_dir()?.join("psql"));
        run(psql.args([&self.database_url, "-c", text])).with_context(|| read_log(&self.log))
    }

    /// Waits for two cycles as the leader, because the first may have begun before this call.
    fn wait_until_leading(&self) -> Result<()> {
        let cycles = || read_log(&self.log).matches("the leader with the lock").count();
        let before = cycles();
        eventually("Patroni leads", || Ok(cycles() > before + 1))
            .with_context(|| read_log(&self.log))
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        // These calls fail only if the process has already exited.
        _ = kill_process(Pid::from_child(&self.process.0), Signal::TERM);
        _ = self.process.0.wait();
    }
}

#[test]
#[ignore = "needs --long, Patroni and PostgreSQL"]
fn postgresql_stays_writable_during_migrations() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    // Restart etcd a few times to raise the Raft term, because Patroni remembers the highest term
    // that it has seen.
    (0..3).try_for_each(|_| cluster.migrate_to(ServerKind::Etcd))?;
    let patroni = Patroni::start(&cluster)?;
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        cluster.migrate_to(kind)?;
        for _ in 0..LEADER_KEY_TTL_SECS + 10 {
            patroni.sql("insert into t values (1)")?;
            std::thread::sleep(Duration::from_secs(1));
        }
        patroni.wait_until_leading()?;
        let log = read_log(&patroni.log);
        ensure!(!log.contains("demot"), "{kind:?}: {log}");
    }
    Ok(())
}

#[test]
#[ignore = "needs --long, Patroni and PostgreSQL"]
fn patroni_leads_and_watches_after_each_recovery() -> Result<()> {
    for recovery in Recovery::ALL {
        let mut cluster = recovery.start_cluster()?;
        let patroni = Patroni::start(&cluster)?;
        let endpoints = cluster.endpoints();
        let set_work_mem = |size: &str| -> Result<()> {
            let config = json!({ "postgresql": { "parameters": { "work_mem": size } } });
            let mut put = commands::coracle_ctl()?;
            put.args(["--endpoints", &endpoints, "put", "/service/example/config"]);
            run(put.arg(config.to_string()))?;
            eventually(size, || Ok(patroni.sql("show work_mem").is_ok_and(|it| it.contains(size))))
                .with_context(|| format!("{recovery:?}: {}", read_log(&patroni.log)))
        };
        recovery.lose(&mut cluster, || set_work_mem("11MB"))?;
        set_work_mem("12MB")?;
        patroni.wait_until_leading()?;
        patroni.sql("insert into t values (1)")?;
    }
    Ok(())
}
