//! Tests the server as a process: its exit codes and error messages, compared with etcd's, and its
//! notifications to systemd.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{ServerKind, http_get};
use coracle_tests::member::Member;
use coracle_tests::programs;
use coracle_tests::subprocess::{ChildGuard, coracle_as_etcd, free_port};
use coracle_tests::tls::client::Client;
use coracle_tests::tls::pki::Pki;
use coracle_tests::wait::{DEADLINE, eventually};
use rustix::process::{Pid, Signal, kill_process};

fn run_with_env(
    mut command: Command,
    arguments: &[&str],
    variables: &[(&str, &str)],
) -> Result<Output> {
    Ok(command.args(arguments).envs(variables.iter().copied()).output()?)
}

/// Returns the `msg` and `error` fields of each log line that has an error.
fn logged_errors(output: &Output) -> Vec<(String, String)> {
    let text = String::from_utf8_lossy(&output.stderr);
    let lines =
        text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let msg_and_error = |line: serde_json::Value| {
        Some((line["msg"].as_str()?.to_owned(), line["error"].as_str()?.to_owned()))
    };
    lines.filter_map(msg_and_error).collect()
}

/// Invalid command lines must cause the same exit code and error message as with etcd 3.5.
#[test]
#[ignore = "needs etcd"]
fn cfg_03_cfg_04_invalid_flags_cause_etcds_errors() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let url = format!("http://127.0.0.1:{}", free_port()?);
    let client = format!("--listen-client-urls={url}");
    let advertised = format!("--advertise-client-urls={url}");
    let peer = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port()?);
    let another =
        ["--name=a", "--initial-cluster=b=http://127.0.0.1:1", &client, &advertised, &peer];
    for (arguments, variables) in [
        (&["--nonsense"][..], &[][..]),
        (&["--max-txn-ops=x"], &[]),
        (&["--pre-vote=maybe"], &[]),
        (&["---x"], &[]),
        (&["-=x"], &[]),
        (&["--initial-cluster-state=foo"], &[]),
        (&["--heartbeat-interval=0"], &[]),
        (&["--election-timeout=100"], &[]),
        (&["--election-timeout=60000"], &[]),
        (&["--listen-client-urls=http://127.0.0.1:1"], &[]),
        (&["--listen-peer-urls=http://example.com:1"], &[]),
        (&["--initial-advertise-peer-urls=http://:1"], &[]),
        (&["--auto-compaction-mode=foo"], &[]),
        (&["--logger=foo"], &[]),
        (&["--log-outputs=foo,default"], &[]),
        (&["--enable-log-rotation"], &[]),
        (&["--config-file=/nonexistent"], &[]),
        (&["--name=a"], &[("ETCD_NAME", "b")]),
        (&[], &[("ETCD_MAX_TXN_OPS", "x")]),
        (&[], &[("ETCD_LISTEN_PEER_URLS", "foo")]),
        (&another, &[]),
    ] {
        let arguments = [arguments, &["--log-level=info"]].concat();
        let mut etcd = Command::new(programs::etcd()?);
        etcd.current_dir(dir.path());
        let etcd = run_with_env(etcd, &arguments, variables)?;
        let mut coracle = coracle_as_etcd(dir.path())?;
        coracle.current_dir(dir.path());
        let coracle = run_with_env(coracle, &arguments, variables)?;
        assert_eq!(coracle.status.code(), etcd.status.code(), "{arguments:?}");
        if etcd.status.code() == Some(2) {
            let first = |output: &Output| {
                String::from_utf8_lossy(&output.stderr).lines().next().map(str::to_owned)
            };
            assert_eq!(first(&coracle), first(&etcd), "{arguments:?}");
        } else {
            // etcd logs the error a second time before it exits.
            let (ours, theirs) = (logged_errors(&coracle), logged_errors(&etcd));
            let is_theirs = ours.iter().all(|line| theirs.contains(line));
            assert!(is_theirs && ours.is_empty() == theirs.is_empty(), "{ours:?}, not {theirs:?}");
        }
        let _ = fs::remove_dir_all(dir.path().join("default.etcd"));
        let _ = fs::remove_dir_all(dir.path().join("a.etcd"));
    }
    Ok(())
}

