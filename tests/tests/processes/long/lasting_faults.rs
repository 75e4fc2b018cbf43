//! Injects a permanent fault into one of three real members, with Coracle and with etcd, and prints
//! how long writes are unavailable on the other two.

use std::cell::RefCell;
use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{ServerKind, initial_cluster};
use coracle_tests::http::HttpClient;
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, Member};
use coracle_tests::relay::Relay;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually_async;
use futures_util::future::join_all;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::network::{InboundLinks, LinkFault, Network};

/// Number of puts sent to each healthy member, one every [`PUT_INTERVAL`].
const PUTS_PER_MEMBER: u32 = 150;
const PUT_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a put, which equals etcdctl's default command timeout.
const PUT_TIMEOUT: Duration = Duration::from_secs(5);
/// A member counts as available if it acknowledges at least one of the last `LAST_PUTS` puts.
const LAST_PUTS: usize = 20;

#[derive(Clone, Copy)]
enum Fault {
    Signal(Signal),
    Link(LinkFault),
    /// The fault that strace injects into the system calls that write and sync files.
    Disk(&'static str),
}

const FAULTS: [(&str, Fault); 8] = [
    ("dead", Fault::Signal(Signal::KILL)),
    ("paused", Fault::Signal(Signal::STOP)),
    ("deaf", Fault::Link(LinkFault::DropInbound)),
    ("mute", Fault::Link(LinkFault::DropOutbound)),
    ("not dialled", Fault::Link(LinkFault::RejectInbound)),
    ("slow link", Fault::Link(LinkFault::Slow)),
    ("hung disk", Fault::Disk("delay_enter=600s")),
    ("full disk", Fault::Disk("error=ENOSPC")),
];

#[test]
#[ignore = "needs --long, etcd and strace"]
fn majority_stays_available_under_every_permanent_fault() -> Result<()> {
    println!("\n| fault | leader: Coracle | leader: etcd | follower: Coracle | follower: etcd |");
    println!("|---|--:|--:|--:|--:|");
    let mut failed = Vec::new();
    for (name, fault) in FAULTS {
        let cases = [
            (ServerKind::Coracle, true),
            (ServerKind::Etcd, true),
            (ServerKind::Coracle, false),
            (ServerKind::Etcd, false),
        ];
        let runs = cases
            .map(|(kind, leads)| thread::spawn(move || measure_unavailability(kind, leads, fault)));
        let gaps = runs.map(|run| run.join().expect("no panic"));
        let mut row = format!("| {name} |");
        for (gap, (kind, _)) in gaps.into_iter().zip(cases) {
            match gap.with_context(|| format!("{kind:?}, {name}"))? {
                Some(gap) => row += &format!(" {:.1} s |", gap.as_secs_f64()),
                None => {
                    row += " no writes |";
                    failed.extend((kind == ServerKind::Coracle).then_some(name));
                }
            }
        }
        println!("{row}");
    }
    ensure!(failed.is_empty(), "Coracle does not serve: {failed:?}");
    Ok(())
}

/// Injects `fault` and returns the longest write unavailability on a healthy member; `None` if
/// writes do not resume.
#[tokio::main(flavor = "current_thread")]
async fn measure_unavailability(
    kind: ServerKind,
    on_leader: bool,
    fault: Fault,
) -> Result<Option<Duration>> {
    let (dir, network) = (TempDir::new()?, Arc::new(Network::default()));
    let (members, _relays) = start_behind_relays(kind, &dir, &network).await?;
    let mut faulty = None;
    for (index, member) in members.iter().enumerate() {
        let mut client = HttpClient::new(&member.client_address());
        let status = client.post("/v3/maintenance/status", "{}").await?.json();
        if (status["leader"] == status["header"]["member_id"]) == on_leader {
            faulty = Some(index);
        }
    }
    let faulty = faulty.context("no member leads")?;
    let process = members[faulty].process_id().context("the member runs")?;
    let mut _tracer = None;
    match fault {
        Fault::Signal(signal) => members[faulty].signal(signal)?,
        Fault::Link(fault) => _ = network.fault.set((faulty, fault)),
        Fault::Disk(effect) => _tracer = Some(inject_disk_fault(process, effect, &dir).await?),
    }
    let healthy = members.iter().enumerate().filter(|(index, _)| *index != faulty);
    let gaps =
        join_all(healthy.map(|(_, member)| longest_write_gap(member.client_address()))).await;
    Ok(gaps.into_iter().try_fold(Duration::ZERO, |longest, gap| Some(longest.max(gap?))))
}

/// Starts three members behind relays, and waits until each acknowledges a write.
pub(super) async fn start_behind_relays(
    kind: ServerKind,
    dir: &TempDir,
    network: &Arc<Network>,
) -> Result<(Vec<Member>, Vec<Relay>)> {
    let mut members = Vec::new();
    let mut relays = Vec::new();
    for index in 0..3 {
        let mut member =
            Member::new(kind, dir.path(), &format!("n{index}"), &[DEFAULT_ELECTION_TIMEOUT])?;
        member.is_only_member = false;
        relays.push(
            member.put_behind_relay(InboundLinks { network: network.clone(), member: index })?,
        );
        members.push(member);
    }
    let initial = initial_cluster(&members);
    for member in &mut members {
        member.flags.push(format!("--initial-cluster={initial}"));
        member.start()?;
    }
    network.processes.get_or_init(|| members.iter().filter_map(Member::process_id).collect());
    for member in &members {
        let address = member.client_address();
        eventually_async("a write", async || Ok(put(&mut HttpClient::new(&address)).await)).await?;
    }
    Ok((members, relays))
}

/// Attaches strace to the process to inject a disk fault, which lasts until the returned value is
/// dropped.
async fn inject_disk_fault(process: u32, effect: &str, dir: &TempDir) -> Result<ChildGuard> {
    const SYSCALLS: &str = "fsync,fdatasync,pwrite64,fallocate";
    let log = dir.path().join("strace.log");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o", "/dev/null", "-p", &process.to_string()]);
    strace.args([format!("--trace={SYSCALLS}"), format!("--inject={SYSCALLS}:{effect}")]);
    let mut tracer = ChildGuard(strace.stderr(File::create(&log)?).spawn()?);
    eventually_async("strace", async || {
        let has_ended = tracer.0.try_wait()?.is_some();
        let output = fs::read_to_string(&log)?;
        if output.contains("attached") {
            return Ok(true);
        }
        ensure!(
            !has_ended,
            "strace cannot attach; root or kernel.yama.ptrace_scope=0 may: {output}"
        );
        Ok(false)
    })
    .await?;
    Ok(tracer)
}

async fn longest_write_gap(address: String) -> Option<Duration> {
    let begun = Instant::now();
    // Reuse connections: closed ones would pile up in `/proc/net/tcp`, which the relays scan to
    // identify the connecting member.
    let idle = RefCell::new(Vec::new());
    let confirmed = join_all((0..PUTS_PER_MEMBER).map(async |number| {
        sleep(PUT_INTERVAL * number).await;
        let mut client = idle.borrow_mut().pop().unwrap_or_else(|| HttpClient::new(&address));
        put(&mut client).await.then(|| {
            idle.borrow_mut().push(client);
            begun.elapsed()
        })
    }))
    .await;
    confirmed.iter().rev().take(LAST_PUTS).flatten().next()?;
    let mut times: Vec<_> = confirmed.into_iter().flatten().chain([Duration::ZERO]).collect();
    times.sort();
    times.array_windows().map(|&[before, after]| after - before).max()
}

async fn put(client: &mut HttpClient) -> bool {
    let reply = timeout(PUT_TIMEOUT, client.post("/v3/kv/put", r#"{"key":"YQ=="}"#)).await;
    matches!(reply, Ok(Ok(reply)) if reply.status.is_success())
}
