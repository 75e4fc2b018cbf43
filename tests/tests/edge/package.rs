//! The npm package's client, in Node, workerd and Chromium, with each kind of store.
//!
//! The tests are in `tests/npm`; `run.mjs` lists the variables that they need.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::edge::EdgeStore;
use coracle_tests::extent;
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
        "the edge, the native member and etcd are {stores:?}\n{}\n{}\n{}\n{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
        edge.said(),
        native.log_tails(),
        etcd.log_tails()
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

/// Runs a script of `tests/npm/faults`, which starts its own stores.
fn faults(script: &str, words: &[&str]) -> Result<()> {
    let mut node = Command::new("node");
    node.env("CORACLE_SEED", extent::seed()?.to_string());
    let status = node.args(["npm/faults/run.mjs", script]).args(words).status()?;
    ensure!(status.success(), "{script} {words:?}: {status}");
    Ok(())
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn the_table_of_faults_holds_with_its_times_in_the_store_for_tests() -> Result<()> {
    faults("table.js", &["test-store", "test-store-1"])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn the_table_of_faults_holds_with_native_members() -> Result<()> {
    faults("table.js", &["coracle"])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn stores_at_the_edge_are_reset_restored_and_deleted() -> Result<()> {
    faults("objects.js", &[])
}

#[test]
#[ignore = "needs the package, etcd and openssl: cargo xtask test edge"]
fn the_client_uses_tls_and_explains_refused_certificates() -> Result<()> {
    faults("tls.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_counter_under_a_lock_survives_a_few_faults() -> Result<()> {
    faults("counter.js", &["coracle", "10"])
}

#[test]
#[ignore = "needs the package and openssl: cargo xtask test edge"]
fn the_examples_of_the_manual_run() -> Result<()> {
    faults("manual.js", &[])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn the_solutions_of_the_exercises_work_with_etcd() -> Result<()> {
    faults("solutions.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn wrong_arguments_never_widen_a_call() -> Result<()> {
    faults("arguments.js", &[])
}

#[test]
#[ignore = "needs the package and tsc: cargo xtask test edge"]
fn the_types_refuse_wrong_arguments() -> Result<()> {
    faults("types.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn handlers_competing_transactions_and_mirrors_work() -> Result<()> {
    faults("calls.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_mirror_equals_the_store_after_a_few_faults() -> Result<()> {
    faults("mirror.js", &["coracle", "8"])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn a_mirror_equals_etcd_after_a_few_faults() -> Result<()> {
    faults("mirror.js", &["etcd", "8"])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn a_mirror_equals_the_edge_after_a_few_faults() -> Result<()> {
    faults("mirror.js", &["edge-3", "8"])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn a_rate_limit_is_outlasted_and_a_full_quota_is_not() -> Result<()> {
    faults("proxy.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn foreign_answers_are_no_success_and_passing_ones_end_nothing() -> Result<()> {
    faults("foreign.js", &[])?;
    faults("places.js", &[])
}

#[test]
#[ignore = "needs the package, etcd and openssl: cargo xtask test edge"]
fn real_answers_are_accepted_and_real_sockets_return_after_a_proxys_fault() -> Result<()> {
    faults("front.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn a_stopped_mirror_throws_and_the_manuals_flags_work_in_a_worker() -> Result<()> {
    faults("flags.js", &[])
}

#[test]
#[ignore = "needs Chromium and etcd: cargo xtask test edge"]
fn streamed_watches_leave_a_page_its_connections() -> Result<()> {
    faults("page.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_closed_client_lets_node_end_and_happy_dom_runs_the_store() -> Result<()> {
    faults("runtimes.js", &["node", "happy-dom"])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn stores_at_the_edge_are_separate() -> Result<()> {
    faults("separate.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn a_store_keeps_its_identity_however_it_is_addressed() -> Result<()> {
    faults("addresses.js", &[])
}

#[test]
#[ignore = "needs workerd and etcd: cargo xtask test edge"]
fn the_client_accepts_each_kind_of_binding() -> Result<()> {
    faults("bindings.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn the_manuals_user_for_browsers_can_only_read_its_prefix() -> Result<()> {
    faults("read-only.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn an_idle_watcher_of_three_members_sends_nothing() -> Result<()> {
    faults("idle.js", &[])
}

#[test]
#[ignore = "needs the package and the history: cargo xtask test upgrade"]
fn released_tests_and_examples_pass() -> Result<()> {
    let repository = std::fs::canonicalize("..")?;
    let commit = std::env::var("CORACLE_RELEASED_COMMIT").context("CORACLE_RELEASED_COMMIT")?;
    faults("released.js", &[&repository.to_string_lossy(), &commit])
}

mod long {
    use super::{Result, faults};

    #[test]
    #[ignore = "needs wrangler and Vitest: cargo xtask test edge --long"]
    fn the_package_works_under_wrangler_dev_and_vitest() -> Result<()> {
        faults("wrangler.js", &[])
    }

    #[test]
    #[ignore = "needs workerd: cargo xtask test edge --long"]
    fn no_ending_of_a_call_leaves_an_unhandled_rejection() -> Result<()> {
        faults("rejections.js", &[])
    }

    #[test]
    #[ignore = "needs workerd and two minutes: cargo xtask test edge --long"]
    fn operations_write_the_rows_that_the_manual_states() -> Result<()> {
        faults("costs.js", &[])
    }

    #[test]
    #[ignore = "needs workerd: cargo xtask test edge --long"]
    fn stores_that_are_woken_together_take_turns() -> Result<()> {
        faults("crowd.js", &[])
    }

    #[test]
    #[ignore = "needs Bun and Deno: cargo xtask test edge --long"]
    fn the_client_and_the_store_for_tests_run_in_bun_and_deno() -> Result<()> {
        faults("runtimes.js", &["bun", "deno"])
    }

    #[test]
    #[ignore = "needs Node 20: cargo xtask test edge --long"]
    fn the_client_and_the_store_for_tests_run_in_node_20() -> Result<()> {
        faults("runtimes.js", &["node-20"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_equals_the_store_after_ten_minutes_of_faults() -> Result<()> {
        faults("mirror.js", &["coracle", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_equals_etcd_after_ten_minutes_of_faults() -> Result<()> {
        faults("mirror.js", &["etcd", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_equals_one_object_after_ten_minutes_of_faults() -> Result<()> {
        faults("mirror.js", &["edge-1", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_equals_three_objects_after_ten_minutes_of_faults() -> Result<()> {
        faults("mirror.js", &["edge-3", "600"])
    }

    #[test]
    #[ignore = "needs etcd and workerd: cargo xtask test edge --long"]
    fn the_table_of_faults_holds_with_etcd_and_at_the_edge() -> Result<()> {
        faults("table.js", &["etcd", "edge-1", "edge-3", "edge-3-one-url"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_counter_under_a_lock_survives_ten_minutes_of_faults() -> Result<()> {
        faults("counter.js", &["coracle", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_counter_under_a_lock_survives_ten_minutes_of_faults_in_etcd() -> Result<()> {
        faults("counter.js", &["etcd", "600"])
    }
}
