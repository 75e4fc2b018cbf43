//! Generates the data fixtures of a format version with the binary under test (`CORACLE_BIN`).
//!
//! The commands in this file document what the fixtures contain. Members are restarted on each
//! fixture to record a description of its data.

use std::collections::VecDeque;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::alarm_request::AlarmAction;
use coracle_core::api::etcdserverpb::{AlarmRequest, AlarmType, PutRequest};
use tempfile::TempDir;

use super::archive::{pack, write};
use super::description::{revisions, wait_for_keys};
use super::member::{Connection, Member, client_url, peer_url};
use super::{CLUSTER, Fixture, KILLED, SINGLE, STOPPED, term, term_and_data};
use crate::commands;
use crate::grpc::{KvClient, MaintenanceClient};
use crate::wait::eventually;

/// Commands that write several versions of keys, delete some, run a transaction, use leases and
/// compact part of the history. `$LEASE` stands for the last granted lease.
const KEY_COMMANDS: &[&str] = &[
    "put a/1 one",
    "put a/2 two",
    "put a/1 uno",
    "put b/1 gone",
    "del b/1",
    "put b/1 back",
    "lease grant 5000",
    "put leased/1 x --lease=$LEASE",
    "put leased/2 y --lease=$LEASE",
    "compaction 308 --physical",
    "lease grant 9000000000",
    "put leased/2 z --lease=$LEASE",
    "lease grant 777",
    "txn\n\nput t/1 first\nput empty \"\"\ndel b/1\n\n\n",
    "put a/1 eins",
    "del a --prefix",
    "put a/2 zwei",
];
/// Commands that create users with and without a password and roles with every kind of permission,
/// and then enable authentication.
const AUTH_COMMANDS: &[&str] = &[
    "role add root",
    "role add reader",
    "role grant-permission reader read a/ --prefix=true",
    "role grant-permission reader write own",
    "role add all",
    "role grant-permission all readwrite x --from-key=true",
    "user add root:secret",
    "user add eve:password",
    "user add guest --no-password",
    "user grant-role root root",
    "user grant-role eve reader",
    "user grant-role eve all",
    "auth enable",
    "--user=root:secret put after/auth 1",
];
/// With these flags, members purge their log early, so that a new member receives a snapshot.
const SHORT_LOG_FLAGS: [&str; 3] =
    ["--snapshot-count=100", "--snapshot-catchup-entries=2", "--strict-reconfig-check=false"];

/// Generates [`SINGLE`], its snapshot, [`CLUSTER`] and the experiments in the directory `format`.
pub async fn generate(format: &Path) -> Result<()> {
    let dir = TempDir::with_prefix("coracle-released-")?;
    generate_single(dir.path(), format).await?;
    generate_cluster(dir.path(), format).await?;
    super::experiments::generate(format)
}

/// Generates [`STOPPED`] and [`KILLED`] in the directory `format`.
pub async fn generate_voters(format: &Path) -> Result<()> {
    generate_voter_fixture(&STOPPED, Member::stop, format).await?;
    generate_voter_fixture(&KILLED, Member::kill, format).await
}

async fn generate_voter_fixture(
    fixture: &Fixture,
    end: fn(Member) -> Result<()>,
    format: &Path,
) -> Result<()> {
    let dir = TempDir::with_prefix("coracle-released-")?;
    let dir = dir.path();
    let members = fixture.voters.iter().map(|name| start_member(dir, name, fixture.voters, "new"));
    let mut members = members.collect::<Result<VecDeque<_>>>()?;
    let connection = connect_all(&mut members).await?.remove(0);
    populate(connection.clone(), dir, "n1").await?;
    let last_term = term(&connection).await?;
    drop(connection);
    members.into_iter().try_for_each(end)?;
    save_fixture(fixture, last_term, dir, format).await.map(drop)
}

async fn generate_single(dir: &Path, format: &Path) -> Result<()> {
    let mut member = Member::start(dir, "default", &[])?;
    populate(member.connect(None).await?, dir, "default").await?;
    let last_term = term(&member.connect(None).await?).await?;
    for line in AUTH_COMMANDS {
        ctl(dir, "default", line)?;
    }
    member.kill()?;
    let _running = save_fixture(&SINGLE, last_term, dir, format).await?;
    ctl(dir, "default", "--user=root:secret snapshot save snapshot.db")?;
    write(&format.join("snapshot.db"), &fs::read(dir.join("snapshot.db"))?)
}