#[test]
fn cfg_03_version_and_help_succeed() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let version = run_with_env(coracle_as_etcd(dir.path())?, &["--version"], &[])?;
    let text = String::from_utf8(version.stdout)?;
    let heads: Vec<_> = text.lines().filter_map(|line| line.split(": ").next()).collect();
    assert_eq!(heads, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    let help = run_with_env(coracle_as_etcd(dir.path())?, &["--help"], &[])?;
    ensure!(help.status.success() && !help.stdout.is_empty() && !help.stderr.is_empty());
    Ok(())
}

/// Starts the server as `etcd` with the command line of kubeadm's static pod, changing only paths
/// and ports. It must notify systemd, serve probes without a client certificate, require one from
/// other clients, and log the expected lines.
#[test]
#[ignore = "needs etcd's tools"]
fn cfg_05_tls_01_server_starts_with_kubeadms_command_line() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let pki = Pki::new()?;
    let (client, peer, metrics) = (free_port()?, free_port()?, free_port()?);
    let data = dir.path().join("data");
    let log = dir.path().join("etcd.log");
    let notify = UnixDatagram::bind(dir.path().join("notify"))?;
    notify.set_read_timeout(Some(DEADLINE))?;
    let mut command = coracle_as_etcd(dir.path())?;
    let child = command
        .args([
            format!("--advertise-client-urls=https://127.0.0.1:{client}"),
            pki.expand("--cert-file=$D/server.pem"),
            "--client-cert-auth=true".to_owned(),
            format!("--data-dir={}", data.display()),
            "--experimental-initial-corrupt-check=true".to_owned(),
            "--experimental-watch-progress-notify-interval=5s".to_owned(),
            format!("--initial-advertise-peer-urls=https://127.0.0.1:{peer}"),
            format!("--initial-cluster=control-plane=https://127.0.0.1:{peer}"),
            pki.expand("--key-file=$D/server.key"),
            format!("--listen-client-urls=https://127.0.0.1:{client},https://127.0.0.2:{client}"),
            format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
            format!("--listen-peer-urls=https://127.0.0.1:{peer}"),
            "--name=control-plane".to_owned(),
            pki.expand("--peer-cert-file=$D/peer.pem"),
            "--peer-client-cert-auth=true".to_owned(),
            pki.expand("--peer-key-file=$D/peer.key"),
            pki.expand("--peer-trusted-ca-file=$D/ca.pem"),
            "--snapshot-count=10000".to_owned(),
            pki.expand("--trusted-ca-file=$D/ca.pem"),
            format!("--log-outputs=stderr,{}", log.display()),
        ])
        .env("NOTIFY_SOCKET", dir.path().join("notify"))
        .stderr(Stdio::null())
        .spawn()?;
    let mut child = ChildGuard(child);
    let mut message = [0; 64];
    let length = loop {
        // Retry on EINTR, which occurs if this process is stopped and then continued.
        match notify.recv(&mut message) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            received => break received.context("READY=1")?,
        }
    };
    assert_eq!(&message[..length], b"READY=1");
    for (path, body) in [("/livez", "ok"), ("/readyz", "ok"), ("/health", "\"health\":\"true\"")] {
        let response = http_get(&format!("127.0.0.1:{metrics}"), path)?;
        ensure!(response.contains(body), "{path}: {response}");
    }
    let endpoint = format!("https://127.0.0.1:{client}");
    let with = pki.expand("--cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key");
    Client::Etcdctl35.check_access(&endpoint, &with, true)?;
    let without =
        Client::Etcdctl35.check_access(&endpoint, &pki.expand("--cacert=$D/ca.pem"), false);
    ensure!(without.is_err(), "a client without a certificate is served");
    eventually("the log", || {
        let text = fs::read_to_string(&log).unwrap_or_default();
        Ok(["ready to serve client requests", "published local member to cluster through raft"]
            .iter()
            .all(|line| text.contains(&format!("\"msg\":\"{line}\"")))
            && text.contains("elected leader")
            && text.contains("--experimental-initial-corrupt-check is deprecated"))
    })?;
    ensure!(data.join("member/snap").is_dir() && data.join("member/wal").is_dir());
    let id = Pid::from_child(&child.0);
    kill_process(id, Signal::TERM)?;
    assert_eq!(child.0.wait()?.signal(), Some(Signal::TERM.as_raw()), "FS-02");
    Ok(())
}

