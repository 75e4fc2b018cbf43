//! Runs the Kubernetes API server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
use coracle_tests::{programs, standby};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::recoveries::Recovery;
use super::{applications_dir, read_log, spawn};

const MAPS: &str = "api/v1/namespaces/default/configmaps";

struct ApiServer {
    _process: ChildGuard,
    port: u16,
    log: PathBuf,
}

/// Writes the server's credentials to `dir`, and returns its flags for that working directory.
fn prepare_flags(dir: &Path, endpoints: &str, port: u16) -> Result<Vec<String>> {
    run(Command::new("openssl").args(["genrsa", "-out", "key"]).current_dir(dir))?;
    fs::write(dir.join("tokens"), "example,admin,1,system:masters\n")?;
    let flags = [
        &format!("--etcd-servers={endpoints}"),
        &format!("--secure-port={port}"),
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--cert-dir=certificates",
        "--token-auth-file=tokens",
        "--service-account-issuer=example",
        "--service-account-key-file=key",
        "--service-account-signing-key-file=key",
    ];
    Ok(flags.map(str::to_owned).into())
}

impl ApiServer {
    fn start(cluster: &Cluster) -> Result<ApiServer> {
        let (dir, port) = (cluster.dir().to_owned(), free_port()?);
        let mut command = Command::new(applications_dir()?.join("kube-apiserver"));
        command.current_dir(&dir).args(prepare_flags(&dir, &cluster.endpoints(), port)?);
        let log = dir.join("apiserver.log");
        let server = ApiServer { _process: spawn(&mut command, &log)?, port, log };
        server.wait_for("api/v1/namespaces/default")?;
        server.wait_for("readyz")?;
        Ok(server)
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sSfkN", "--noproxy", "*", "-H", "Authorization: Bearer example"]);
        curl.arg(format!("https://127.0.0.1:{}/{path}", self.port));
        curl
    }

    fn wait_for(&self, path: &str) -> Result<()> {
        eventually(path, || Ok(run(&mut self.curl(path)).is_ok()))
            .with_context(|| read_log(&self.log))
    }

    fn get(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&run(&mut self.curl(path))?)?)
    }

    fn create_map(&self, name: &str) -> Result<Value> {
        let map = json!({ "metadata": { "name": name }, "data": { "own": name } });
        Ok(serde_json::from_str(&run(self.curl(MAPS).arg("--json").arg(map.to_string()))?)?)
    }

    /// Writes the events after `version` to `file`, until the result is dropped.
    fn watch_maps(&self, version: u64, file: &Path) -> Result<ChildGuard> {
        spawn(&mut self.curl(&format!("{MAPS}?watch=1&resourceVersion={version}")), file)
    }

    /// The sum of all series of a metric.
    fn metric(&self, name: &str) -> Result<f64> {
        let page = run(&mut self.curl("metrics"))?;
        let series = page.lines().filter(|line| line.starts_with(&format!("{name}{{")));
        series.map(|line| Ok(line.rsplit(' ').next().context("a value")?.parse::<f64>()?)).sum()
    }

    /// Waits until the watch cache, from which controllers read, has exactly these maps.
    fn wait_for_cached_maps(&self, names: &[&str]) -> Result<()> {
        eventually(&format!("the cache has {names:?}"), || {
            let list = self.get(&format!("{MAPS}?resourceVersion=0")).unwrap_or_default();
            let items = list["items"].as_array().into_iter().flatten();
            Ok(items.map(|map| &map["metadata"]["name"]).eq(names))
        })
        .with_context(|| read_log(&self.log))
    }
}

fn resource_version(object: &Value) -> Result<u64> {
    Ok(object["metadata"]["resourceVersion"].as_str().context("a version")?.parse()?)
}

