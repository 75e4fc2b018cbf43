//! Tests the npm package's client in Node, workerd and Chromium, against each kind of store.
//!
//! The tests are in `tests/npm`; `run.mjs` lists the variables that they need.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::edge::EdgeStore;
use coracle_tests::scale;
use futures_util::future::try_join_all;
use tempfile::TempDir;

/// A WebSocket subprotocol name cannot contain `/` or `=`, so the client must encode them.
const SECRET: &str = "open/sesame==";

#[tokio::test]
#[ignore = "needs workerd, Chromium and etcd: cargo xtask test edge"]
async fn npm_client_tests_pass_in_every_runtime_against_every_store() -> Result<()> {
    let edge = EdgeStore::start_in_real_time(1, SECRET).await?;
    // The page of the run in Chromium gets its port later.
    let native = Cluster::start_with(ServerKind::Coracle, 1, &["--cors=*"])?;
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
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
        edge.log_text(),
        native.log_tails(),
        etcd.log_tails()
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_documented_worker_and_the_test_store_run_from_the_package() -> Result<()> {
    let app = TempDir::new()?;
    super::run(Command::new("node").arg("npm/examples.mjs").arg(app.path()))?;
    for members in [1, 3] {
        let mut store = EdgeStore::with_app(app.path(), members, SECRET)?;
        store.launch()?;
        let get_invoice = async || anyhow::Ok(store.client().get("/").await?.text());
        assert_eq!(get_invoice().await?, "invoice 1\n", "{}", store.log_text());
        // Concurrent requests get distinct numbers, which shows that the lock provides mutual
        // exclusion.
        let responses = BTreeSet::from_iter(try_join_all((0..20).map(|_| get_invoice())).await?);
        assert_eq!(responses, (2..22).map(|number| format!("invoice {number}\n")).collect());
    }
    Ok(())
}

/// Runs a script of `tests/npm/faults`, which starts its own stores.
fn run_script(script: &str, args: &[&str]) -> Result<()> {
    let mut node = Command::new("node");
    node.env("CORACLE_SEED", scale::seed()?.to_string());
    let status = node.args(["npm/faults/run.mjs", script]).args(args).status()?;
    ensure!(status.success(), "{script} {args:?}: {status}");
    Ok(())
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn the_test_store_matches_the_documented_fault_behaviour() -> Result<()> {
    run_script("table.js", &["test-store", "test-store-1"])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn native_members_match_the_documented_fault_behaviour() -> Result<()> {
    run_script("table.js", &["coracle"])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn stores_at_the_edge_are_reset_restored_and_deleted() -> Result<()> {
    run_script("objects.js", &[])
}

#[test]
#[ignore = "needs the package, etcd and openssl: cargo xtask test edge"]
fn the_client_uses_tls_and_explains_rejected_certificates() -> Result<()> {
    run_script("tls.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_lock_protected_counter_stays_correct_under_faults() -> Result<()> {
    run_script("counter.js", &["coracle", "10"])
}

#[test]
#[ignore = "needs the package and openssl: cargo xtask test edge"]
fn the_examples_of_the_manual_run() -> Result<()> {
    run_script("manual.js", &[])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn exercise_solutions_work_against_etcd() -> Result<()> {
    run_script("solutions.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn invalid_arguments_never_affect_more_keys_than_intended() -> Result<()> {
    run_script("arguments.js", &[])
}

#[test]
#[ignore = "needs the package and tsc: cargo xtask test edge"]
fn typescript_types_reject_invalid_arguments() -> Result<()> {
    run_script("types.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn client_handlers_conflicting_txns_and_mirrors_work() -> Result<()> {
    run_script("calls.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_client_mirror_converges_with_coracle_after_faults() -> Result<()> {
    run_script("mirror.js", &["coracle", "8"])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn a_client_mirror_converges_with_etcd_after_faults() -> Result<()> {
    run_script("mirror.js", &["etcd", "8"])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn a_client_mirror_converges_with_an_edge_store_after_faults() -> Result<()> {
    run_script("mirror.js", &["edge-3", "8"])
}

#[test]
#[ignore = "needs the package and etcd: cargo xtask test edge"]
fn the_client_retries_on_a_rate_limit_but_not_on_a_full_quota() -> Result<()> {
    run_script("proxy.js", &[])
}

#[test]
#[ignore = "needs the package, etcd and openssl: cargo xtask test edge"]
fn the_client_cancels_no_read_only_txn_and_etcd_survives() -> Result<()> {
    run_script("cancellations.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn an_expired_lock_never_looks_held_and_guards_its_writes() -> Result<()> {
    run_script("locks.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn the_client_rejects_non_store_responses_and_survives_proxy_errors() -> Result<()> {
    run_script("foreign.js", &[])?;
    run_script("places.js", &[])
}

#[test]
#[ignore = "needs the package, etcd and openssl: cargo xtask test edge"]
fn the_client_accepts_all_routes_and_reconnects_after_a_proxy_fault() -> Result<()> {
    run_script("front.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn the_feature_flag_example_works_and_a_stopped_mirror_throws() -> Result<()> {
    run_script("flags.js", &[])
}

#[test]
#[ignore = "needs Chromium and etcd: cargo xtask test edge"]
fn streamed_watches_do_not_exhaust_the_browsers_connections() -> Result<()> {
    run_script("page.js", &[])
}

#[test]
#[ignore = "needs the package: cargo xtask test edge"]
fn a_closed_client_lets_node_exit_and_happy_dom_runs_the_store() -> Result<()> {
    run_script("runtimes.js", &["node", "happy-dom"])
}

#[test]
#[ignore = "needs workerd and Chromium: cargo xtask test edge"]
fn a_missing_invalid_or_former_secret_admits_nobody() -> Result<()> {
    run_script("access.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn edge_stores_are_isolated_from_each_other() -> Result<()> {
    run_script("separate.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn a_request_reaches_the_addressed_store_or_is_rejected() -> Result<()> {
    run_script("addresses.js", &[])
}

#[test]
#[ignore = "needs workerd and etcd: cargo xtask test edge"]
fn the_client_accepts_each_kind_of_binding() -> Result<()> {
    run_script("bindings.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn the_documented_browser_user_can_only_read_its_prefix() -> Result<()> {
    run_script("read-only.js", &[])
}

#[test]
#[ignore = "needs workerd: cargo xtask test edge"]
fn an_idle_watcher_sends_no_requests_to_a_healthy_cluster() -> Result<()> {
    run_script("idle.js", &[])
}

mod long {
    use super::{Result, run_script};

    #[test]
    #[ignore = "needs wrangler and Vitest: cargo xtask test edge --long"]
    fn the_package_works_under_wrangler_dev_and_vitest() -> Result<()> {
        run_script("wrangler.js", &[])
    }

    #[test]
    #[ignore = "needs workerd: cargo xtask test edge --long"]
    fn closing_or_aborting_leaves_no_unhandled_rejection() -> Result<()> {
        run_script("rejections.js", &[])
    }

    #[test]
    #[ignore = "needs workerd and two minutes: cargo xtask test edge --long"]
    fn operations_write_the_documented_number_of_rows() -> Result<()> {
        run_script("costs.js", &[])
    }

    #[test]
    #[ignore = "needs workerd: cargo xtask test edge --long"]
    fn stores_that_wake_concurrently_reject_no_request() -> Result<()> {
        run_script("crowd.js", &[])
    }

    #[test]
    #[ignore = "needs workerd: cargo xtask test edge --long"]
    fn a_full_store_can_be_restored_and_a_larger_one_stays_writable() -> Result<()> {
        run_script("quota.js", &[])
    }

    #[test]
    #[ignore = "needs Bun and Deno: cargo xtask test edge --long"]
    fn the_client_and_the_test_store_run_in_bun_and_deno() -> Result<()> {
        run_script("runtimes.js", &["bun", "deno"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_converges_with_coracle_after_ten_minutes_of_faults() -> Result<()> {
        run_script("mirror.js", &["coracle", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_converges_with_etcd_after_ten_minutes_of_faults() -> Result<()> {
        run_script("mirror.js", &["etcd", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_converges_with_one_edge_member_after_prolonged_faults() -> Result<()> {
        run_script("mirror.js", &["edge-1", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_mirror_converges_with_three_edge_members_after_prolonged_faults() -> Result<()> {
        run_script("mirror.js", &["edge-3", "600"])
    }

    #[test]
    #[ignore = "needs etcd and workerd: cargo xtask test edge --long"]
    fn etcd_and_edge_stores_match_the_documented_fault_behaviour() -> Result<()> {
        run_script("table.js", &["etcd", "edge-1", "edge-3", "edge-3-one-url"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_lock_protected_counter_survives_ten_minutes_of_faults() -> Result<()> {
        run_script("counter.js", &["coracle", "600"])
    }

    #[test]
    #[ignore = "needs the package and ten minutes: cargo xtask test edge --long"]
    fn a_lock_protected_counter_survives_ten_minutes_of_faults_in_etcd() -> Result<()> {
        run_script("counter.js", &["etcd", "600"])
    }
}
