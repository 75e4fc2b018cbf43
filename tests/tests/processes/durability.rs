//! Tests how the native binary handles its WAL: it fsyncs before each response, truncates a torn
//! last entry, and rejects a corrupt log. `power_loss` tests disk faults; these tests observe a
//! real member from outside, through its system calls and files.

use std::fs::{self, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::{PutRequest, PutResponse, RangeRequest};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::KvClient;
use coracle_tests::member::Member;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The number of puts before the log is corrupted. Each is synced before the next one is sent.
const PUTS: usize = 10;

#[test]
#[ignore = "needs strace"]
fn the_log_is_synced_before_the_response() -> Result<()> {
    let runtime = runtime()?;
    let member = TracedMember::start()?;
    let (before, after) = ("value before", "value after");
    runtime.block_on(async {
        put(&member.strace.client_url, "key", before).await?;
        let previous = put(&member.strace.client_url, "key", after).await?.prev_kv;
        let previous = previous.context("the put asked for the previous value")?;
        ensure!(previous.value == before, "the previous value is {:?}", previous.value);
        anyhow::Ok(())
    })?;
    // In the trace, the request is recognised by the new value and the response by the previous
    // one.
    let trace = member.stop()?;
    let calls = SystemCalls::parse(&trace);
    let request = calls.find(0, |call| call.is_read() && call.text.contains(after))?;
    let write =
        calls.find(request, |call| call.is_wal_call("pwrite64") && call.text.contains(after))?;
    let sync = calls.find(write, |call| call.is_wal_call("fdatasync"))?;
    let synced = calls.find_return_line(sync)?;
    let reply = calls.find(request, |call| call.is_send() && call.text.contains(before))?;
    ensure!(
        synced < reply,
        "the reply in line {reply} was sent before the sync ended in line {synced}:\n{}",
        calls.format_lines(request, synced)
    );
    println!("request, write, sync, reply:\n{}", calls.format_lines(request, reply));
    Ok(())
}

#[test]
fn an_incomplete_last_entry_is_dropped_and_logged() -> Result<()> {
    // Keep the backend from flushing the last put: a member refuses to start if its WAL lacks an
    // entry that the backend has already applied.
    let mut cluster =
        Cluster::start_with(ServerKind::Coracle, 1, &["--backend-batch-interval=1h"])?;
    let runtime = runtime()?;
    runtime.block_on(put_numbered_keys(&cluster.endpoint(0)))?;
    cluster.kill(0)?;
    // Truncate the log in the middle of the last value, like a torn write.
    let wal = newest_wal(&cluster)?;
    let cut = last_offset_of(&wal, &value(PUTS - 1))? + 3;
    OpenOptions::new().write(true).open(&wal)?.set_len(cut)?;
    // A torn write was never synced, so `log-end` does not list it.
    fs::remove_file(wal.with_file_name("log-end"))?;

    cluster.restart(0)?;
    cluster.wait_healthy()?;
    let logs = cluster.logs();
    let name = file_name(&wal);
    ensure!(
        logs.lines().any(|line| line.contains("torn tail") && line.contains(&name)),
        "no line says what was dropped:\n{logs}"
    );
    for number in 0..PUTS - 1 {
        let found = runtime.block_on(get(&cluster.endpoint(0), &key(number)))?;
        ensure!(found == Some(value(number).into()), "{} is {found:?}", key(number));
    }
    runtime.block_on(put_numbered_keys(&cluster.endpoint(0)))
}

#[test]
fn a_log_with_a_flipped_bit_in_the_middle_is_rejected() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    runtime()?.block_on(put_numbered_keys(&cluster.endpoint(0)))?;
    cluster.kill(0)?;
    let wal = newest_wal(&cluster)?;
    let position = last_offset_of(&wal, &value(PUTS / 2))?;
    flip_bit(&wal, position)?;
    let logs_before = cluster.logs();

    cluster.restart(0)?;
    let Err(error) = cluster.wait_healthy() else { bail!("the member serves a damaged log") };
    let error = format!("{error:#}");
    ensure!(error.contains("exited with") && !error.contains("exit status: 0"), "{error}");
    let logs = cluster.logs();
    let logs = &logs[logs_before.len()..];
    let offset = reported_offset(logs, &file_name(&wal))?;
    ensure!(
        (position.saturating_sub(200)..=position).contains(&offset),
        "the damage is at {position}, the message names {offset}:\n{logs}"
    );
    Ok(())
}

