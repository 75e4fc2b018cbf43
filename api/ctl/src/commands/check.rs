//! `check perf` and `check datascale`: whether the cluster is fast enough, and how much memory a
//! number of keys takes.
//!
//! Both write from many clients under a prefix that must be empty, and delete the keys afterwards.
//! The workloads and thresholds are etcdctl's (CTL-08, CTL-09), so that results are comparable.

mod load;
mod takeover;

use std::time::Duration;

use coracle_api::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, RangeRequest,
};
use coracle_api::go::quote;

use self::load::{Load, Report};
use super::{Command, Context, ExitStatus, Failure};
use crate::args::{Flag, FlagKind};
use crate::client::Client;
use crate::key_range::prefix_range;

pub(super) const COMMAND: Command =
    Command::new("check", "commands for checking properties of the etcd cluster")
        .usage("<subcommand>")
        .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new(
        "datascale",
        "Check the memory usage of holding data for different workloads on a given \
         server endpoint.",
    )
    .usage("[options]")
    .long(
        "If no endpoint is provided, localhost will be used. If multiple endpoints are \
         provided, first endpoint will be used.",
    )
    .flags(&DATASCALE_FLAGS)
    .run(|context| Box::pin(datascale(context))),
    Command::new("perf", "Check the performance of the etcd cluster")
        .usage("[options]")
        .flags(&PERF_FLAGS)
        .run(|context| Box::pin(perf(context))),
    takeover::COMMAND,
];

const LOAD_HELP: &str = "The workload model. Accepted workloads: s(small), m(medium), l(large), \
                         xl(xLarge)";
const COMPACT_HELP: &str = "Compact storage with last revision after test is finished.";
const DEFRAG_HELP: &str = "Defragment storage after test is finished.";

static PERF_FLAGS: [Flag; 4] = [
    Flag::switch("auto-compact", COMPACT_HELP),
    Flag::switch("auto-defrag", DEFRAG_HELP),
    Flag::new("load", FlagKind::Text, "s", LOAD_HELP),
    Flag::new(
        "prefix",
        FlagKind::Text,
        "/etcdctl-check-perf/",
        "The prefix for writing the performance check's keys.",
    ),
];

static DATASCALE_FLAGS: [Flag; 4] = [
    Flag::switch("auto-compact", COMPACT_HELP),
    Flag::switch("auto-defrag", DEFRAG_HELP),
    Flag::new("load", FlagKind::Text, "s", LOAD_HELP),
    Flag::new(
        "prefix",
        FlagKind::Text,
        "/etcdctl-check-datascale/",
        "The prefix for writing the datascale check's keys.",
    ),
];

/// The value size in both checks, in bytes.
const VALUE_BYTES: usize = 1_024;
/// How long `check perf` writes.
const PERF_DURATION: Duration = Duration::from_secs(60);

/// etcdctl's timeout for deleting the keys of `check perf`.
const PERF_DELETE_TIMEOUT: Duration = Duration::from_secs(30);

/// etcdctl's timeout for `--auto-compact` and `--auto-defrag`.
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Pass thresholds: the fraction of the target throughput, then the maximum latency and its
/// standard deviation in seconds.
const MIN_THROUGHPUT: f64 = 0.9;
const MAX_LATENCY: f64 = 0.5;
const MAX_STDDEV: f64 = 0.1;

/// A workload: the number of clients, and of puts (per second, or in total).
struct Workload {
    clients: usize,
    puts: u64,
}

/// The workload that `--load` selects from `models`: small, medium, large or extra large.
fn select_workload(context: &Context<'_>, models: [(usize, u64); 4]) -> Result<Workload, Failure> {
    let (clients, puts) = match context.parsed.text("load") {
        "s" | "small" => models[0],
        "m" | "medium" => models[1],
        "l" | "large" => models[2],
        "xl" | "xLarge" => models[3],
        other => {
            return Err(Failure::new(
                ExitStatus::BadFeature,
                format!("unknown load option {other}"),
            ));
        }
    };
    Ok(Workload { clients, puts })
}

async fn perf(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("check perf command does not accept any arguments")?;
    let workload =
        select_workload(context, [(50, 150), (200, 1_000), (500, 8_000), (1_000, 15_000)])?;
    let prefix = context.parsed.text("prefix");
    let delete_command =
        format!("'{} del --prefix {prefix}'", context.environment.invocation().ctl_command());
    let clients = connect_clients(context, prefix, &delete_command, workload.clients).await?;
    let load = Load::at_rate(workload.puts, PERF_DURATION, VALUE_BYTES);
    let report = load.run(context, &clients, prefix).await;
    clean_up(context, &*clients[0], prefix, Some(PERF_DELETE_TIMEOUT)).await?;
    print_verdict(context, &report, workload.puts)
}

