//! Runs PostgreSQL under Patroni.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::{self, run};
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
use coracle_tests::{programs, standby};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use serde_json::{Value, json};

use super::recoveries::Recovery;
use super::{applications_dir, read_log, spawn};

/// The TTL of Patroni's leader key, in seconds; the smallest value that Patroni allows.
const LEADER_KEY_TTL_SECS: u64 = 20;

/// A Patroni process, which gets SIGTERM on drop so that it stops PostgreSQL.
struct Patroni {
    process: ChildGuard,
    log: PathBuf,
    database_url: String,
    config: Value,
}

fn hosts(cluster: &Cluster) -> Value {
    (0..cluster.size()).map(|member| cluster.client_address(member)).collect()
}

/// Runs Patroni with `config`, which is saved next to `log`.
fn launch(config: &Value, log: &Path) -> Result<ChildGuard> {
    let file = log.with_extension("yaml");
    fs::write(&file, config.to_string())?;
    let mut command = Command::new("env");
    // PostgreSQL refuses to run as root.
    if geteuid().is_root() {
        command.args(["unshare", "--map-user=65534", "--map-group=65534"]);
    }
    command.arg(programs::from_environment("CORACLE_PYTHON", "a Python with Patroni")?);
    spawn(command.args(["-m", "patroni"]).arg(file), log)
}

impl Patroni {
    /// Returns once Patroni leads, and its database has the table `t`.
    fn start(cluster: &Cluster) -> Result<Patroni> {
        let (dir, bin) = (cluster.dir().to_owned(), applications_dir()?);
        let (port, api_port) = (free_port()?, free_port()?);
        let timeouts = json!({ "ttl": LEADER_KEY_TTL_SECS, "loop_wait": 1, "retry_timeout": 9 });
        let config = json!({
            "scope": "example",
            "name": "first",
            "restapi": { "listen": format!("127.0.0.1:{api_port}") },
            "etcd3": { "hosts": hosts(cluster) },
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
        let log = dir.join("patroni.log");
        let database_url = format!("postgresql://postgres@127.0.0.1:{port}/postgres");
        let patroni = Patroni { process: launch(&config, &log)?, log, database_url, config };
        patroni.wait_until_leading()?;
        patroni.sql("create table t (n int)")?;
        Ok(patroni)
    }

    /// Does what `patronictl pause` and `resume` do.
    fn set_paused(&self, pause: bool) -> Result<()> {
        let address = self.config["restapi"]["listen"].as_str().context("an address")?;
        let mut curl = Command::new("curl");
        curl.args(["-sSf", "--noproxy", "*", "-XPATCH", &format!("http://{address}/config")]);
        run(curl.arg("--json").arg(json!({ "pause": pause }).to_string()))?;
        self.wait_until_leading()
    }

    /// Restarts Patroni with the members of `cluster`. While paused, it leaves PostgreSQL running.
    fn move_to(&mut self, cluster: &Cluster) -> Result<()> {
        self.set_paused(true)?;
        self.stop();
        self.config["etcd3"]["hosts"] = hosts(cluster);
        self.process = launch(&self.config, &self.log)?;
        self.wait_until_leading()?;
        self.set_paused(false)
    }

    fn stop(&mut self) {
        // These calls fail only if the process has already exited.
        _ = kill_process(Pid::from_child(&self.process.0), Signal::TERM);
        _ = self.process.0.wait();
    }

    /// Writes for longer than the leader key lives.
    fn keep_writing(&self) -> Result<()> {
        for _ in 0..LEADER_KEY_TTL_SECS + 10 {
            self.sql("insert into t values (1)")?;
            std::thread::sleep(Duration::from_secs(1));
        }
        self.wait_until_leading()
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
        self.stop();
    }
}

#[test]
#[ignore = "needs --long, Patroni and PostgreSQL"]
fn postgresql_keeps_its_primary_during_a_switchover() -> Result<()> {
    let mut etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let standby = standby::start(&etcd.endpoints(), 3, &[])?;
    let mut patroni = Patroni::start(&etcd)?;
    let started = patroni.sql("select pg_postmaster_start_time()")?;
    let refusal = standby::ctl(&standby, "standby switchover").err().context("a refusal")?;
    ensure!(refusal.to_string().contains("/service/example/leader"), "{refusal}");
    patroni.move_to(&standby)?;
    std::thread::scope(|scope| {
        let writes = scope.spawn(|| patroni.keep_writing());
        standby::ctl(&standby, "standby switchover")?;
        etcd.kill(0)?;
        writes.join().expect("writing does not panic")
    })?;
    patroni.keep_writing()?;
    let log = read_log(&patroni.log);
    ensure!(!log.contains("demot") && !log.contains("ERROR"), "{log}");
    ensure!(patroni.sql("select pg_postmaster_start_time()")? == started);
    Ok(())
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
        patroni.keep_writing()?;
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