/// Starts a member with a limit of `files` open files.
fn start_with_fd_limit(files: u32, dir: &Path, flags: &[&str]) -> Result<Member> {
    let mut member = Member::new(ServerKind::Coracle, dir, "n1", flags)?;
    let script = format!("ulimit -n {files} && exec \"$0\" \"$@\"");
    member.wrapper = vec!["sh".to_owned(), "-c".to_owned(), script];
    member.start()?;
    Ok(member)
}

/// However many clients connect, the member must still be able to open its own files: connections
/// must not exhaust its file descriptors.
#[test]
fn w_04_connections_do_not_exhaust_file_descriptors() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut few = start_with_fd_limit(150, dir.path(), &[])?;
    let (status, text) = (few.wait_for_exit()?, few.log());
    ensure!(text.contains("file descriptor limit of etcd process is too low"), "{text}");
    ensure!(status.code() == Some(1), "{status}");

    let mut member = start_with_fd_limit(200, dir.path(), &[])?;
    member.wait_healthy()?;
    let address = member.client_address();
    let first = TcpStream::connect(&address)?;
    let others = (0..250).map(|_| TcpStream::connect(&address));
    let _others = others.collect::<Result<Vec<_>, _>>()?;
    defragment_over(first)
}

/// Fails unless the member can defragment, which needs a file descriptor for the new file.
fn defragment_over(mut connection: TcpStream) -> Result<()> {
    connection.set_read_timeout(Some(DEADLINE))?;
    connection.write_all(
        b"POST /v3/maintenance/defragment HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}",
    )?;
    let mut response = [0; 12];
    connection.read_exact(&mut response)?;
    ensure!(&response == b"HTTP/1.1 200", "{}", String::from_utf8_lossy(&response));
    Ok(())
}

#[test]
fn idle_connections_leave_file_descriptors_for_files_and_peers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ports = [free_port()?, free_port()?, free_port()?, free_port()?];
    let [client, second, metrics, peer] = ports.map(|port| format!("127.0.0.1:{port}"));
    let flags: [&str; 3] = [
        &format!("--listen-client-urls=http://{client},http://{second}"),
        &format!("--listen-metrics-urls=http://{metrics}"),
        &format!("--listen-peer-urls=http://{peer}"),
    ];
    let _member = start_with_fd_limit(200, dir.path(), &flags)?;
    eventually("the member", || Ok(http_get(&client, "/version").is_ok()))?;
    let first = TcpStream::connect(&client)?;
    // Connections are accepted in order, so after this request `first` holds a connection slot.
    http_get(&client, "/version")?;
    let mut idle = Vec::new();
    for (address, count) in [(&client, 60), (&second, 60), (&metrics, 60), (&peer, 200)] {
        for _ in 0..count {
            idle.push(TcpStream::connect(address)?);
        }
    }
    ensure!(http_get(&peer, "/version")?.contains("etcdserver"), "peers are not answered");
    for _ in 0..100 {
        idle.push(TcpStream::connect(&peer)?);
    }
    defragment_over(first)
}

