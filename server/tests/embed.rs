//! Tests members that are embedded in the test process.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use coracle_server::embed::{Cluster, Error, Member};

fn post(endpoint: &str, path: &str, json: &str) -> Result<String> {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://"))?;
    write!(stream, "POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{json}", json.len())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.contains(" 200 "), "{response}");
    Ok(response)
}

/// Retries `attempt` until it succeeds, as a client does during an election.
fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < Duration::from_secs(60) => {}
            result => return result,
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn put(endpoint: &str) -> Result<String> {
    eventually(|| post(endpoint, "/v3/kv/put", r#"{"key": "YQ==", "value": "b25l"}"#))
}

fn has_key(endpoint: &str) -> Result<bool> {
    Ok(eventually(|| post(endpoint, "/v3/kv/range", r#"{"key": "YQ=="}"#))?.contains("b25l"))
}

/// The first string in the JSON field `name` of a response.
fn json_string_field<'a>(response: &'a str, name: &str) -> &'a str {
    response.split_once(name).and_then(|(_, rest)| rest.split('"').nth(2)).unwrap_or_default()
}

/// The numbers of threads and open files of this process; both are 0 without `/proc`.
fn resource_counts() -> [usize; 2] {
    ["task", "fd"].map(|kind| fs::read_dir(format!("/proc/self/{kind}")).map_or(0, Iterator::count))
}

fn wait_for_resources(before: [usize; 2]) -> Result<()> {
    eventually(|| {
        let after = resource_counts();
        ensure!(after[0] <= before[0] && after[1] <= before[1], "{before:?} have become {after:?}");
        Ok(())
    })
}

/// Starts a member with 0, 1, 2, … free file descriptors, so that each startup step fails once.
fn start_with_too_few_descriptors(before: [usize; 2]) -> Result<()> {
    let limit = libc::rlimit { rlim_cur: 200, rlim_max: 1024 };
    // SAFETY: the struct outlives the call, which only reads it.
    assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &limit) }, 0);
    let flags = ["--front-threads=2"];
    // Seven members need more descriptors than the soft limit allows.
    drop(Cluster::start(7, &flags)?);
    for free in 0.. {
        wait_for_resources(before)?;
        let mut taken: Vec<_> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        taken.truncate(taken.len() - free);
        match Member::start(&flags) {
            Ok(_) => break,
            Err(error) => assert!(error.to_string().contains("open files"), "{free}: {error}"),
        }
    }
    Ok(())
}

/// This is a single test, because it counts the threads of the whole process and lowers its open
/// file limit. It runs inside a runtime, as most users' tests do.
#[tokio::test]
async fn members_start_and_restart_without_leaking_resources() -> Result<()> {
    // Warm up first: tokio opens two sockets for signals, once per process.
    drop(Member::start(&[])?);
    let before = resource_counts();

    let mut cluster = Cluster::start(3, &["--wait-cluster-ready-timeout=24h"])?;
    let endpoints = cluster.endpoints();
    cluster.members[0].stop();
    assert!(!cluster.members[0].is_running() && post(&endpoints[0], "/version", "").is_err());
    put(&endpoints[1])?;
    cluster.members[0].restart()?;
    assert!(has_key(&endpoints[0])?);
    // Remove the leader, because only the leader is sure to have applied its own removal when the
    // response arrives.
    let mut indexes = (0..3).cycle();
    let removed = eventually(|| {
        let index = indexes.next().unwrap();
        let status = post(&endpoints[index], "/v3/maintenance/status", "{}")?;
        let id = json_string_field(&status, "member_id");
        ensure!(id == json_string_field(&status, "leader"), "it does not lead");
        post(&endpoints[index], "/v3/cluster/member/remove", &format!(r#"{{"ID": "{id}"}}"#))?;
        Ok(index)
    })?;
    let mut member = cluster.members.remove(removed);
    let restart = std::thread::spawn(move || (member.restart(), member.is_running()));
    eventually(|| {
        ensure!(restart.is_finished(), "a removed member waits to become ready");
        Ok(())
    })?;
    assert!(matches!(restart.join().unwrap(), (Err(Error::Removed), false)));
    drop(cluster);

    let dir = tempfile::tempdir()?;
    let flags = ["--data-dir", dir.path().to_str().unwrap()];
    let member = Member::start(&flags)?;
    put(member.endpoint())?;
    assert!(matches!(Member::start(&flags), Err(Error::Serve(_))));
    drop(member);
    let member = Member::start(&flags)?;
    assert!(has_key(member.endpoint())?);
    // The restarted member must still listen at the peer URL that its first start stored, so that a
    // new member could reach it.
    let list = post(member.endpoint(), "/v3/cluster/member/list", "{}")?;
    TcpStream::connect(json_string_field(&list, "peerURLs").trim_start_matches("http://"))?;
    drop(member);
    assert!(!has_key(Member::start(&[])?.endpoint())?);

    assert!(matches!(Member::start(&["--unheard-of"]), Err(Error::Flags(_))));
    let any_port = "--advertise-client-urls=http://127.0.0.1:0";
    assert!(matches!(Member::start(&[any_port]), Err(Error::PortZero)));
    assert!(matches!(Cluster::start(0, &[]), Err(Error::Size(0))));
    assert!(matches!(Cluster::start(3, &flags), Err(Error::OwnFlag("data-dir"))));
    // This start fails on the node's thread, because there is no cluster to join.
    assert!(matches!(Member::start(&["--initial-cluster-state=existing"]), Err(Error::Serve(_))));
    start_with_too_few_descriptors(before)?;
    wait_for_resources(before)
}
