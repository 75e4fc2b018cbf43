//! Tests clients that share leases and locks across both clusters.

use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Stdio};

use coracle_tests::subprocess::ChildGuard;

use super::*;

/// A command that runs until it is dropped.
pub(super) struct Running {
    pub process: ChildGuard,
    output: BufReader<ChildStdout>,
}

impl Running {
    pub(super) fn start(endpoint: &str, line: &str) -> Result<Running> {
        let mut child = standby::command(endpoint, line)?.stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("the output")?);
        Ok(Running { process: ChildGuard(child), output })
    }

    pub(super) fn next_line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.output.read_line(&mut line)? > 0, "the command has ended");
        Ok(line.trim_end().to_owned())
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_lock_passes_between_the_clients_of_both_clusters() -> Result<()> {
    let [primary, standby] = start_pair(ServerKind::Etcd)?;
    let keys =
        || anyhow::Ok(ctl(&standby, "get lock/ --prefix --keys-only")?.matches("lock/").count());
    let lock = |cluster: &Cluster| Running::start(&cluster.endpoint(0), "lock lock --ttl=2");
    let mut holder = lock(&primary)?;
    let mut held = holder.next_line()?;
    for cluster in [&standby, &primary] {
        let mut waiter = lock(cluster)?;
        eventually("a waiter", || Ok(keys()? == 2))?;
        // The lease of the killed holder expires at the primary.
        drop(holder);
        let acquired = waiter.next_line()?;
        ensure!(ctl(&standby, &format!("get {held}"))?.is_empty(), "two clients hold the lock");
        (holder, held) = (waiter, acquired);
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_write_that_the_standby_has_acknowledged_is_at_both_sites() -> Result<()> {
    let mut primary = Cluster::start(ServerKind::Etcd, 1)?;
    let link = Link::new(&primary, Duration::from_millis(50))?;
    let mut standby = standby::start(&link.endpoints, 1, &[])?;
    let (with_key, without_keys) = (grant(&standby, 700)?, grant(&standby, 800)?);
    ctl(&standby, &format!("put b 1 --lease={without_keys}; put a 1 --lease={with_key}; del b"))?;
    standby.kill(0)?;
    ensure!(value(&primary, "a")? == "1");
    primary.kill(0)?;
    standby.restart(0)?;
    eventually("a failover", || Ok(ctl(&standby, "standby failover")))?;
    ensure!(value(&standby, "a")? == "1");
    for (lease, ttl) in [(with_key, "TTL(700s)"), (without_keys, "TTL(800s)")] {
        let found = ctl(&standby, &format!("lease timetolive {lease}"))?;
        ensure!(found.contains(ttl), "{found}");
    }
    Ok(())
}

#[test]
fn a_failover_does_not_revive_a_lease_whose_keys_are_gone() -> Result<()> {
    let primary = Cluster::start(ServerKind::Coracle, 1)?;
    let link = Link::new(&primary, Duration::from_millis(200))?;
    let standby = standby::start(&link.endpoints, 1, &[])?;
    let lease = grant(&standby, 600)?;
    ctl(&standby, &format!("put a 1 --lease={lease}"))?;
    ctl(&primary, &format!("lease revoke {lease}"))?;
    eventually("the delete", || Ok(value(&standby, "a")?.is_empty()))?;
    link.set_cut(true);
    ctl(&standby, "standby failover")?;
    expect_error(ctl(&standby, &format!("put a 2 --lease={lease}")), "lease not found").map(drop)
}