#[test]
fn an_abandoned_json_call_counts_as_cancelled() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let member = start_with_fd_limit(200, dir.path(), &[])?;
    let address = member.client_address();
    let has = |text: &str| http_get(&address, "/metrics").is_ok_and(|page| page.contains(text));
    eventually("the member", || Ok(has("etcd_server_has_leader 1")))?;
    let mut clients = [TcpStream::connect(&address)?, TcpStream::connect(&address)?];
    for client in &mut clients {
        client.write_all(b"POST /v3/lock/lock HTTP/1.1\r\nHost: a\r\n")?;
        client.write_all(b"Content-Length: 2\r\n\r\n{}")?;
    }
    eventually("a call that waits for the lock", || Ok(has("mvcc_watch_stream_total 1")))?;
    drop(clients);
    let labels = r#"grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary""#;
    eventually("the count", || Ok(has(&format!("{{grpc_code=\"Canceled\",{labels}}} 1"))))
}

/// The names of the flags in the help text `help`.
fn flag_names(help: &str) -> Vec<String> {
    let flags = help.lines().filter_map(|line| line.trim_start().strip_prefix("--"));
    let name = |line: &str| line.split([' ', '=', ',']).next().unwrap_or_default().to_owned();
    flags.map(name).filter(|name| !name.is_empty()).collect()
}

/// Flags added after etcd 3.5.1 (in 3.5.26, 3.6 and 3.7), which its `--help` does not list.
const NEWER_ETCD_FLAGS: &[&str] = &[
    "bootstrap-defrag-threshold-megabytes",
    "client-cert-allowed-hostname",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "discovery-cacert",
    "discovery-cert",
    "discovery-dial-timeout",
    "discovery-endpoints",
    "discovery-insecure-skip-tls-verify",
    "discovery-insecure-transport",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "discovery-key",
    "discovery-password",
    "discovery-request-timeout",
    "discovery-token",
    "discovery-user",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "experimental-bootstrap-defrag-threshold-megabytes",
    "experimental-compact-hash-check-enabled",
    "experimental-compact-hash-check-time",
    "experimental-compaction-sleep-interval",
    "experimental-distributed-tracing-sampling-rate",
    "experimental-max-learners",
    "experimental-peer-skip-client-san-verification",
    "experimental-snapshot-catch-up-entries",
    "experimental-snapshot-catchup-entries",
    "experimental-stop-grpc-service-on-defrag",
    "experimental-wait-cluster-ready-timeout",
    "feature-gates",
    "listen-client-http-urls",
    "log-format",
    "max-concurrent-streams",
    "max-learners",
    "memory-mlock",
    "peer-cert-allowed-hostname",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "tls-max-version",
    "tls-min-version",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// Every flag of etcd must be defined. Each flag is given an invalid value; the error must not say
/// that the flag is undefined.
#[test]
#[ignore = "needs etcd"]
fn cfg_01_every_flag_of_etcd_is_known() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut etcd = Command::new(programs::etcd()?);
    let help = etcd.arg("--help").output()?;
    let help =
        String::from_utf8_lossy(&help.stdout).into_owned() + &String::from_utf8_lossy(&help.stderr);
    let mut names = flag_names(&help);
    ensure!(names.len() > 80, "too few flags: {names:?}");
    names.extend(NEWER_ETCD_FLAGS.iter().map(|name| (*name).to_owned()));
    let mut unknown = Vec::new();
    for name in &names {
        // The server reports only the first error. The second flag, which does not exist, just
        // ensures that it never starts.
        let value = match name.as_str() {
            "config-file" | "version" => continue,
            _ => format!("--{name}="),
        };
        let rejected = run_with_env(coracle_as_etcd(dir.path())?, &[&value, "--nonsense"], &[])?;
        let text = String::from_utf8_lossy(&rejected.stderr).into_owned();
        if text.contains(&format!("flag provided but not defined: -{name}\n")) {
            unknown.push(name);
        }
        ensure!(rejected.status.code() == Some(2), "--{name}: {text}");
    }
    ensure!(unknown.is_empty(), "not known: {unknown:?}");
    Ok(())
}