/// Parses the offset from the log line that reports `file` as corrupt.
fn reported_offset(logs: &str, file: &str) -> Result<u64> {
    let line = logs.lines().find(|line| line.contains(file) && line.contains("corrupt"));
    let line = line.with_context(|| format!("no line names {file} as corrupt:\n{logs}"))?;
    let (_, rest) = line.split_once("offset ").with_context(|| format!("no offset in {line}"))?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().with_context(|| format!("no offset in {line}"))
}

fn runtime() -> Result<Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

async fn put(endpoint: &str, key: &str, value: &str) -> Result<PutResponse> {
    let mut client = KvClient::connect(endpoint.to_owned()).await?;
    let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
    let request = PutRequest { key, value, prev_kv: true, ..Default::default() };
    Ok(client.put(request).await?.into_inner())
}

async fn get(endpoint: &str, key: &str) -> Result<Option<Bytes>> {
    let mut client = KvClient::connect(endpoint.to_owned()).await?;
    let request = RangeRequest { key: Bytes::from(key.to_owned()), ..Default::default() };
    let response = client.range(request).await?.into_inner();
    Ok(response.kvs.into_iter().next().map(|kv| kv.value))
}

async fn put_numbered_keys(endpoint: &str) -> Result<()> {
    for number in 0..PUTS {
        put(endpoint, &key(number), &value(number)).await?;
    }
    Ok(())
}

fn key(number: usize) -> String {
    format!("key {number}")
}

fn value(number: usize) -> String {
    format!("value number {number}")
}

/// Returns the path of the member's newest WAL segment.
fn newest_wal(cluster: &Cluster) -> Result<PathBuf> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(cluster.data_dir(0).join("member/wal"))? {
        let path = entry?.path();
        if file_name(&path).starts_with("wal-") {
            segments.push(path);
        }
    }
    segments.into_iter().max().context("the member has no log")
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the offset of the last occurrence of `text` in the file at `path`.
fn last_offset_of(path: &Path, text: &str) -> Result<u64> {
    let bytes = fs::read(path)?;
    let position = bytes.windows(text.len()).rposition(|window| window == text.as_bytes());
    Ok(position.with_context(|| format!("{text:?} is not in {}", path.display()))? as u64)
}

fn flip_bit(path: &Path, position: u64) -> Result<()> {
    let mut file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.seek(SeekFrom::Start(position))?;
    file.read_exact(&mut byte)?;
    file.seek(SeekFrom::Start(position))?;
    file.write_all(&[byte[0] ^ 1])?;
    Ok(())
}

/// A cluster of one member that runs under `strace`.
struct TracedMember {
    strace: Member,
    dir: TempDir,
}

impl TracedMember {
    fn start() -> Result<TracedMember> {
        let dir = TempDir::with_prefix("coracle-strace-")?;
        let calls = "trace=execve,pwrite64,fdatasync,write,writev,sendto,sendmsg,\
                     read,readv,recvfrom,recvmsg";
        let mut strace = Member::new(ServerKind::Coracle, dir.path(), "n1", &[])?;
        // With `-yy`, strace prints the file or the connection of each descriptor.
        let words = ["strace", "-f", "-tt", "-yy", "-s", "4096", "-e", calls, "-o", "trace"];
        strace.wrapper = words.map(str::to_owned).to_vec();
        strace.start()?;
        let mut traced = TracedMember { strace, dir };
        traced.strace.wait_healthy()?;
        Ok(traced)
    }