/// Waits until the watch that writes `file` has received each of the objects once.
fn wait_for_events(file: &Path, objects: &[Value]) -> Result<()> {
    eventually("an event for each object", || {
        let text = read_log(file);
        let seen = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        let seen = seen.map_while(Result::ok).map(|event| event["object"].clone());
        Ok(seen.eq(objects.iter().cloned()))
    })
    .with_context(|| read_log(file))
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn a_switchover_fails_no_request_and_repeats_no_list() -> Result<()> {
    const RELISTS: &str = "apiserver_watch_cache_initializations_total";
    let mut etcd = Cluster::start(ServerKind::Etcd, 3)?;
    let old = ApiServer::start(&etcd)?;
    let standby = standby::start(&etcd.endpoints(), 3, &[])?;
    let (server, events) = (ApiServer::start(&standby)?, standby.dir().join("events"));
    let _watch = server.watch_maps(resource_version(&server.get(MAPS)?)?, &events)?;
    let mut created = vec![old.create_map("direct")?, server.create_map("moved")?];
    ensure!(server.get(&format!("{MAPS}/direct"))? == created[0]);
    drop(old);

    let (relists, is_done) = (server.metric(RELISTS)?, AtomicBool::new(false));
    ensure!(relists > 0.0, "the metric has another name");
    let mut create_maps = || {
        while !is_done.load(Ordering::SeqCst) {
            created.push(server.create_map(&format!("m{}", created.len()))?);
            server.get(&format!("{MAPS}?limit=5"))?;
        }
        anyhow::Ok(())
    };
    let mut switch_over = || {
        standby::ctl(&standby, "standby switchover")?;
        (0..etcd.size()).try_for_each(|member| etcd.kill(member))?;
        standby::ctl(&standby, "standby stop-fencing")?;
        thread::sleep(Duration::from_secs(5));
        anyhow::Ok(())
    };
    thread::scope(|scope| {
        let load = scope.spawn(&mut create_maps);
        let switched = switch_over();
        is_done.store(true, Ordering::SeqCst);
        switched.and(load.join().expect("the load does not panic"))
    })?;
    wait_for_events(&events, &created)?;
    ensure!(server.metric(RELISTS)? == relists, "{}", read_log(&server.log));
    ensure!(server.metric("etcd_request_errors_total")? == 0.0, "{}", read_log(&server.log));
    Ok(())
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn a_failover_and_new_endpoints_bring_the_api_server_back() -> Result<()> {
    let mut etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let link = standby::Link::new(&etcd, Duration::ZERO)?;
    let standby = standby::start(&link.endpoints, 3, &[])?;
    let old = ApiServer::start(&etcd)?;
    old.create_map("kept")?;
    standby::ctl(&standby, "get any")?;
    link.set_cut(true);
    let lost = resource_version(&old.create_map("lost")?)?;
    etcd.kill(0)?;
    drop(old);

    standby::ctl(&standby, "standby failover")?;
    let (server, events) = (ApiServer::start(&standby)?, standby.dir().join("events"));
    // A watcher that has seen the lost object is told to list again.
    let _resumed = server.watch_maps(lost, &events)?;
    eventually("an expired watch", || Ok(read_log(&events).contains(r#""code":410"#)))?;
    server.wait_for_cached_maps(&["kept"])?;
    let _relisted = server.watch_maps(resource_version(&server.get(MAPS)?)?, &events)?;
    wait_for_events(&events, &[server.create_map("new")?])
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn migrations_keep_objects_and_watches() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let (server, events) = (ApiServer::start(&cluster)?, cluster.dir().join("events"));
    let _watch = server.watch_maps(resource_version(&server.get(MAPS)?)?, &events)?;
    let mut created: Vec<Value> = Vec::new();
    for kind in [None, Some(ServerKind::Coracle), Some(ServerKind::Etcd)] {
        kind.map_or(Ok(()), |kind| cluster.migrate_to(kind))?;
        server.wait_for("readyz")?;
        for _ in 0..20 {
            created.push(server.create_map(&format!("m{}", created.len()))?);
        }
        for (number, map) in created.iter().enumerate() {
            let found = server.get(&format!("{MAPS}/m{number}"))?;
            ensure!(found == *map, "{kind:?}: {found}");
        }
        wait_for_events(&events, &created).with_context(|| format!("{kind:?}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn the_watch_cache_reloads_after_each_recovery() -> Result<()> {
    for recovery in Recovery::ALL {
        let mut cluster = recovery.start_cluster()?;
        let server = ApiServer::start(&cluster)?;
        server.create_map("kept")?;
        let mut lost = Value::Null;
        recovery.lose(&mut cluster, || {
            server.wait_for("readyz")?;
            lost = server.create_map("lost")?;
            server.wait_for_cached_maps(&["kept", "lost"])
        })?;
        server.wait_for_cached_maps(&["kept"]).with_context(|| format!("{recovery:?}"))?;
        let new = server.create_map("new")?;
        ensure!(resource_version(&new)? > resource_version(&lost)?, "{recovery:?}: {new}");
        server.wait_for_cached_maps(&["kept", "new"]).with_context(|| format!("{recovery:?}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn the_api_server_passes_every_fault() -> Result<()> {
    let (dir, port) = (TempDir::new()?, free_port()?);
    let ready = format!(
        "--ready=curl -sfk --noproxy '*' -H 'Authorization: Bearer example' \
         https://127.0.0.1:{port}/readyz"
    );
    let mut command = Command::new(fs::canonicalize(programs::coracle()?)?);
    command.current_dir(&dir).args(["test", "--faults", &ready, "--"]);
    command.arg(applications_dir()?.join("kube-apiserver"));
    let output = command.args(prepare_flags(dir.path(), "{endpoints}", port)?).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}
