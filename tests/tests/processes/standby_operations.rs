//! What operators see of a standby: its metrics, probes, findings and console.

use anyhow::{Result, anyhow};
use coracle_api::console::{Edit, EditResult, ListLeases, ListLocks, PlanUndo, Undo};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::commands::{isolated, run};
use coracle_tests::console::{Console, data};
use coracle_tests::programs;
use coracle_tests::standby::{self, ctl};
use coracle_tests::subprocess::free_port;
use coracle_tests::wait::eventually;

use crate::findings::wait_for_diagnosis;

const FAST: &str = "--unsafe-no-fsync";

/// Waits until a line of the first member's response to `path` starts with `wanted`.
fn wait_for_page(cluster: &Cluster, path: &str, wanted: &str) -> Result<String> {
    eventually(wanted, || {
        Ok(http_get(&cluster.client_address(0), path).and_then(|page| {
            let has_line = page.lines().any(|line| line.starts_with(wanted));
            if has_line { Ok(page) } else { Err(anyhow!(page)) }
        }))
    })
}

pub(crate) fn wait_for_metric(cluster: &Cluster, wanted: &str) -> Result<String> {
    wait_for_page(cluster, "/metrics", wanted)
}

#[test]
fn a_standby_without_its_primary_stays_alive_ready_and_able_to_fail_over() -> Result<()> {
    let mut primary = Cluster::start_with(ServerKind::Coracle, 1, &[FAST])?;
    ctl(&primary, "put a 1")?;
    assert!(!wait_for_metric(&primary, "etcd_server_has_leader 1")?.contains("coracle_standby"));
    primary.kill(0)?;
    let standby = standby::spawn(&primary.endpoints(), 1, &[FAST])?;
    let passes_probes = || {
        wait_for_page(&standby, "/livez", "ok")?;
        wait_for_page(&standby, "/readyz?exclude=primary", "ok")
    };
    passes_probes()?;
    wait_for_page(&standby, "/readyz", "[-]data_corruption")?;
    wait_for_diagnosis(&standby.endpoint(0), "CRITICAL: The standby has no copy of its primary")?;

    primary.restart(0)?;
    wait_for_metric(&standby, "coracle_standby_verified_revision 2")?;
    primary.kill(0)?;
    wait_for_metric(&standby, "coracle_standby_connected 0")?;
    passes_probes()?;

    ctl(&standby, "standby failover --force")?;
    let text = wait_for_diagnosis(&standby.endpoint(0), "The former primary is not fenced")?;
    assert!(text.contains("at the former primary after revision 2 are missing"), "{text}");
    primary.restart(0)?;
    wait_for_metric(&standby, r#"coracle_standby_fencing{state="fenced"} 1"#)?;
    let text = wait_for_diagnosis(&primary.endpoint(0), "A standby has fenced this cluster")?;
    assert!(!text.contains("diverged") && !text.contains("CORRUPT"), "{text}");
    Ok(())
}

#[test]
fn a_cluster_with_its_own_data_is_not_ready_as_a_standby() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &[FAST])?;
    ctl(&cluster, "put a 1")?;
    cluster.stop(0)?;
    cluster.add_flags(&[&format!("--standby-of=http://127.0.0.1:{}", free_port()?)]);
    cluster.restart(0)?;
    wait_for_page(&cluster, "/readyz?exclude=primary", "[-]data_corruption").map(drop)
}

#[test]
fn a_root_password_without_authentication_at_the_primary_is_reported() -> Result<()> {
    let primary = Cluster::start_with(ServerKind::Coracle, 1, &[FAST])?;
    let file = primary.dir().join("password");
    std::fs::write(&file, "a long enough secret")?;
    let flag = format!("--root-password-file={}", file.display());
    let standby = standby::start(&primary.endpoints(), 1, &[FAST, &flag])?;
    wait_for_diagnosis(&standby.endpoint(0), "Authentication is disabled despite")?;
    assert_eq!(ctl(&primary, "user list")?, "");
    Ok(())
}

#[test]
fn check_settings_reads_the_files_for_the_primary() -> Result<()> {
    let flags = ["--standby-of=https://127.0.0.1:7", "--standby-trusted-ca-file=missing.pem"];
    let mut command = isolated(programs::coracle()?);
    let error = run(command.arg("check-settings").args(flags)).unwrap_err().to_string();
    assert!(error.contains("cannot use --standby-of"), "{error}");
    Ok(())
}

#[tokio::test]
async fn the_console_of_a_standby_shows_leases_and_locks_and_forwards_writes() -> Result<()> {
    let primary = Cluster::start_with(ServerKind::Coracle, 1, &[FAST])?;
    let granted = ctl(&primary, "lease grant 600")?;
    let lease = granted.split(' ').nth(1).unwrap_or_default();
    let key = format!("job/{}", lease.trim_start_matches('0'));
    ctl(&primary, &format!("put {key} x --lease={lease}"))?;
    ctl(&primary, &format!("put shop/cart full --lease={lease}"))?;
    let address = format!("127.0.0.1:{}", free_port()?);
    let listen = format!("--listen-console-urls=http://{address}");
    let _standby = standby::start(&primary.endpoints(), 1, &[FAST, &listen, "--console-write"])?;
    let console = Console::new(&address);

    let leases = console.call(&ListLeases { after: None }).await?.leases;
    assert!(matches!(&leases[..], [it] if it.granted_ttl == 600 && it.ttl > 0), "{leases:?}");
    assert_eq!(console.call(&ListLocks::default()).await?.locks[0].name, data("job"));

    let delete = Edit { key: data("shop/cart"), value: None, mod_revision: 3, lease: 0 };
    assert_eq!(console.call(&delete).await?, EditResult::Done { revision: 4 });
    let plan = PlanUndo { prefix: data("shop/"), revision: 3, ..PlanUndo::default() };
    let steps = console.call(&plan).await?.steps;
    let keys = steps.into_iter().map(|step| (step.key, step.seen)).collect();
    assert_eq!(console.call(&Undo { revision: 3, keys }).await?, []);
    assert_eq!(ctl(&primary, "get shop/cart --print-value-only")?, "full\n");
    Ok(())
}
