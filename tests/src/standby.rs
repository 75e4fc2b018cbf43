//! Starts standby clusters, reads their status, and compares them with their primaries.

use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, ServerKind};
use crate::commands;
use crate::relay::{Delivery, Direction, LinkPolicy, Relay};
use crate::subprocess::free_address;
use crate::wait::eventually;

/// The password of the user `root`, wherever a test has one.
pub const ROOT_PASSWORD: &str = "secret";

/// Starts a standby of the cluster at `endpoints`, without waiting for it.
pub fn spawn(endpoints: &str, size: usize, flags: &[&str]) -> Result<Cluster> {
    let mut standby = Cluster::new(ServerKind::Coracle, size, "http", flags)?;
    standby.add_flags(&[&format!("--standby-of={endpoints}")]);
    standby.spawn_members()
}

/// Starts a standby, and waits until its hash has been found to be the primary's.
pub fn start(endpoints: &str, size: usize, flags: &[&str]) -> Result<Cluster> {
    let mut standby = spawn(endpoints, size, flags)?;
    standby.wait_healthy()?;
    wait_for(&standby, "the first verification", |it| !it["verified"].is_null())?;
    Ok(standby)
}

fn running(cluster: &Cluster) -> impl Iterator<Item = usize> {
    (0..cluster.size()).filter(|index| cluster.process_id(*index).is_some())
}

/// `coracle ctl` for `endpoint`. It logs in as root, unless `line` names another user.
pub fn command(endpoint: &str, line: &str) -> Result<Command> {
    let mut command = commands::coracle_ctl()?;
    command.arg(format!("--endpoints={endpoint}"));
    if !line.contains("--user=") {
        command.arg(format!("--user=root:{ROOT_PASSWORD}"));
    }
    command.args(line.split_whitespace());
    Ok(command)
}

/// Runs the `;`-separated `ctl` commands in `lines`, and returns their output.
pub fn ctl_at(endpoint: &str, lines: &str) -> Result<String> {
    lines.split(';').map(|line| commands::run(&mut command(endpoint, line)?)).collect()
}

/// [`ctl_at`] for the first running member of `cluster`.
pub fn ctl(cluster: &Cluster, lines: &str) -> Result<String> {
    ctl_at(&cluster.endpoint(running(cluster).next().context("no member runs")?), lines)
}

fn json_at(endpoint: &str, line: &str) -> Result<Value> {
    let Output { stdout, stderr, .. } = command(endpoint, line)?.arg("-wjson").output()?;
    serde_json::from_slice(&stdout).with_context(|| String::from_utf8_lossy(&stderr).into_owned())
}

/// The output of `standby status`, from the first running member.
pub fn status(cluster: &Cluster) -> Result<Value> {
    let member = running(cluster).next().context("no member runs")?;
    json_at(&cluster.endpoint(member), "standby status")
}

/// Waits until `condition` holds for the status, and returns that.
pub fn wait_for(
    cluster: &Cluster,
    what: &str,
    condition: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let check = |status: Value| {
        ensure!(condition(&status), "{status:#}");
        Ok(status)
    };
    eventually(what, || Ok(status(cluster).and_then(check))).with_context(|| cluster.log_tails())
}

/// Waits until the status reports a problem that contains `text`, and returns the problem.
pub fn wait_for_problem(cluster: &Cluster, text: &str) -> Result<String> {
    let problem = |status: &Value| status["problem"].as_str().unwrap_or_default().to_owned();
    wait_for(cluster, text, |status| problem(status).contains(text)).map(|it| problem(&it))
}

/// Creates the user root, and enables authentication.
pub fn enable_auth(cluster: &Cluster) -> Result<()> {
    let lines = format!("user add root:{ROOT_PASSWORD}; user grant-role root root; auth enable");
    ctl(cluster, &lines).map(drop)
}

/// The replicated state of the member at `endpoint`: its hash, keys, leases, users and roles.
fn replicated_state(endpoint: &str) -> Result<Vec<String>> {
    let keys = json_at(endpoint, r"get --from-key ! --limit=1000")?;
    let hash = &json_at(endpoint, "endpoint hashkv")?[0]["HashKV"];
    let mut state = vec![
        format!("revision {}, {} keys", keys["header"]["revision"], keys["count"]),
        format!("hash {}, compacted at {}", hash["hash"], hash["compact_revision"]),
    ];
    state.extend(keys["kvs"].as_array().into_iter().flatten().map(Value::to_string));
    let list = |line| anyhow::Ok(Vec::from_iter(ctl_at(endpoint, line)?.lines().map(String::from)));
    let mut leases = list("lease list")?.split_off(1);
    leases.sort();
    for id in leases {
        let lease = json_at(endpoint, &format!("lease timetolive {id}"))?;
        state.push(format!("lease {id} for {} s", lease["granted-ttl"]));
    }
    for user in list("user list")? {
        state.push(ctl_at(endpoint, &format!("user get {user}"))?);
    }
    // DIFF-U7: etcd 3.5.1 does not list the permission of the role root.
    for role in list("role list")?.iter().filter(|role| *role != "root") {
        state.push(ctl_at(endpoint, &format!("role get {role}"))?);
    }
    Ok(state)
}

/// Waits until each running member of `standby` has the state of `primary`.
pub fn wait_until_equal(primary: &Cluster, standby: &Cluster) -> Result<()> {
    let source = primary.endpoint(running(primary).next().context("no member runs")?);
    let compare = || {
        let expected = replicated_state(&source)?;
        for member in running(standby) {
            let found = replicated_state(&standby.endpoint(member))?;
            let difference = expected.iter().zip(&found).find(|(one, other)| one != other);
            ensure!(found == expected, "member {member}: {difference:?}");
        }
        Ok(())
    };
    eventually("equal states", || Ok(compare())).with_context(|| standby.log_tails())
}

/// The network between a standby and the members of its primary.
pub struct Link {
    /// For `--standby-of`.
    pub endpoints: String,
    is_cut: Arc<AtomicBool>,
    _relays: Vec<Relay>,
}

struct LinkState {
    round_trip: Duration,
    is_cut: Arc<AtomicBool>,
}

impl LinkPolicy for LinkState {
    type Client = ();

    fn accept(&self, _: &TcpStream) -> Option<()> {
        (!self.is_cut.load(Ordering::SeqCst)).then_some(())
    }

    fn handshake_delay(&self) -> Duration {
        self.round_trip
    }

    fn delivery(&self, (): (), _: Direction) -> Delivery {
        match self.is_cut.load(Ordering::SeqCst) {
            true => Delivery::Disconnected,
            false => Delivery::Delayed(self.round_trip / 2),
        }
    }
}

impl Link {
    pub fn new(primary: &Cluster, round_trip: Duration) -> Result<Link> {
        let (is_cut, mut relays, mut endpoints) = (Arc::default(), Vec::new(), Vec::new());
        for member in 0..primary.size() {
            let (address, target) = (free_address()?, primary.client_address(member).parse()?);
            let state = LinkState { round_trip, is_cut: Arc::clone(&is_cut) };
            relays.push(Relay::start(TcpListener::bind(address)?, target, state)?);
            endpoints.push(format!("http://{address}"));
        }
        Ok(Link { endpoints: endpoints.join(","), is_cut, _relays: relays })
    }

    /// While the link is cut, nothing that is sent afterwards arrives.
    pub fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Ordering::SeqCst);
    }
}
