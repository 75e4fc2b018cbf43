//! Runs the Kubernetes API server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::wait::eventually;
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

#[test]
#[ignore = "needs --long and Kubernetes' API server"]
fn migrations_keep_objects_and_watches() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 3, &[DEFAULT_ELECTION_TIMEOUT])?;
    let (server, events) = (ApiServer::start(&cluster)?, cluster.dir().join("events"));
    let version = resource_version(&server.get(MAPS)?)?;
    let mut watch = server.curl(&format!("{MAPS}?watch=1&resourceVersion={version}"));
    let _watch = spawn(&mut watch, &events)?;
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
