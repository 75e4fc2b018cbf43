//! The npm package's client, in Node, workerd and Chromium, with each kind of store.
//!
//! The tests are in `tests/npm`; `run.mjs` lists the variables that they need.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::edge::EdgeStore;
use futures_util::future::try_join_all;
use tempfile::TempDir;

/// A WebSocket's protocol cannot contain `/` or `=`, so the client must encode them.
const SECRET: &str = "open/sesame==";

#[tokio::test]
#[ignore = "needs workerd, Chromium and etcd: cargo xtask test edge"]
async fn the_packed_client_passes_its_tests_in_each_runtime_with_each_store() -> Result<()> {
    let edge = EdgeStore::start_in_real_time(1, SECRET).await?;
    let native = Cluster::start(Kind::Coracle, 1)?;
    let etcd = Cluster::start(Kind::Etcd, 1)?;
    let stores = [
        format!("http://{},{SECRET}", edge.address()),
        format!("http://{}", native.client_address(0)),
        format!("http://{}", etcd.client_address(0)),
    ];
    let mut node = Command::new("node");
    let output = node.arg("npm/run.mjs").args(&stores).output().context("cannot start node")?;
    ensure!(
        output.status.success(),
        "the edge, the native member and etcd are {stores:?}\n{}\n{}\n{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
        edge.said(),
        native.log_tails()
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_documented_worker_and_the_store_for_tests_run_from_the_package() -> Result<()> {
    let app = TempDir::new()?;
    super::run(Command::new("node").arg("npm/examples.mjs").arg(app.path()))?;
    for members in [1, 3] {
        let mut store = EdgeStore::of_app(app.path(), members, SECRET)?;
        store.launch()?;
        let ask = async || anyhow::Ok(store.client().get("/").await?.text());
        assert_eq!(ask().await?, "invoice 1\n", "{}", store.said());
        // Requests that arrive together get different numbers, so the lock excludes them.
        let answers = BTreeSet::from_iter(try_join_all((0..20).map(|_| ask())).await?);
        assert_eq!(answers, (2..22).map(|number| format!("invoice {number}\n")).collect());
    }
    Ok(())
}