/// Prints the result line by line; fails if one of the checks does.
fn print_verdict(context: &Context<'_>, report: &Report, target_rate: u64) -> Result<(), Failure> {
    let mut passed = true;
    let mut check = |pass: bool, good: String, bad: String| {
        passed &= pass;
        let line = if pass { format!("PASS: {good}") } else { bad };
        context.print(&line);
    };
    if !report.errors.is_empty() {
        check(false, String::new(), "FAIL: too many errors".into());
        for (error, count) in &report.errors {
            check(false, String::new(), format!("FAIL: ERROR({error}) -> {count}"));
        }
    }
    let throughput = report.throughput();
    let writes = throughput as u64 + 1;
    check(
        throughput / target_rate as f64 > MIN_THROUGHPUT,
        format!("Throughput is {writes} writes/s"),
        format!("FAIL: Throughput too low: {writes} writes/s"),
    );
    // As in etcdctl, the messages for latency and standard deviation have no `FAIL:` prefix.
    let slowest = report.max_latency();
    check(
        slowest <= MAX_LATENCY,
        format!("Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    let deviation = report.stddev();
    check(
        deviation <= MAX_STDDEV,
        format!("Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    context.print(if passed { "PASS" } else { "FAIL" });
    if passed { Ok(()) } else { Err(Failure::silent()) }
}

async fn datascale(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("check datascale command does not accept any arguments")?;
    let workload = select_workload(
        context,
        [(50, 10_000), (200, 100_000), (500, 1_000_000), (1_000, 3_000_000)],
    )?;
    let prefix = context.parsed.text("prefix");
    // etcdctl prints this command without quotes here, and with them in `check perf`.
    let delete_command =
        format!("{} del --prefix {prefix}", context.environment.invocation().ctl_command());
    let clients = connect_clients(context, prefix, &delete_command, workload.clients).await?;
    let before =
        resident_memory(context).await.map_err(|error| memory_read_failure("before", &error))?;
    context.print(&format!(
        "Start data scale check for work load [{} key-value pairs, {VALUE_BYTES} bytes per \
         key-value, {} concurrent clients].",
        workload.puts, workload.clients
    ));
    let load = Load::with_count(workload.puts, VALUE_BYTES);
    let report = load.run(context, &clients, prefix).await;
    let after =
        resident_memory(context).await.map_err(|error| memory_read_failure("after", &error))?;
    clean_up(context, &*clients[0], prefix, None).await?;
    if !report.errors.is_empty() {
        context.print("FAIL: too many errors");
        for (error, count) in &report.errors {
            context.print(&format!("FAIL: ERROR({error}) -> {count}"));
        }
        return Err(Failure::silent());
    }
    let megabytes = (after - before).max(0.0) / f64::from(1 << 20);
    context.print(&format!("PASS: Approximate system memory used : {megabytes:.2} MB."));
    Ok(())
}

fn memory_read_failure(when: &str, error: &str) -> Failure {
    let message =
        format!("could not read process_resident_memory_bytes {when} the put operations: {error}");
    Failure::error(message)
}

/// Resident memory of the first endpoint's member, in bytes, from its metrics.
async fn resident_memory(context: &Context<'_>) -> Result<f64, String> {
    let connection = context
        .connection()
        .await
        .map_err(|failure| failure.message.unwrap_or_else(|| "no endpoint specified".to_owned()))?;
    let connection = connection.with_endpoint(&connection.endpoints[0]);
    let metrics = context.environment.fetch(connection, "/metrics").await?;
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
    let value = value.ok_or("the member does not report it in its metrics")?;
    value.trim().parse().map_err(|error| format!("{value:?} is not a number: {error}"))
}

/// Opens `count` connections. Fails if there are keys under `prefix`; `delete_command` is the
/// command suggested for deleting them.
async fn connect_clients(
    context: &Context<'_>,
    prefix: &str,
    delete_command: &str,
    count: usize,
) -> Result<Vec<Box<dyn Client>>, Failure> {
    let connection = context.connection().await?;
    let first = context.client_for(connection.clone()).await?;
    let (key, range_end) = prefix_range(prefix.as_bytes());
    let request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: 1,
        ..RangeRequest::default()
    };
    if !context.with_command_timeout(first.range(request)).await?.kvs.is_empty() {
        let quoted = quote(prefix.as_bytes());
        let message = format!("prefix {quoted} has keys. Delete with {delete_command} first");
        return Err(Failure::new(ExitStatus::InvalidInput, message));
    }
    let mut clients = vec![first];
    while clients.len() < count {
        clients.push(context.client_for(connection.clone()).await?);
    }
    Ok(clients)
}

/// Deletes the keys that were written, within `limit` if there is one; then compacts and
/// defragments if the flags say so.
async fn clean_up(
    context: &Context<'_>,
    client: &dyn Client,
    prefix: &str,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let (key, range_end) = prefix_range(prefix.as_bytes());
    let request =
        DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
    let deleted = client.delete_range(request);
    let response = match limit {
        Some(limit) => context.with_timeout(limit, deleted).await?,
        None => deleted.await?,
    };
    if context.parsed.is_enabled("auto-compact") {
        let revision = response.header.unwrap_or_default().revision;
        context.print(&format!("Compacting with revision {revision}"));
        // With `physical`, the call waits until the space is freed.
        let request = CompactionRequest { revision, physical: true };
        context.with_timeout(MAINTENANCE_TIMEOUT, client.compact(request)).await?;
        context.print(&format!("Compacted with revision {revision}"));
    }
    if context.parsed.is_enabled("auto-defrag") {
        let connection = context.connection().await?;
        for endpoint in &connection.endpoints {
            context.print(&format!("Defragmenting {}", quote(endpoint.as_bytes())));
            let client = context.client_for(connection.with_endpoint(endpoint)).await?;
            context
                .with_timeout(MAINTENANCE_TIMEOUT, client.defragment(DefragmentRequest {}))
                .await?;
            context.print(&format!("Defragmented {}", quote(endpoint.as_bytes())));
        }
    }
    Ok(())
}
