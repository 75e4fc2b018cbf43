//! Commands that use streams: `watch`, `lease keep-alive`, `snapshot save`.

use std::cell::RefCell;
use std::time::Duration;

use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::*;
use coracle_api::mvccpb::{Event, KeyValue, event::EventType};

use super::error;
use super::host::{RunResult, Script, run};
use crate::client::RpcError;

type Stream<T> = Vec<Result<T, RpcError>>;

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..Default::default() })
}

fn created_response(watch_id: i64, revision: i64) -> Result<WatchResponse, RpcError> {
    let header = header(revision);
    Ok(WatchResponse { header, watch_id, created: true, ..Default::default() })
}

fn put_event_response(
    watch_id: i64,
    key: &'static str,
    revision: i64,
) -> Result<WatchResponse, RpcError> {
    let kv = KeyValue {
        key: key.into(),
        value: "v".into(),
        mod_revision: revision,
        ..Default::default()
    };
    let event = Event { r#type: EventType::Put.into(), kv: Some(kv), prev_kv: None };
    let header = header(revision);
    Ok(WatchResponse { header, watch_id, events: vec![event], ..Default::default() })
}

fn progress_response(watch_id: i64, revision: i64) -> Result<WatchResponse, RpcError> {
    Ok(WatchResponse { header: header(revision), watch_id, ..Default::default() })
}

fn compacted_response(watch_id: i64) -> Result<WatchResponse, RpcError> {
    let cancel_reason = "mvcc: required revision has been compacted".into();
    Ok(WatchResponse {
        header: header(0),
        watch_id,
        canceled: true,
        compact_revision: 5,
        cancel_reason,
        ..Default::default()
    })
}

fn run_watch(line: &str, streams: Vec<Stream<WatchResponse>>, stdin: &[&'static str]) -> RunResult {
    let script = Script {
        watches: RefCell::new(streams.into()),
        stdin: RefCell::new(stdin.iter().map(|line| line.as_bytes().to_vec()).collect()),
        interrupt_at: Some(Duration::from_secs(60)),
        ..Default::default()
    };
    run(line, script)
}

fn create_log_line(request: WatchCreateRequest) -> String {
    let request_union = Some(RequestUnion::CreateRequest(request));
    format!("{:?}", WatchRequest { request_union })
}

fn create_request(watch_id: i64, key: &'static str, range_end: &'static str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.into(),
        range_end: range_end.into(),
        watch_id,
        ..Default::default()
    }
}

#[test]
fn ctl_06_watch_flags_map_to_a_create_request() {
    for (line, expected) in [
        ("watch foo", create_request(1, "foo", "")),
        ("watch a b", create_request(1, "a", "b")),
        ("watch foo --prefix", create_request(1, "foo", "fop")),
        ("watch '' --prefix", create_request(1, "\0", "\0")),
        (
            "watch foo --rev 3 --prev-kv --progress-notify",
            WatchCreateRequest {
                start_revision: 3,
                prev_kv: true,
                progress_notify: true,
                ..create_request(1, "foo", "")
            },
        ),
    ] {
        let result = run_watch(line, vec![], &[]);
        assert_eq!(result.log, [create_log_line(expected)], "{line}");
        assert_eq!(result.code, 130, "interrupted");
    }
}

#[test]
fn ctl_06_the_range_may_come_from_the_environment() {
    let with = |line, variables: &[(&'static str, &'static str)]| {
        let interrupt_at = Some(Duration::from_secs(1));
        run(line, Script { env_vars: variables.to_vec(), interrupt_at, ..Default::default() })
    };
    let key = ("ETCDCTL_WATCH_KEY", "a");
    let end = ("ETCDCTL_WATCH_RANGE_END", "b");
    assert_eq!(with("watch", &[key, end]).log, [create_log_line(create_request(1, "a", "b"))]);
    assert_eq!(with("watch -- echo", &[key]).log, [create_log_line(create_request(1, "a", ""))]);
    for (line, variables, message) in [
        (
            "watch x",
            [key].as_slice(),
            "bad number of arguments (found conflicting environment key)",
        ),
        ("watch", &[end], "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\"b\""),
    ] {
        let result = with(line, variables);
        assert_eq!((result.code, result.stderr), (128, format!("Error: {message}\n")), "{line}");
    }
}

#[test]
fn ctl_06_a_canceled_watch_ends_the_command() {
    let result = run_watch(
        "watch foo --rev 3",
        vec![vec![created_response(1, 9), compacted_response(1)]],
        &[],
    );
    assert_eq!(result.code, 5);
    assert_eq!(result.stdout, "");
    assert_eq!(
        result.stderr,
        "watch was canceled (etcdserver: mvcc: required revision has been compacted)\n\
         Error: watch is canceled by the server\n"
    );
}

#[test]
fn ctl_06_a_broken_stream_resumes_after_the_last_received_revision() {
    let broken = || Err(error(14, "transport is closing"));
    let result = run_watch(
        "watch foo",
        vec![
            vec![created_response(1, 9), broken()],
            vec![created_response(1, 9), put_event_response(1, "foo", 12), broken()],
            vec![created_response(1, 12), progress_response(1, 20)],
            vec![created_response(1, 12), put_event_response(1, "foo", 21), compacted_response(1)],
        ],
        &[],
    );
    assert_eq!(result.code, 5);
    assert_eq!(result.stdout, "PUT\nfoo\nv\nprogress notify: 20\nPUT\nfoo\nv\n");
    let from = |start_revision| {
        create_log_line(WatchCreateRequest { start_revision, ..create_request(1, "foo", "") })
    };
    assert_eq!(result.log, [from(0), from(10), from(13), from(21)]);
}

/// A service may be started before its cluster, so the watch waits for it.
#[test]
#[cfg(feature = "native")]
fn ctl_06_a_watch_waits_until_a_member_is_reachable() {
    let script = || Script {
        watches: RefCell::new([vec![created_response(1, 9), compacted_response(1)]].into()),
        reachable_from: Duration::from_secs(60),
        ..Script::default()
    };
    let result = run("watch foo", script());
    assert_eq!((result.code, result.elapsed), (5, Duration::from_secs(60)));
    assert!(
        result.stderr.starts_with("127.0.0.1:2379 refuses\nwatch was canceled"),
        "{}",
        result.stderr
    );
    // Short-running commands give up after the command timeout.
    assert_eq!(run("get foo", script()).elapsed, Duration::from_secs(5));
}

#[test]
#[cfg(feature = "native")]
fn long_running_commands_time_out_after_a_tls_failure() {
    let seconds = Duration::from_secs;
    let script = |trusted_from| Script {
        watches: RefCell::new([vec![created_response(1, 9), compacted_response(1)]].into()),
        reachable_from: seconds(60),
        tls_failure_period: Duration::ZERO..trusted_from,
        ..Script::default()
    };
    for line in ["watch a", "watch -i", "lock a", "elect a b", "elect -l a", "make-mirror a:1"] {
        let result = run(line, script(Duration::MAX));
        assert_eq!((result.code, result.elapsed), (1, seconds(65)), "{line}");
        let expected = "127.0.0.1:2379 refuses\nauthentication handshake failed\n\
                        Error: context deadline exceeded\n";
        assert_eq!(result.stderr, expected, "{line}");
    }
    let result = run("watch a --command-timeout=20s", script(seconds(70)));
    assert_eq!((result.code, result.elapsed), (5, seconds(70)), "{result:?}");
}

#[test]
fn ctl_06_a_stream_error_cancels_the_watch() {
    let denied = Err(error(7, "etcdserver: permission denied"));
    let result = run_watch("watch foo -w json", vec![vec![denied]], &[]);
    assert_eq!(result.code, 5);
    assert_eq!(
        result.stdout,
        "{\"Header\":{},\"Events\":[],\"CompactRevision\":0,\"Canceled\":true,\"Created\":false,\
         \"CancelReason\":\"\"}\n"
    );
    assert_eq!(
        result.stderr,
        "watch was canceled (etcdserver: permission denied)\n\
         Error: watch is canceled by the server\n"
    );
}

#[test]
fn ctl_06_a_watch_ends_when_its_member_has_no_leader() {
    let lost = Err(error(14, "etcdserver: no leader"));
    let result = run_watch("watch foo", vec![vec![created_response(1, 9), lost]], &[]);
    assert_eq!((result.code, result.log.len()), (5, 1));
    assert_eq!(
        result.stderr,
        "watch was canceled (etcdserver: no leader)\nError: watch is canceled by the server\n"
    );
}

#[test]
#[cfg(feature = "native")]
fn ctl_06_a_command_that_fails_ends_the_watch() {
    let with = |program_exit_code| {
        let watches = RefCell::new([vec![put_event_response(1, "foo", 12)]].into());
        run("watch foo -- echo hi", Script { watches, program_exit_code, ..Default::default() })
    };
    for (code, text) in [(7, "exit status 7"), (-9, "signal: killed")] {
        let result = with(code);
        let expected = format!("command [\"echo\" \"hi\"] error ({text})\n");
        assert_eq!((result.code, result.stderr), (1, expected));
    }
}

#[test]
fn ctl_06_watch_runs_the_command_for_each_event() {
    let result = run_watch(
        "watch foo -- echo hi",
        vec![vec![put_event_response(1, "f\"oo", 12), compacted_response(1)]],
        &[],
    );
    assert_eq!(
        result.log[1],
        "execute [\"echo\", \"hi\"] [(\"ETCD_WATCH_REVISION\", \"12\"), \
         (\"ETCD_WATCH_EVENT_TYPE\", \"\\\"PUT\\\"\"), \
         (\"ETCD_WATCH_KEY\", \"\\\"f\\\\\\\"oo\\\"\"), (\"ETCD_WATCH_VALUE\", \"\\\"v\\\"\")]"
    );
}

#[test]
fn ctl_06_interactive_watches_share_a_stream() {
    let stream = vec![
        created_response(1, 9),
        put_event_response(1, "foo", 10),
        put_event_response(2, "bar", 11),
        progress_response(-1, 12),
        compacted_response(1),
        put_event_response(2, "bar", 13),
    ];
    let result = run_watch(
        "watch -i",
        vec![stream],
        &[
            "foo\n",
            "\n",
            "watch\n",
            "watch a b --prefix\n",
            "watch foo\n",
            "watch \"bar\" --rev=3\n",
            "progress\n",
            "...",
        ],
    );
    assert_eq!(result.code, 3);
    let bar = WatchCreateRequest { start_revision: 3, ..create_request(2, "bar", "") };
    assert_eq!(
        result.log[..2],
        [create_log_line(create_request(1, "foo", "")), create_log_line(bar.clone())]
    );
    assert!(result.log[2].contains("ProgressRequest"), "{:?}", result.log);
    // The scripted stream has ended, so the remaining watch resumes after its last event.
    assert_eq!(result.log[3], create_log_line(WatchCreateRequest { start_revision: 14, ..bar }));
    assert_eq!(
        result.stdout,
        "PUT\nfoo\nv\nPUT\nbar\nv\nprogress notify: 12\nprogress notify: 12\nPUT\nbar\nv\n"
    );
    assert_eq!(
        result.stderr,
        "Invalid command foo (only support watch)\n\
         Invalid command:  (watch and progress supported)\n\
         Invalid command watch (command type or key is not provided)\n\
         Invalid command watch a b --prefix (`range_end` and `--prefix` are mutually exclusive)\n\
         watch was canceled (etcdserver: mvcc: required revision has been compacted)\n\
         Error: error reading watch request line: EOF\n"
    );
}

fn run_keep_alive(line: &str, streams: Vec<Stream<LeaseKeepAliveResponse>>) -> RunResult {
    run(line, Script { keep_alives: RefCell::new(streams.into()), ..Default::default() })
}

fn keep_alive_response(ttl: i64) -> Result<LeaseKeepAliveResponse, RpcError> {
    Ok(LeaseKeepAliveResponse { header: None, id: 31, ttl })
}

/// The streams for a lease that has expired, which the client confirms on a second stream.
fn expired() -> Vec<Stream<LeaseKeepAliveResponse>> {
    vec![vec![keep_alive_response(0)], vec![keep_alive_response(0)]]
}

#[test]
fn a_lease_is_renewed_three_times_per_ttl_until_it_expires() {
    let broken = Err(error(14, "transport is closing"));
    let result = run_keep_alive(
        "lease keep-alive 1f",
        vec![
            vec![keep_alive_response(60), keep_alive_response(60), broken],
            vec![keep_alive_response(60), keep_alive_response(0)],
            vec![keep_alive_response(0)],
        ],
    );
    assert_eq!(result.code, 0);
    assert_eq!(
        result.stdout,
        format!(
            "{}lease 000000000000001f expired or revoked.\n",
            "lease 000000000000001f keepalived with TTL(60)\n".repeat(3)
        )
    );
    assert_eq!(result.elapsed, Duration::from_secs(60));
    assert_eq!(result.log.len(), 7);
}

#[test]
fn only_the_simple_format_prints_that_a_lease_has_expired() {
    let result = run_keep_alive("lease keep-alive 1f -w json", expired());
    assert_eq!((result.code, result.stdout.as_str()), (0, ""));
}

#[test]
fn keep_alive_retries_errors_until_the_lease_expires() {
    let failed = |code, text: &str| vec![Err(error(code, text))];
    let streams = vec![
        vec![keep_alive_response(60)],
        failed(14, "etcdserver: no leader"),
        failed(16, "etcdserver: invalid auth token"),
        vec![keep_alive_response(60)],
        failed(5, "etcdserver: requested lease not found"),
        failed(5, "etcdserver: requested lease not found"),
    ];
    let result = run_keep_alive("lease keep-alive 1f", streams);
    assert_eq!(result.stdout.matches("keepalived").count(), 2);
    assert_eq!(result.elapsed, Duration::from_millis(20_000 + 2 * 500 + 20_000));
    let denied = (0..1000).map(|_| failed(7, "etcdserver: permission denied"));
    let result = run_keep_alive("lease keep-alive 1f", denied.collect());
    assert_eq!((result.code, result.elapsed), (2, Duration::from_secs(5)), "the command timeout");
    let expected = "Error: cannot renew lease 000000000000001f: etcdserver: permission denied\n";
    assert_eq!((&*result.stdout, &*result.stderr), ("", expected));
}

#[test]
fn a_lease_is_reported_expired_only_after_a_linearizable_read() {
    let streams = vec![
        vec![keep_alive_response(0)],
        vec![keep_alive_response(60), keep_alive_response(0)],
        vec![keep_alive_response(0)],
    ];
    let result = run_keep_alive("lease keep-alive 1f", streams);
    let expected = "lease 000000000000001f keepalived with TTL(60)\n\
                    lease 000000000000001f expired or revoked.\n";
    assert_eq!((result.code, &*result.stdout), (0, expected));
    assert_eq!(result.log[1], "MemberListRequest { linearizable: true }");
}

#[test]
fn keep_alive_fails_if_all_endpoints_are_learners() {
    let learner = || vec![Err(error(14, "etcdserver: rpc not supported for learner"))];
    let streams = || Vec::from_iter(std::iter::repeat_with(learner).take(100));
    for line in ["lease keep-alive 1f", "lease keep-alive 1f --once --endpoints=a:1,b:1"] {
        let result = run_keep_alive(line, streams());
        assert_eq!((result.code, &*result.stdout), (2, ""), "{line}");
        assert!(result.stderr.ends_with("rpc not supported for learner\n"), "{}", result.stderr);
    }
}

#[test]
fn a_watch_with_several_endpoints_waits_for_a_leader_until_the_timeout() {
    let lost = || vec![Err(error(14, "etcdserver: no leader"))];
    let watches = RefCell::new(std::iter::repeat_with(lost).take(100).collect());
    let result = run("watch a --endpoints=a:1,b:1", Script { watches, ..Default::default() });
    assert_eq!((result.code, result.elapsed), (5, Duration::from_secs(5)));
    assert!(result.stderr.starts_with("watch was canceled (etcdserver: no leader)"), "{result:?}");
}

#[test]
fn an_early_progress_notification_does_not_skip_events() {
    let first = vec![
        created_response(1, 9),
        progress_response(-1, 20),
        progress_response(-1, 20),
        put_event_response(1, "a", 12),
    ];
    let watches = RefCell::new([first, vec![compacted_response(1)]].into());
    let result = run("watch a --endpoints=a:1,b:1", Script { watches, ..Default::default() });
    assert_eq!(result.stdout, "PUT\na\nv\n");
    let resumed = WatchCreateRequest { start_revision: 13, ..create_request(1, "a", "") };
    assert_eq!(result.log.last(), Some(&create_log_line(resumed)));
}

#[test]
fn keep_alive_exits_when_a_lease_cannot_be_renewed_in_time() {
    let result = run_keep_alive("lease keep-alive 1f", vec![vec![keep_alive_response(60)]]);
    assert_eq!(result.code, 0);
    assert_eq!(result.stdout, "lease 000000000000001f keepalived with TTL(60)\n");
    assert!(
        result.stderr.starts_with("Warning: giving up on lease 000000000000001f"),
        "{result:?}"
    );
    assert_eq!(result.elapsed, Duration::from_secs(60));
    let result = run_keep_alive("lease keep-alive 1f", vec![]);
    assert_eq!((result.code, result.elapsed), (2, Duration::from_secs(5)), "the command timeout");
}

#[test]
fn keep_alive_once_sends_a_single_request() {
    let result = run_keep_alive("lease keep-alive --once 1f", vec![vec![keep_alive_response(60)]]);
    assert_eq!((result.code, result.log.len()), (0, 1));
    assert_eq!(result.stdout, "lease 000000000000001f keepalived with TTL(60)\n");
    let result = run_keep_alive("lease keep-alive --once 1f", expired());
    assert_eq!(result.code, 2);
    assert_eq!(result.stderr, "Error: etcdserver: requested lease not found\n");
}

#[test]
fn a_snapshot_is_saved_atomically() {
    let blob = |bytes: usize, version: &str| SnapshotResponse {
        blob: vec![0; bytes].into(),
        version: version.into(),
        ..Default::default()
    };
    let save = |blobs: Vec<SnapshotResponse>| {
        run("snapshot save s.db", Script { snapshot: RefCell::new(blobs), ..Default::default() })
    };
    let result = save(vec![blob(4096, "3.7.0"), blob(512, "3.7.0"), blob(32, "")]);
    assert_eq!(result.code, 0);
    assert_eq!(result.log[1..], ["create s.db", "SnapshotRequest", "finish 4640 bytes"]);
    assert_eq!(result.stdout, "Snapshot saved at s.db\nServer version 3.7.0\n");
    let result = save(vec![blob(4096, ""), blob(32, "")]);
    assert_eq!(result.stdout, "Snapshot saved at s.db\n");

    let result = save(vec![blob(4096, "")]);
    assert_eq!((result.code, result.log.len()), (5, 3));
    assert_eq!(result.stderr, "Error: sha256 checksum not found [bytes: 4096]\n");
}
