//! Tests the long-running commands (`lock`, `elect`, `make-mirror`, and `watch` with a program),
//! including their signal handling and exit codes. `coracle ctl` and `etcdctl` must behave the
//! same, so both are tested.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;

use anyhow::{Context, Result, bail, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::http::HttpClient;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

#[derive(Clone, Copy, Debug)]
enum Program {
    Etcdctl,
    Coracle,
}

const BOTH_PROGRAMS: [Program; 2] = [Program::Etcdctl, Program::Coracle];

impl Program {
    fn command(self, cluster: &Cluster) -> Result<Command> {
        let mut command = match self {
            Program::Etcdctl => commands::etcdctl(EtcdctlRelease::V35)?,
            Program::Coracle => {
                let mut command = commands::isolated(programs::coracle()?);
                // The output matches etcdctl's exactly only if the binary is invoked as `etcdctl`.
                command.arg0("etcdctl").envs(commands::timeout_variables());
                command
            }
        };
        command.env("ETCDCTL_ENDPOINTS", cluster.endpoints());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok(command)
    }

    /// How many watchers a holder or a waiter has on its own key.
    fn own_key_watchers(self) -> usize {
        usize::from(matches!(self, Program::Coracle))
    }

    /// Runs a command to completion.
    fn run<S: AsRef<OsStr>>(self, cluster: &Cluster, arguments: &[S]) -> Result<Output> {
        Ok(self.command(cluster)?.args(arguments).output()?)
    }

    fn start(self, cluster: &Cluster, arguments: &[&str]) -> Result<RunningCommand> {
        let mut child = self.command(cluster)?.args(arguments).spawn()?;
        let stdout = BufReader::new(child.stdout.take().context("its output is a pipe")?);
        Ok(RunningCommand { child, stdout })
    }
}

/// A running command, which is killed when this value is dropped.
struct RunningCommand {
    child: Child,
    stdout: BufReader<std::process::ChildStdout>,
}

impl RunningCommand {
    /// Reads the next line of output.
    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        ensure!(line.ends_with('\n'), "it ended with {line:?}");
        Ok(line.trim_end_matches('\n').to_owned())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.child.id())?).context("a process has an id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Stops the process until it gets `SIGCONT`, and waits until it has stopped.
    fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let changed = waitpid(Some(Pid::from_child(&self.child)), WaitOptions::UNTRACED)?;
        ensure!(changed.is_some_and(|(_, status)| status.stopped()), "it has ended");
        Ok(())
    }

    /// Waits for the process to exit; returns its exit status and stderr.
    fn wait_for_exit(&mut self) -> Result<(ExitStatus, String)> {
        let mut error_output = String::new();
        let stderr = self.child.stderr.as_mut().context("its errors are a pipe")?;
        stderr.read_to_string(&mut error_output)?;
        Ok((self.child.wait()?, error_output))
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn utf8_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the keys that start with `prefix`.
fn keys_with_prefix(cluster: &Cluster, prefix: &str) -> Result<Vec<String>> {
    let listed = Program::Coracle.run(cluster, &["get", prefix, "--prefix", "--keys-only"])?;
    let lines = utf8_lossy(&listed.stdout).lines().map(str::to_owned).collect::<Vec<_>>();
    Ok(lines.into_iter().filter(|line| !line.is_empty()).collect())
}

fn wait_for_keys(cluster: &Cluster, prefix: &str, count: usize) -> Result<()> {
    eventually(&format!("{count} keys below {prefix}"), || {
        Ok(keys_with_prefix(cluster, prefix)?.len() == count)
    })
}

/// Waits until the member has `count` watchers. A command that is queued for a lock or election has
/// no request in flight once it watches its predecessor's key. Waiting for the command's own key to
/// appear is not enough: at that point a signal still makes etcdctl log a cancelled request, and
/// may leave the key behind.
fn wait_for_watchers(cluster: &Cluster, count: usize) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let line = format!("\netcd_debugging_mvcc_watcher_total {count}\n");
    eventually(&format!("{count} watchers"), || {
        Ok(runtime.block_on(client.get("/metrics"))?.text().contains(&line))
    })
}