async fn generate_cluster(dir: &Path, format: &Path) -> Result<()> {
    let mut members = VecDeque::new();
    for name in ["n1", "n2", "n3"] {
        members.push_back(start_member(dir, name, &["n1", "n2", "n3"], "new")?);
    }
    let connections = connect_all(&mut members).await?;
    populate(connections[0].clone(), dir, "n1").await?;
    // Restarts every member, including the leader, to force an election in a new term.
    for name in ["n1", "n2", "n3"] {
        members.pop_front().context("there are three")?.kill()?;
        members.push_back(start_member(dir, name, &["n1", "n2", "n3"], "new")?);
        connect_all(&mut members).await?;
        // The members keep reporting a killed leader until they elect a new one.
        eventually("a linearizable read", || Ok(ctl(dir, name, "get count")))?;
        ctl(dir, name, &format!("put term/{name} 1"))?;
    }
    let listed = ctl(dir, "n1", "member list")?;
    let id = |name| listed.lines().find(|line| line.contains(name))?.split(',').next();
    let (second, third) = id("n2").zip(id("n3")).context("members have identifiers")?;
    ctl(dir, "n1", &format!("member remove {third}"))?;
    members.pop_back();
    ctl(dir, "n1", "member add n4 --learner --peer-urls=unix://n4.peer")?;
    ctl(dir, "n1", "put after/n4 1")?;
    members.push_back(start_member(dir, "n4", &["n1", "n2", "n4"], "existing")?);
    let connections = connect_all(&mut members).await?;
    let (newest, _) = revisions(&connections[0]).await?;
    wait_for_keys(&connections[2], newest).await?;
    let alarm = AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id: u64::from_str_radix(second, 16)?,
        alarm: AlarmType::Nospace as i32,
    };
    MaintenanceClient::new(connections[0].clone()).alarm(alarm).await?;
    let last_term = term(&connections[0]).await?;
    members.into_iter().try_for_each(Member::kill)?;
    save_fixture(&CLUSTER, last_term, dir, format).await.map(drop)
}

/// Starts a member that purges its log early.
fn start_member(dir: &Path, name: &str, initial: &[&str], state: &str) -> Result<Member> {
    let initial: Vec<_> = initial.iter().map(|name| format!("{name}={}", peer_url(name))).collect();
    let initial = initial.join(",");
    let cluster = ["--initial-cluster", &initial, "--initial-cluster-state", state];
    Member::start(dir, name, &[&SHORT_LOG_FLAGS[..], &cluster].concat())
}

/// Waits until each member has a leader, and connects to it.
async fn connect_all(members: &mut VecDeque<Member>) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for member in members {
        connections.push(member.connect(None).await?);
    }
    Ok(connections)
}

/// Archives the data directories of the stopped members. Then restarts the voters, saves a
/// description of the first voter's data, and returns the running voters.
async fn save_fixture(
    fixture: &Fixture,
    last_term: u64,
    dir: &Path,
    format: &Path,
) -> Result<Vec<(Member, Connection)>> {
    for name in fixture.voters.iter().chain(fixture.learners) {
        pack(&dir.join(name), &format.join(fixture.name).join(name))?;
    }
    let members = fixture.start(dir, fixture.voters).await?;
    let (_, data) = term_and_data(&members[0].1).await?;
    // Records the lowest possible term instead of the current one, because this restart may have
    // needed more elections than a later restart on the same data will.
    let term = last_term + 1;
    let path = format.join(fixture.name).with_extension("txt");
    fs::write(path, format!("term {term}\n{data}"))?;
    Ok(members)
}

/// Writes enough entries for the log to be purged, many keys in one transaction, and a value larger
/// than a database page. Then runs [`KEY_COMMANDS`].
async fn populate(connection: Connection, dir: &Path, member: &str) -> Result<()> {
    let mut client = KvClient::new(connection);
    for count in 1..=300 {
        let (key, value) = (Bytes::from_static(b"count"), count.to_string().into());
        client.put(PutRequest { key, value, ..Default::default() }).await?;
    }
    let puts: String = (0..100).map(|n| format!("put bulk/{n} {n}\n")).collect();
    ctl(dir, member, &format!("txn\n\n{puts}\n\n"))?;
    ctl(dir, member, &format!("put big {}", "x".repeat(20_000)))?;
    let mut lease = String::new();
    for line in KEY_COMMANDS {
        let printed = ctl(dir, member, &line.replace("$LEASE", &lease))?;
        if let Some(granted) = printed.strip_prefix("lease ") {
            lease = granted.split(' ').next().unwrap_or_default().to_owned();
        }
    }
    Ok(())
}

/// Runs the `coracle ctl` command in the first line of `text`, with the other lines as its standard
/// input.
pub fn ctl(dir: &Path, member: &str, text: &str) -> Result<String> {
    let (line, stdin) = text.split_once('\n').unwrap_or((text, ""));
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", &client_url(member)]).args(line.split(' '));
    command.current_dir(dir).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let mut input = child.stdin.take().context("it is piped")?;
    input.write_all(stdin.as_bytes())?;
    drop(input);
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