    /// Kills the member, which also makes strace exit; returns the trace.
    fn stop(mut self) -> Result<String> {
        self.kill_member()?;
        self.strace.wait_for_exit()?;
        let trace = fs::read(self.dir.path().join("trace"))?;
        Ok(String::from_utf8_lossy(&trace).into_owned())
    }

    /// Kills the traced member. Its PID is at the start of the trace's first line, the `execve`
    /// call.
    fn kill_member(&self) -> Result<()> {
        let trace = fs::read(self.dir.path().join("trace"))?;
        let trace = String::from_utf8_lossy(&trace);
        let id = trace.split_whitespace().next().context("the trace is empty")?;
        let pid = Pid::from_raw(id.parse()?).context("a process has an id")?;
        Ok(kill_process(pid, Signal::KILL)?)
    }
}

impl Drop for TracedMember {
    fn drop(&mut self) {
        if matches!(self.strace.has_exited(), Ok(false)) {
            // The test has already failed; this only cleans up.
            let _ = self.kill_member();
            eprintln!("{}", self.strace.log());
        }
    }
}

/// The lines of an strace log, in order. A call that is interrupted by another thread's call takes
/// two lines: `<unfinished ...>` where it starts, and `<... resumed>` where it returns.
struct SystemCalls<'a> {
    calls: Vec<StraceLine<'a>>,
}

struct StraceLine<'a> {
    thread: &'a str,
    text: &'a str,
}

impl StraceLine<'_> {
    /// The part of the line after the timestamp: `name(…` or `<... name resumed>…`.
    fn call(&self) -> &str {
        self.text.split_once(' ').map_or("", |(_, call)| call)
    }

    fn is_any_of(&self, names: &[&str]) -> bool {
        let call = self.call().trim_start_matches("<... ");
        names
            .iter()
            .any(|name| call.strip_prefix(name).is_some_and(|rest| rest.starts_with(['(', ' '])))
    }

    fn is_read(&self) -> bool {
        self.is_any_of(&["read", "readv", "recvfrom", "recvmsg"])
    }

    /// Whether the call writes to a connection, not to a file.
    fn is_send(&self) -> bool {
        self.is_any_of(&["write", "writev", "sendto", "sendmsg"]) && self.text.contains("<TCP")
    }

    fn is_wal_call(&self, name: &str) -> bool {
        self.is_any_of(&[name]) && self.text.contains("/wal-")
    }
}

impl<'a> SystemCalls<'a> {
    fn parse(trace: &'a str) -> SystemCalls<'a> {
        let calls = trace.lines().filter_map(|line| {
            let (thread, text) = line.split_once(char::is_whitespace)?;
            Some(StraceLine { thread, text: text.trim_start() })
        });
        SystemCalls { calls: calls.collect() }
    }

    /// Returns the index of the first line, at or after `from`, for which `predicate` is true.
    fn find(&self, from: usize, predicate: impl Fn(&StraceLine<'_>) -> bool) -> Result<usize> {
        let found = self.calls[from..].iter().position(predicate);
        let found = found.with_context(|| {
            format!(
                "no such call:\n{}",
                self.format_lines(from, self.calls.len().saturating_sub(1))
            )
        })?;
        Ok(from + found)
    }

    /// Returns the line where the call that starts in line `start` returns. Fails if the call
    /// failed.
    fn find_return_line(&self, start: usize) -> Result<usize> {
        let thread = self.calls[start].thread;
        let end = if self.calls[start].text.ends_with("<unfinished ...>") {
            let next = start + 1;
            self.find(next, |line| line.thread == thread && line.text.contains("resumed>"))?
        } else {
            start
        };
        ensure!(self.calls[end].text.ends_with("= 0"), "it failed: {}", self.calls[end].text);
        Ok(end)
    }

    fn format_lines(&self, from: usize, to: usize) -> String {
        let lines = self.calls[from..=to].iter();
        lines.map(|line| format!("{} {}\n", line.thread, line.text)).collect()
    }
}