/// Puts a key with retries, because the surviving members may first have to elect a leader.
fn put(program: Program, cluster: &Cluster, key: &str, value: &str) -> Result<()> {
    eventually("a put", || {
        let response = program.run(cluster, &["put", key, value])?;
        Ok(response.status.success().then_some(()).context(utf8_lossy(&response.stderr)))
    })
}

fn with_both_programs(test: impl Fn(Program, &Cluster) -> Result<()>) {
    for program in BOTH_PROGRAMS {
        let cluster = Cluster::start(ServerKind::Coracle, 1).expect("a cluster starts");
        if let Err(error) = test(program, &cluster) {
            panic!("{program:?}: {error:#}");
        }
    }
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_02_a_lock_is_held_until_a_signal() {
    with_both_programs(|program, cluster| {
        for signal in [Signal::INT, Signal::TERM] {
            let mut holder = program.start(cluster, &["lock", "l"])?;
            let key = holder.read_line()?;
            ensure!(key.starts_with("l/") && holder.read_line()?.is_empty(), "{key}");
            let mut waiting = program.start(cluster, &["lock", "l"])?;
            wait_for_keys(cluster, "l/", 2)?;
            wait_for_watchers(cluster, 1 + 2 * program.own_key_watchers())?;
            waiting.signal(signal)?;
            let (status, error_text) = waiting.wait_for_exit()?;
            ensure!(status.code() == Some(1), "{status}");
            ensure!(error_text == "Error: context canceled\n", "{error_text}");
            wait_for_keys(cluster, "l/", 1)?;
            wait_for_watchers(cluster, program.own_key_watchers())?;
            holder.signal(signal)?;
            let (status, error_text) = holder.wait_for_exit()?;
            ensure!(status.success() && error_text.is_empty(), "{status} {error_text}");
            ensure!(keys_with_prefix(cluster, "l/")?.is_empty(), "the lock is still held");
        }
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_02_lock_runs_a_program_and_propagates_its_exit_code() {
    with_both_programs(|program, cluster| {
        for (script, code, error_text) in [
            ("true", 0, ""),
            ("exit 7", 7, "Error: exit status 7\n"),
            ("kill -9 $$", 255, "Error: signal: killed\n"),
        ] {
            let ended = program.run(cluster, &["lock", "l", "--", "sh", "-c", script])?;
            ensure!(ended.status.code() == Some(code), "{script}: {}", ended.status);
            ensure!(
                utf8_lossy(&ended.stderr) == error_text,
                "{script}: {}",
                utf8_lossy(&ended.stderr)
            );
            ensure!(
                keys_with_prefix(cluster, "l/")?.is_empty(),
                "{script}: the lock is still held"
            );
        }
        let script = "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV";
        let ended = program.run(cluster, &["lock", "l", "--ttl=60", "--", "sh", "-c", script])?;
        let printed = utf8_lossy(&ended.stdout);
        let (key, revision) = printed.trim().split_once(' ').context("two words")?;
        ensure!(key.starts_with("l/") && revision.parse::<i64>()? > 1, "{printed}");
        let ended = program.run(cluster, &["lock", "l", "no-such-program"])?;
        let missing = "Error: exec: \"no-such-program\": executable file not found in $PATH\n";
        ensure!(utf8_lossy(&ended.stderr) == missing, "{}", utf8_lossy(&ended.stderr));
        ensure!(ended.status.code() == Some(1));
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd's tools"]
fn cc_03_a_leader_is_elected_observed_and_replaced() {
    with_both_programs(|program, cluster| {
        let mut observer = program.start(cluster, &["elect", "-l", "e"])?;
        let mut first = program.start(cluster, &["elect", "e", "one"])?;
        let key = first.read_line()?;
        ensure!(key.starts_with("e/") && first.read_line()? == "one", "{key}");
        ensure!(observer.read_line()? == key && observer.read_line()? == "one");
        let mut second = program.start(cluster, &["elect", "e", "two"])?;
        let mut third = program.start(cluster, &["elect", "e", "three"])?;
        wait_for_keys(cluster, "e/", 3)?;
        wait_for_watchers(cluster, 3 + 3 * program.own_key_watchers())?;
        third.signal(Signal::INT)?;
        let (status, error_text) = third.wait_for_exit()?;
        ensure!(status.code() == Some(1), "{status}");
        ensure!(error_text == "Error: context canceled\n", "{error_text}");
        first.signal(Signal::INT)?;
        let (status, error_text) = first.wait_for_exit()?;
        ensure!(status.success(), "{status} {error_text}");
        ensure!(second.read_line()? != key && second.read_line()? == "two");
        ensure!(observer.read_line()? != key && observer.read_line()? == "two");
        observer.signal(Signal::TERM)?;
        let (status, error_text) = observer.wait_for_exit()?;
        ensure!(status.success(), "{status} {error_text}");
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_06_a_watch_runs_a_program_for_each_event() {
    with_both_programs(|program, cluster| {
        let script = "echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE";
        let words = ["watch", "w", "--rev=1", "--prefix", "--", "sh", "-c", script];
        let mut watch = program.start(cluster, &words)?;
        program.run(cluster, &["put", "w1", "a b"])?;
        program.run(cluster, &["del", "w1"])?;
        let mut lines = Vec::new();
        while lines.len() < 2 {
            let line = watch.read_line()?;
            if line.starts_with('"') {
                lines.push(line);
            }
        }
        ensure!(lines == ["\"PUT\" \"w1\" \"a b\"", "\"DELETE\" \"w1\" \"\""], "{lines:?}");
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn ctl_06_a_watch_resumes_after_its_member_restarts() {
    for program in BOTH_PROGRAMS {
        for kind in [ServerKind::Etcd, ServerKind::Coracle] {
            let watched = check_watch_resumes(program, kind);
            watched.unwrap_or_else(|error| panic!("{program:?} at {kind:?}: {error:#}"));
        }
    }
}

fn check_watch_resumes(program: Program, kind: ServerKind) -> Result<()> {
    let mut cluster = Cluster::start(kind, 1)?;
    let mut watch = program.start(&cluster, &["watch", "w", "--rev=1"])?;
    for value in ["before", "after"] {
        program.run(&cluster, &["put", "w", value])?;
        let event = [watch.read_line()?, watch.read_line()?, watch.read_line()?];
        ensure!(event == ["PUT", "w", value], "{event:?}");
        if value == "before" {
            cluster.stop(0)?;
            cluster.restart(0)?;
            cluster.wait_healthy()?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_06_watch_and_keep_alive_fail_over_to_another_member() {
    thread::scope(|scope| {
        for program in BOTH_PROGRAMS {
            scope.spawn(move || {
                check_stream_failover(program)
                    .unwrap_or_else(|error| panic!("{program:?}: {error:#}"));
            });
        }
    });
}

#[test]
fn ctl_06_streams_skip_a_learner_while_the_voter_is_down() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let mut add = Program::Coracle.command(&cluster)?;
    let learner = cluster.join(|url| {
        let added = add.args(["member", "add", "n2", "--learner", "--peer-urls", url]).output()?;
        added.status.success().then_some(()).context(utf8_lossy(&added.stderr))
    })?;
    let is_rejected = |endpoints: &str, verb: &str| {
        let mut command = Program::Coracle.command(&cluster)?;
        let output = command.env("ETCDCTL_ENDPOINTS", endpoints).args([verb, "w"]).output()?;
        Ok(utf8_lossy(&output.stderr).contains("rpc not supported for learner"))
    };
    let address = cluster.client_address(learner);
    eventually("only learners", || is_rejected(&format!("{address},{address}"), "get"))?;
    assert!(is_rejected(&address, "watch")?);
    assert!(is_rejected(&format!("{address},{address}"), "watch")?);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut client = HttpClient::new(&address);
    let mut probes = || -> Result<u64> {
        let metrics = runtime.block_on(client.get("/metrics"))?.text();
        let mut lines =
            metrics.lines().filter(|line| line.starts_with("grpc_server_started_total"));
        let line = lines.find(|line| line.contains("grpc_method=\"Check\""));
        Ok(line.and_then(|line| line.rsplit(' ').next()).context("no health checks")?.parse()?)
    };
    let mut watch = Program::Coracle.start(&cluster, &["watch", "w", "--rev=1"])?;
    put(Program::Coracle, &cluster, "w", "before")?;
    assert_eq!(
        [watch.read_line()?, watch.read_line()?, watch.read_line()?],
        ["PUT", "w", "before"]
    );
    let before = probes()?;
    cluster.kill(0)?;
    eventually("a watch at the learner", || Ok(probes()? > before))?;
    // A member without a leader cancels watches, so pause the client to keep it from reconnecting
    // during the election.
    watch.pause()?;
    cluster.restart(0)?;
    put(Program::Coracle, &cluster, "w", "after")?;
    watch.signal(Signal::CONT)?;
    assert_eq!([watch.read_line()?, watch.read_line()?, watch.read_line()?], ["PUT", "w", "after"]);
    drop(watch);

    // `get --stream` never reopens its stream. It probes the learner once when it connects, and
    // again before it opens the stream.
    cluster.pause(0)?;
    let before = probes()?;
    let mut get = Program::Coracle.start(&cluster, &["get", "w", "--stream"])?;
    eventually("two probes of the learner", || Ok(probes()? >= before + 2))?;
    cluster.resume(0)?;
    assert_eq!([get.read_line()?, get.read_line()?], ["w", "after"]);
    Ok(())
}

/// Returns the `endpoint status` of each of `members`.
fn statuses(cluster: &Cluster, members: &[usize]) -> Result<Vec<serde_json::Value>> {
    let endpoints = Vec::from_iter(members.iter().map(|index| cluster.client_address(*index)));
    let mut command = Program::Coracle.command(cluster)?;
    command.env("ETCDCTL_ENDPOINTS", endpoints.join(","));
    let json = commands::run(command.args(["endpoint", "status", "-w", "json"]))?;
    let all: Vec<serde_json::Value> = serde_json::from_str(&json)?;
    Ok(all.into_iter().map(|mut one| one["Status"].take()).collect())
}

/// Transfers leadership to member `index`, and waits until all members know the new leader.
fn make_leader(cluster: &Cluster, index: usize) -> Result<()> {
    let id = statuses(cluster, &[index])?[0]["header"]["member_id"].as_u64().context("an ID")?;
    let moved = Program::Coracle.run(cluster, &["move-leader", &format!("{id:x}")])?;
    ensure!(moved.status.success(), "{}", utf8_lossy(&moved.stderr));
    let is_known = || Ok(statuses(cluster, &[0, 1, 2])?.iter().all(|it| it["leader"] == id));
    eventually("the new leader", is_known)
}

/// Waits until `members` agree that one of them is the leader.
fn wait_for_leader_among(cluster: &Cluster, members: &[usize]) -> Result<()> {
    eventually("a new leader", || {
        let all = statuses(cluster, members)?;
        let leads = |id: serde_json::Value| all.iter().all(|status| status["leader"] == id);
        Ok(all.iter().any(|status| leads(status["header"]["member_id"].clone())))
    })
}

/// Returns the member that serves the only watch.
fn member_serving_watch(cluster: &Cluster) -> Result<usize> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for index in 0..3 {
        let mut client = HttpClient::new(&cluster.client_address(index));
        let metrics = runtime.block_on(client.get("/metrics"))?;
        if metrics.text().contains("\netcd_debugging_mvcc_watcher_total 1\n") {
            return Ok(index);
        }
    }
    bail!("no member has the watch")
}

/// Makes the member that serves the watch the leader, kills it, and checks that the watch and a
/// keep-alive fail over.
fn check_stream_failover(program: Program) -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
    let granted = utf8_lossy(&program.run(&cluster, &["lease", "grant", "15"])?.stdout);
    let lease = granted.split(' ').nth(1).context("a lease")?.to_owned();
    let mut keep_alive = program.start(&cluster, &["lease", "keep-alive", &lease])?;
    keep_alive.read_line()?;
    let mut watch = program.start(&cluster, &["watch", "w", "--rev=1"])?;
    let see = |watch: &mut RunningCommand, cluster: &Cluster, value: &str| {
        put(program, cluster, "w", value)?;
        let event = [watch.read_line()?, watch.read_line()?, watch.read_line()?];
        ensure!(event == ["PUT", "w", value], "{event:?}");
        Ok(())
    };
    see(&mut watch, &cluster, "before")?;
    let leader = member_serving_watch(&cluster)?;
    make_leader(&cluster, leader)?;
    // As with etcd, a watch is cancelled if it reconnects during an election (see the next test),
    // so pause its process until the election is over. The keep-alive continues throughout.
    watch.pause()?;
    cluster.kill(leader)?;
    wait_for_leader_among(&cluster, &[(leader + 1) % 3, (leader + 2) % 3])?;
    watch.signal(Signal::CONT)?;
    see(&mut watch, &cluster, "after")?;
    // One of these lines may have been printed before the leader was killed. The rest show that the
    // lease outlives its TTL, which spans three keep-alive intervals.
    for _ in 0..5 {
        let line = keep_alive.read_line()?;
        ensure!(line.contains("keepalived with TTL(15)"), "{line}");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_06_a_member_without_a_leader_cancels_a_watch() {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &[DEFAULT_ELECTION_TIMEOUT])
        .expect("a cluster starts");
    for other in [1, 2] {
        cluster.kill(other).expect("it is killed");
    }
    for program in BOTH_PROGRAMS {
        let mut watch = program.command(&cluster).expect("it is there");
        watch.env("ETCDCTL_ENDPOINTS", cluster.client_address(0)).args(["watch", "w"]);
        let ended = watch.output().expect("it runs");
        let canceled = "watch was canceled (etcdserver: no leader)\n\
                        Error: watch is canceled by the server\n";
        assert_eq!((ended.status.code(), utf8_lossy(&ended.stderr).as_str()), (Some(5), canceled));
    }
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_01_a_paused_member_is_skipped() {
    let cluster = Cluster::start(ServerKind::Coracle, 3).expect("a cluster starts");
    cluster.pause(0).expect("it is paused");
    for program in BOTH_PROGRAMS {
        put(program, &cluster, "a", "1").unwrap_or_else(|error| panic!("{program:?}: {error:#}"));
        let get = program.run(&cluster, &["get", "a", "--dial-timeout=0"]).expect("it runs");
        assert_eq!(utf8_lossy(&get.stdout), "a\n1\n", "{program:?}: {}", utf8_lossy(&get.stderr));
    }
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_10_a_mirror_receives_the_keys_and_their_changes() {
    with_both_programs(|program, cluster| {
        let target = Cluster::start(ServerKind::Coracle, 1)?;
        for n in 0..5 {
            program.run(cluster, &["put", &format!("m/{n}"), &format!("v{n}")])?;
        }
        program.run(cluster, &["put", "other", "x"])?;
        let destination = target.client_address(0);
        let words = ["make-mirror", "--prefix=m/", "--dest-prefix=copy/", &destination];
        let mirror = program.start(cluster, &words)?;
        wait_for_keys(&target, "copy/", 5)?;
        program.run(cluster, &["put", "m/9", "later"])?;
        program.run(cluster, &["del", "m/0"])?;
        program.run(cluster, &["del", "m/1"])?;
        wait_for_keys(&target, "copy/", 4)?;
        let copied = Program::Coracle.run(&target, &["get", "", "--prefix"])?;
        let expected = "copy/2\nv2\ncopy/3\nv3\ncopy/4\nv4\ncopy/9\nlater\n";
        ensure!(utf8_lossy(&copied.stdout) == expected, "{}", utf8_lossy(&copied.stdout));
        drop(mirror);
        Ok(())
    });
}

#[test]
fn mnt_09_a_downgrade_is_validated_enabled_and_cancelled() {
    let cluster = Cluster::start(ServerKind::Coracle, 1).expect("a cluster starts");
    let run = |arguments: &[&str]| {
        let words = [&["downgrade"], arguments].concat();
        let ended = Program::Coracle.run(&cluster, &words).expect("it runs");
        (ended.status.code().unwrap_or(-1), utf8_lossy(&ended.stdout) + &utf8_lossy(&ended.stderr))
    };
    let done = |what: &str| (0, format!("Downgrade {what} success, cluster version 3.7\n"));
    let rejected = |code, text: &str| (code, format!("Error: {text}\n"));
    let wait_for = |condition: &dyn Fn() -> bool, what: &str| {
        eventually(what, || Ok(condition())).expect("the version changes");
    };
    wait_for(&|| run(&["validate", "3.6"]) == done("validate"), "a version");
    assert_eq!(run(&["validate"]), rejected(128, "TARGET_VERSION not provided"));
    assert_eq!(run(&["enable", "3.6", "3.5"]), rejected(128, "too many arguments"));
    let invalid = "etcdserver: invalid downgrade target version";
    assert_eq!(run(&["validate", "3.5"]), rejected(1, invalid));
    assert_eq!(run(&["enable", "3.6"]), done("enable"));
    // The cluster version is lowered immediately, although the members still run a newer release.
    let busy = rejected(1, "etcdserver: cluster has a downgrade job in progress");
    wait_for(&|| run(&["validate", "3.5"]) == busy, "the lower version");
    let (code, printed) = run(&["cancel", "-w", "json"]);
    assert!(code == 0 && printed.contains(",\"version\":\"3."), "{printed}");
    // The version is raised again, because all members run the newer release.
    wait_for(&|| run(&["validate", "3.6"]) == done("validate"), "the higher version");
    assert_eq!(run(&["cancel"]), done("cancel"));
}

#[test]
fn auth_03_a_signed_token_replaces_a_password() {
    let key = std::path::absolute("data/keys/jwt-P-521.pem").expect("a current folder");
    let flag = format!("--auth-token=jwt,sign-method=ES512,priv-key={}", key.display());
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&flag]);
    let cluster = cluster.expect("a cluster starts");
    let run = |words: &str| {
        let words: Vec<_> = words.split_whitespace().collect();
        let ended = Program::Coracle.run(&cluster, &words).expect("it runs");
        (ended.status.code(), utf8_lossy(&ended.stdout), utf8_lossy(&ended.stderr))
    };
    for words in ["user add root:secret", "user grant-role root root", "auth enable"] {
        assert_eq!(run(words).0, Some(0), "{words}");
    }
    let body = "{\"name\":\"root\",\"password\":\"secret\"}";
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let response = runtime.expect("a runtime").block_on(async {
        HttpClient::new(&cluster.client_address(0)).post("/v3/auth/authenticate", body).await
    });
    let response = response.expect("an answer").json();
    let token = response["token"].as_str().expect("a token");
    assert_eq!(run(&format!("--auth-jwt-token={token} put a 1")).1, "OK\n");
    let (code, _, stderr) = run(&format!("--auth-jwt-token=x{token} put a 1"));
    assert_eq!((code, stderr.as_str()), (Some(1), "Error: etcdserver: invalid auth token\n"));
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_01_client_and_server_each_enforce_a_request_size_limit() {
    with_both_programs(|program, cluster| {
        let put = |length: usize| -> Result<Output> {
            let mut command = program.command(cluster)?;
            let mut child = command.args(["put", "k"]).stdin(Stdio::piped()).spawn()?;
            let mut stdin = child.stdin.take().context("its input is a pipe")?;
            stdin.write_all(&vec![b'v'; length])?;
            drop(stdin);
            Ok(child.wait_with_output()?)
        };
        let limit = 2 * 1024 * 1024;
        // The key and the protobuf encoding take eight bytes.
        let never_sent = "trying to send message larger than max (2097160 vs. 2097152)";
        let never_sent = format!("rpc error: code = ResourceExhausted desc = {never_sent}");
        let rejected = "Error: etcdserver: request is too large\n".to_owned();
        for (length, error_text) in [(limit - 100, rejected), (limit, never_sent)] {
            let output = put(length)?;
            let stderr = utf8_lossy(&output.stderr);
            ensure!(output.status.code() == Some(1) && stderr.contains(&error_text), "{stderr}");
        }
        Ok(())
    });
}

#[test]
fn ctl_11_shells_accept_their_completion_scripts() {
    let cluster = Cluster::start(ServerKind::Coracle, 1).expect("a cluster starts");
    for shell in ["bash", "zsh", "fish", "powershell"] {
        let made = Program::Coracle.run(&cluster, &["completion", shell]).expect("it runs");
        assert!(made.status.success() && made.stdout.len() > 1_000, "{shell}");
        if shell == "bash" {
            let ask = "COMP_WORDS=(etcdctl member li); COMP_CWORD=2; _etcdctl etcdctl li member; \
                       echo ${COMPREPLY[*]}";
            let script = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(&script, [&made.stdout, ask.as_bytes()].concat()).expect("writable");
            let completed = Command::new("bash").arg(script.path()).output().expect("bash");
            assert_eq!(
                utf8_lossy(&completed.stdout),
                "list\n",
                "{}",
                utf8_lossy(&completed.stderr)
            );
        }
        // In zsh, this completes files, and flags after them.
        assert_eq!(utf8_lossy(&made.stdout).contains("'*:arguments:_files'"), shell == "zsh");
    }
    let rejected = Program::Coracle.run(&cluster, &["completion", "tcsh"]).expect("it runs");
    assert_eq!(rejected.status.code(), Some(128));
}

#[test]
#[ignore = "needs etcd's tools"]
fn auth_03_an_expired_token_is_replaced() -> Result<()> {
    let flags = ["--auth-token-ttl=5"];
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        let words: Vec<_> = line.split(' ').collect();
        let output = Program::Coracle.run(&cluster, &words)?;
        ensure!(output.status.success(), "{line}: {output:?}");
    }
    for program in BOTH_PROGRAMS {
        // The token expires while the command holds the lock, so releasing the lock needs a new
        // token.
        let output = program
            .run(&cluster, &["--user=root:pw", "lock", "name", "--ttl=600", "sleep", "6"])?;
        ensure!(output.status.success(), "{program:?}: {output:?}");
        let held = program.run(&cluster, &["--user=root:pw", "get", "--prefix", "name"])?;
        ensure!(held.status.success() && held.stdout.is_empty(), "{program:?}: {held:?}");
    }
    Ok(())
}

/// Extracts the result lines from the output of `check`, with numbers masked and the progress bar
/// removed.
fn parse_check_results(output: &Output) -> Result<Vec<String>> {
    let number = regex::Regex::new(r"\d+(\.\d+)?")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let words = text.split(['\n', '\r']).filter_map(|line| {
        // etcdctl prints the "Slowest" and "Stddev" failures without a "FAIL" prefix.
        let beginnings = ["PASS", "FAIL", "Slowest", "Stddev"];
        let verdict = beginnings.iter().filter_map(|word| line.find(word)).min()?;
        Some(number.replace_all(&line[verdict..], "#").into_owned())
    });
    Ok(words.collect())
}

/// Checks that a command has left no keys behind.
fn ensure_no_keys_remain(cluster: &Cluster) -> Result<()> {
    let left = Program::Etcdctl.run(cluster, &["get", "", "--prefix", "--keys-only"])?;
    ensure!(left.stdout.is_empty(), "keys are left: {}", String::from_utf8_lossy(&left.stdout));
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn ctl_08_ctl_09_a_check_requires_an_empty_prefix_and_a_known_load() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    for check in ["perf", "datascale"] {
        let key = format!("/etcdctl-check-{check}/left");
        ensure!(Program::Etcdctl.run(&cluster, &["put", &key, "x"])?.status.success());
        for arguments in [&["check", check][..], &["check", check, "--load=huge"]] {
            let [expected, actual] = BOTH_PROGRAMS.map(|program| program.run(&cluster, arguments));
            let (expected, actual) = (expected?, actual?);
            let stderr = |output: &Output| String::from_utf8_lossy(&output.stderr).into_owned();
            ensure!(!expected.status.success(), "{arguments:?}");
            ensure!(actual.status.code() == expected.status.code(), "{arguments:?}: {actual:?}");
            ensure!(
                stderr(&actual) == stderr(&expected),
                "{arguments:?}: {actual:?}, {expected:?}"
            );
        }
    }
    Ok(())
}

/// Long-running `check` tests. etcdctl fixes the size of their workloads.
mod long {
    use super::*;

    /// Runs `check perf`, which writes for a minute, with both programs concurrently, each against
    /// its own server. The check may fail on a busy machine; the program must then report the
    /// failure.
    #[test]
    #[ignore = "needs --long and etcd's tools"]
    fn ctl_08_check_perf_reports_like_etcdctl() -> Result<()> {
        let runs = thread::scope(|scope| {
            let runs = BOTH_PROGRAMS.map(|program| {
                scope.spawn(move || -> Result<Output> {
                    let cluster =
                        Cluster::start_with(ServerKind::Coracle, 1, &["--unsafe-no-fsync"])?;
                    let output = program.run(&cluster, &["check", "perf", "--auto-compact"])?;
                    ensure_no_keys_remain(&cluster)?;
                    Ok(output)
                })
            });
            runs.map(|run| run.join().expect("no panic"))
        });
        for (program, output) in BOTH_PROGRAMS.iter().zip(runs) {
            let output = output?;
            let verdict = parse_check_results(&output)?;
            let [good, bad] = [
                [
                    "PASS: Throughput is # writes/s",
                    "PASS: Slowest request took #s",
                    "PASS: Stddev is #s",
                ],
                [
                    "FAIL: Throughput too low: # writes/s",
                    "Slowest request took too long: #s",
                    "Stddev too high: #s",
                ],
            ];
            ensure!(verdict.len() == 4, "{program:?}: {verdict:?}");
            let passed = verdict.iter().all(|line| line.starts_with("PASS"));
            for (index, line) in verdict[..3].iter().enumerate() {
                ensure!(
                    [good[index], bad[index]].contains(&line.as_str()),
                    "{program:?}: {verdict:?}"
                );
            }
            ensure!(verdict[3] == if passed { "PASS" } else { "FAIL" }, "{program:?}: {verdict:?}");
            let code = output.status.code();
            ensure!(code == Some(if passed { 0 } else { 1 }), "{program:?}: {code:?}, {verdict:?}");
        }
        Ok(())
    }

    #[test]
    #[ignore = "needs --long and etcd's tools"]
    fn ctl_09_check_datascale_measures_the_memory_of_10000_keys() -> Result<()> {
        for program in BOTH_PROGRAMS {
            let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--unsafe-no-fsync"])?;
            let output = program.run(&cluster, &["check", "datascale", "--auto-defrag"])?;
            let verdict = parse_check_results(&output)?;
            ensure!(
                output.status.success()
                    && verdict == ["PASS: Approximate system memory used : # MB."],
                "{program:?}: {output:?}"
            );
            let text = String::from_utf8_lossy(&output.stdout);
            let start = "Start data scale check for work load [10000 key-value pairs, 1024 bytes \
                         per key-value, 50 concurrent clients].";
            ensure!(text.starts_with(start), "{program:?}: {text}");
            ensure_no_keys_remain(&cluster)?;
        }
        Ok(())
    }
}

#[test]
#[ignore = "needs etcd"]
fn coracle_ctl_explains_a_tls_connection_to_a_plaintext_port() -> Result<()> {
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let cluster = Cluster::start(kind, 1)?;
        let address = cluster.client_address(0);
        let mut command = commands::coracle_ctl()?;
        command.arg(format!("--endpoints=https://{address}")).args(["watch", "a"]);
        let mut watch =
            coracle_tests::subprocess::ChildGuard(command.stderr(Stdio::piped()).spawn()?);
        let stderr = BufReader::new(watch.0.stderr.take().context("its output is a pipe")?);
        let expected = format!(
            "cannot connect to https://{address}: the server does not use TLS; use http://{address}"
        );
        assert_eq!(stderr.lines().next().transpose()?, Some(expected));
    }
    Ok(())
}
