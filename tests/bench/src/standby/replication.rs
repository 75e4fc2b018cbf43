//! How fast a standby follows etcd, and what that costs etcd.

use std::process::Stdio;

use coracle_harness::subprocess::ChildGuard;

use super::*;
use crate::cluster::revision;
use crate::load::{self, Operation, RunResult, Workload, histogram};
use crate::meter::with_background;
use crate::report::two_digits;

const SATURATING: Workload = Workload {
    operation: Operation::Put,
    clients: 500,
    connections: 10,
    rate: None,
    warmup: Duration::ZERO,
    duration: Duration::from_secs(15),
    keys: 100_000,
    value_size: 256,
};
const STEADY: Workload = Workload { clients: 100, rate: Some(2_000.0), ..SATURATING };
const DISTANT: Duration = Duration::from_millis(100);
const BACKLOG_REVISIONS: u64 = 300_000;
/// How long a plain watcher is observed. It needs minutes for the backlog.
const WATCHER_TIME: Duration = Duration::from_secs(20);

fn run(workload: &Workload, etcd: &Cluster) -> Result<RunResult> {
    load::run(workload, &etcd.endpoints(), &etcd.process_ids())
}

/// The rate at which etcd writes, and at which a standby or `make-mirror` copies.
pub(super) fn throughput(programs: &Programs) -> Result<String> {
    let mut text =
        table_head(&["etcd at full load, copied by", "puts/s", "copied/s", "caught up after"]);
    let etcd = start_etcd(programs)?;
    text += &format!("| nothing | {} | | |\n", two_digits(run(&SATURATING, &etcd)?.per_second()));
    drop(etcd);
    for (round_trip, suffix) in [(Duration::ZERO, ""), (DISTANT, ", 100 ms away")] {
        for is_standby in [true, false] {
            let etcd = start_etcd(programs)?;
            let (source, mut mirror) = (Link::new(address(&etcd), round_trip)?, None);
            let copy = match is_standby {
                true => start_standby(programs, source.address)?,
                false => start_etcd(&programs.with_subdir("mirror"))?,
            };
            if !is_standby {
                // It runs at the destination, where its writes are fastest.
                let mut command = programs.ctl_command(System::Etcd);
                command.arg(format!("--endpoints={}", source.address)).stdout(Stdio::null());
                command.stderr(Stdio::null());
                command.arg("make-mirror").arg(address(&copy).to_string());
                mirror = Some(ChildGuard(command.spawn()?));
            }
            let written = run(&SATURATING, &etcd)?;
            let copied = local_revision(address(&copy))? as f64 / written.duration.as_secs_f64();
            let caught_up = match mirror {
                None => time(wait_for_revision(address(&copy), local_revision(address(&etcd))?)?),
                Some(_) => String::new(),
            };
            let snapshots = copy.log(0).matches("copied a snapshot").count();
            ensure!(snapshots <= 1, "the standby fell behind, and copied {snapshots} snapshots");
            let name = if is_standby { "a standby" } else { "`make-mirror`" };
            let [written, copied] = [written.per_second(), copied].map(two_digits);
            text += &format!("| {name}{suffix} | {written} | {copied} | {caught_up} |\n");
        }
    }
    Ok(text)
}

fn all_keys(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision,
        ..<_>::default()
    }
}

fn watch_all(etcd: SocketAddr, from: i64, is_done: &AtomicBool) -> Result<()> {
    block_on(async {
        Watch::open(&Connection::open(etcd).await?, all_keys(from)).await?.drain(is_done).await
    })
}

/// The p99 of the time from etcd's response to a put until a watcher of `copy` has it.
fn probe_lag(etcd: SocketAddr, copy: SocketAddr, is_done: &AtomicBool) -> Result<Duration> {
    block_on(async {
        let (writer, mut lags) = (Connection::open(etcd).await?, histogram()?);
        let create = WatchCreateRequest { key: "probe".into(), ..<_>::default() };
        let mut watch = Watch::open(&Connection::open(copy).await?, create).await?;
        while !is_done.load(Ordering::Relaxed) {
            put_probe(&writer).await?;
            let written = Instant::now();
            watch.next().await?;
            lags.record(written.elapsed().as_nanos() as u64)?;
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        Ok(Duration::from_nanos(lags.value_at_quantile(0.99)))
    })
}

/// etcd's CPU time and the standby's lag at a steady rate.
pub(super) fn lag(programs: &Programs) -> Result<String> {
    let mut text = table_head(&["2,000 puts/s, followed by", "etcd's CPU µs per put", "p99 lag"]);
    let cpu = |result: RunResult| two_digits(result.server_cpu_per_operation());
    text += &format!("| nothing | {} | |\n", cpu(run(&STEADY, &start_etcd(programs)?)?));

    let etcd = start_etcd(programs)?;
    let source = address(&etcd);
    let (watched, result) =
        with_background(|is_done| watch_all(source, 0, is_done), || run(&STEADY, &etcd));
    text += &format!("| a watcher of all keys | {} | |\n", cpu(watched.and(result)?));
    drop(etcd);

    let etcd = start_etcd(programs)?;
    let standby = start_standby(programs, address(&etcd))?;
    let (source, copy, cpu) = (address(&etcd), address(&standby), cpu(run(&STEADY, &etcd)?));
    let (lag, result) =
        with_background(|is_done| probe_lag(source, copy, is_done), || run(&STEADY, &etcd));
    Ok(text + &format!("| a standby | {cpu} | {} |\n", time(result.and(lag)?)))
}

/// The longest request at etcd while a standby or a watcher reads a long backlog.
pub(super) fn catch_up(programs: &Programs) -> Result<String> {
    let mut text =
        table_head(&["300,000 revisions behind", "longest request at etcd", "caught up after"]);
    let etcd = start_etcd(programs)?;
    let (source, mut standby) = (address(&etcd), start_standby(programs, address(&etcd))?);
    standby.kill_member(0);
    load::preload(&Workload { keys: BACKLOG_REVISIONS, ..SATURATING }, &etcd.endpoints())?;
    let (probe, last) = (|is_done: &_| longest_call(source, is_done), revision(source)?);
    let (longest, took) = with_background(probe, || {
        standby.start_killed_member(0)?;
        let took = wait_for_revision(address(&standby), last)?;
        // A new copy is verified at once, which reads etcd's whole store again.
        let hashes = || standby.log(0).matches("hash equals the primary's").count();
        eventually("a verification", || Ok(hashes() > 1)).map(|()| took)
    });
    text += &format!("| a standby | {} | {} |\n", time(longest?), time(took?));
    drop(standby);

    let watch = |is_done: &_| watch_all(source, 1, is_done);
    let (longest, (watched, ())) =
        with_background(probe, || with_background(watch, || std::thread::sleep(WATCHER_TIME)));
    Ok(text + &format!("| a watcher of all keys | {} | |\n", time(watched.and(longest)?)))
}
