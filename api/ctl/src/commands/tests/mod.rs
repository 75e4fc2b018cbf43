//! Runs command lines with a scripted host, and checks requests, output and exit codes.
//!
//! The messages and exit codes of usage errors were recorded from etcdctl 3.5.1, or follow the
//! source of 3.7.1 where it differs.

mod abbreviations;
mod endpoints;
mod hints;
mod host;
mod invocation;
mod mistakes;
mod snapshot;
#[cfg(feature = "native")]
mod standby;
mod streams;
mod txn;

use std::fmt::Debug;
use std::time::Duration;

use coracle_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::*;

use self::host::{RunResult, Script, run, stdin_from};
use crate::client::RpcError;

fn error(code: u32, message: &str) -> RpcError {
    RpcError { code, message: message.into() }
}

/// Runs a command line and returns the requests that it sent.
fn requests(line: &str) -> Vec<String> {
    let result = run(line, Script::default());
    assert_eq!(result.code, 0, "{line}: {result:?}");
    result.log
}

fn assert_sends(line: &str, request: impl Debug) {
    assert_eq!(requests(line), [format!("{request:?}")], "{line}");
}

/// Asserts that the command exits with this code and error message, and prints nothing else.
fn assert_fails(line: &str, code: i32, message: &str) {
    let result = run(line, Script::default());
    let shown = (result.code, result.stderr.as_str(), result.stdout.as_str());
    assert_eq!(shown, (code, format!("Error: {message}\n").as_str(), ""), "{line}");
}

fn range(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() }
}

#[test]
fn ctl_05_get_flags_map_to_a_range_request() {
    assert_sends("get foo", range("foo", ""));
    assert_sends("get a b", range("a", "b"));
    assert_sends("get foo --max-mod-rev=-1", range("foo", ""));
    assert_sends("get a b c", range("a", "b"));
    assert_sends("g foo --prefix", range("foo", "fop"));
    assert_sends("get '' --prefix", range("\0", "\0"));
    assert_sends("get foo --from-key", range("foo", "\0"));
    assert_sends("get '' --from-key", range("\0", "\0"));
    assert_sends(
        "get foo --consistency=s",
        RangeRequest { serializable: true, ..range("foo", "") },
    );
    assert_sends(
        "get foo --rev 3 --limit=0x10 --keys-only",
        RangeRequest { revision: 3, limit: 16, keys_only: true, ..range("foo", "") },
    );
    assert_sends("get foo --rev=-1", range("foo", ""));
    assert_sends(
        "get foo -w fields --count-only",
        RangeRequest { count_only: true, ..range("foo", "") },
    );
    assert_sends(
        "get foo --order descend --sort-by modify",
        RangeRequest {
            sort_order: SortOrder::Descend.into(),
            sort_target: SortTarget::Mod.into(),
            ..range("foo", "")
        },
    );
    assert_sends("get foo --order ASCEND --sort-by KEY", range("foo", ""));
    assert_sends(
        "get foo --min-mod-rev 1 --max-mod-rev 2 --min-create-rev 3 --max-create-rev 4",
        RangeRequest {
            min_mod_revision: 1,
            max_mod_revision: 2,
            min_create_revision: 3,
            max_create_revision: 4,
            ..range("foo", "")
        },
    );
}

#[test]
fn ctl_05_an_all_0xff_prefix_gives_an_unbounded_range() {
    assert_eq!(crate::prefix_range(b"a\xff"), (b"a\xff".to_vec(), b"b".to_vec()));
    assert_eq!(crate::prefix_range(b"\xff\xff"), (b"\xff\xff".to_vec(), b"\0".to_vec()));
}

#[test]
fn ctl_05_put_and_del_flags_map_to_requests() {
    let put = PutRequest { key: "foo".into(), value: "bar".into(), ..Default::default() };
    assert_sends("put foo bar", &put);
    assert_sends("put foo bar --lease 1f", PutRequest { lease: 31, ..put.clone() });
    assert_sends("put foo --prev-kv bar", PutRequest { prev_kv: true, ..put.clone() });
    assert_sends("put -- foo -v", PutRequest { value: "-v".into(), ..put.clone() });
    assert_sends(
        "put foo --ignore-value --ignore-lease",
        PutRequest { value: "".into(), ignore_value: true, ignore_lease: true, ..put.clone() },
    );
    let stdin = stdin_from("from stdin\ntwo");
    let result = run("put foo", Script { stdin, ..Default::default() });
    let request = PutRequest { value: "from stdin\ntwo".into(), ..put };
    assert_eq!(result.log, [format!("{request:?}")]);
    assert_eq!(result.stdout, "OK\n");

    let del = |key: &'static str, range_end: &'static str, prev_kv| DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv,
    };
    assert_sends("del foo", del("foo", "", false));
    assert_sends("del a b --range --prev-kv", del("a", "b", true));
    assert_sends("del foo --prefix", del("foo", "fop", false));
    assert_sends("del '' --from-key", del("\0", "\0", false));
}

#[test]
fn ctl_07_a_transaction_is_read_from_standard_input() {
    let stdin = stdin_from(concat!(
        "mod(\"key1\") > \"0\"\n",
        "\n",
        "put key1 \"over wrote\" --prev-kv\n",
        "g key1 --prefix\n",
        "\n",
        " del 'a b' c \n",
        "  \n",
    ));
    let script = Script { stdin, ..Default::default() };
    let result = run("txn -i", script);
    let operation = |request| RequestOp { request: Some(request) };
    let request = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Mod.into(),
            key: "key1".into(),
            range_end: "".into(),
            target_union: Some(TargetUnion::ModRevision(0)),
        }],
        success: vec![
            operation(request_op::Request::RequestPut(PutRequest {
                key: "key1".into(),
                value: "over wrote".into(),
                prev_kv: true,
                ..Default::default()
            })),
            operation(request_op::Request::RequestRange(range("key1", "key2"))),
        ],
        failure: vec![operation(request_op::Request::RequestDeleteRange(DeleteRangeRequest {
            key: "a b".into(),
            range_end: "c".into(),
            prev_kv: false,
        }))],
    };
    assert_eq!(result.log, [format!("{request:?}")]);
    assert_eq!(
        result.stdout,
        "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n\
         FAILURE\n"
    );
}

#[test]
fn ctl_02_a_transaction_in_utf_16_is_rejected_with_the_cause() {
    for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
        let units = "\u{feff}\r\nput a b\r\n\r\nget a".encode_utf16();
        let result = run_txn(&Vec::from_iter(units.flat_map(bytes_of)));
        assert_eq!(result.stderr, "Error: the input is in UTF-16; save it in UTF-8\n");
        assert!(result.code != 0 && result.log.is_empty(), "{result:?}");
    }
}

#[test]
fn ctl_02_a_transaction_may_have_a_byte_order_mark_and_any_line_ending() {
    let expected = run_txn(b"\nput a b\n\nget a\n\n");
    assert_eq!(expected.code, 0);
    for input in [
        &b"\nput a b\n\nget a"[..],
        b"\r\nput a b\r\n\r\nget a\r\n",
        b"\xef\xbb\xbf\nput a b\n\nget a\n",
        b"\xef\xbb\xbf\r\nput a b\r\n\r\nget a",
    ] {
        assert_eq!(run_txn(input).log, expected.log, "{input:?}");
    }
}

fn run_txn(input: &[u8]) -> RunResult {
    run("txn", Script { stdin: stdin_from(input), ..Default::default() })
}

#[test]
fn ctl_02_invalid_transactions_exit_with_the_expected_codes() {
    for (input, code, message) in [
        ("", 3, "EOF"),
        ("foo\n", 3, "malformed comparison: foo"),
        ("\nget\n", 3, "invalid txn compare request: get"),
        ("\nfoo bar\n", 3, "invalid txn request: foo bar"),
        ("\nwatch foo\n", 3, "invalid txn request: watch foo"),
        ("\nget a --bogus\n", 3, "invalid txn request: get a --bogus"),
        ("\nget a -w json\n", 3, "invalid txn request: get a -w json"),
        ("\nput a\n\n\n", 128, "put command needs 1 argument and input from stdin or 2 arguments"),
        ("\nget a --order foo\n", 4, "bad sort order foo"),
        (
            "\nput a b --lease zz\n",
            128,
            "bad lease ID (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex",
        ),
        (
            "\ndel --prefix\n",
            128,
            "del command needs one argument as key and an optional argument as range_end",
        ),
        ("\nget a", 3, "EOF"),
    ] {
        let script = Script { stdin: stdin_from(input), ..Default::default() };
        let result = run("txn", script);
        let shown = (result.code, result.stderr.as_str());
        assert_eq!(shown, (code, format!("Error: {message}\n").as_str()), "{input:?}");
        assert!(result.log.is_empty());
    }
}

#[test]
fn lease_and_member_commands_send_the_right_requests() {
    assert_sends("lease grant 60", LeaseGrantRequest { ttl: 60, id: 0 });
    assert_sends("lease revoke 1f", LeaseRevokeRequest { id: 31 });
    assert_sends("lease timetolive 1f --keys", LeaseTimeToLiveRequest { id: 31, keys: true });
    assert_sends("lease list", LeaseLeasesRequest {});
    assert_sends("compaction 7 --physical", CompactionRequest { revision: 7, physical: true });
    assert_sends("member list", MemberListRequest { linearizable: true });
    assert_sends("member list --consistency=s", MemberListRequest { linearizable: false });
    assert_sends("member remove ff", MemberRemoveRequest { id: 255 });
    assert_sends("member promote ff", MemberPromoteRequest { id: 255 });
    assert_sends(
        "member update ff --peer-urls=http://a:1,https://b:2",
        MemberUpdateRequest {
            id: 255,
            peer_ur_ls: vec!["http://a:1".into(), "https://b:2".into()],
        },
    );
    assert_sends("endpoint hashkv --rev 5", HashKvRequest { revision: 5 });
}

#[test]
fn member_add_prints_how_to_start_the_member() {
    let member = |id, name: &str, url: &str| Member {
        id,
        name: name.into(),
        peer_ur_ls: vec![url.into()],
        ..Default::default()
    };
    let script = Script {
        member_add: MemberAddResponse {
            header: Some(ResponseHeader { cluster_id: 0xab, ..Default::default() }),
            member: Some(member(7, "", "http://n:2380")),
            members: vec![member(1, "old", "http://o:2380"), member(7, "", "http://n:2380")],
        },
        ..Default::default()
    };
    let result = run("member add new --learner --peer-urls=http://n:2380", script);
    let request = MemberAddRequest { peer_ur_ls: vec!["http://n:2380".into()], is_learner: true };
    assert_eq!(result.log, [format!("{request:?}")]);
    assert_eq!(
        result.stdout,
        "Member                7 added to cluster               ab\n\n\
         ETCD_NAME=\"new\"\n\
         ETCD_INITIAL_CLUSTER=\"old=http://o:2380,new=http://n:2380\"\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://n:2380\"\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
    );
}

#[test]
fn ctl_02_usage_errors_of_key_commands_and_connection_flags() {
    for (line, code, message) in [
        ("put", 128, "put command needs 1 argument and input from stdin or 2 arguments"),
        ("put a", 128, "put command needs 1 argument and input from stdin or 2 arguments"),
        (
            "put a b --ignore-value",
            128,
            "put command needs only 1 argument when 'ignore-value' is set",
        ),
        ("put a b -w xx", 4, "unsupported output format"),
        ("put a b -w table", 4, "table not supported as output format"),
        ("get", 128, "get command needs one argument as key and an optional argument as range_end"),
        (
            "get f --prefix --from-key",
            128,
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ),
        (
            "get f g --prefix",
            128,
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        ),
        (
            "get f --keys-only --count-only",
            128,
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ),
        ("get f --count-only", 128, "--count-only is only for `--write-out=fields`"),
        (
            "get f --print-value-only -w json",
            128,
            "print-value-only is only for `--write-out=simple`",
        ),
        ("get f --min-mod-rev 3 --max-mod-rev 2", 4, "getMinModRev(=3) > getMaxModRev(=2)"),
        (
            "get f --min-create-rev 3 --max-create-rev 2",
            4,
            "getMinCreateRev(=3) > getMaxCreateRev(=2)",
        ),
        ("get f --order foo", 4, "bad sort order foo"),
        ("get f --sort-by foo", 4, "bad sort target foo"),
        ("get f --consistency foo", 4, "unknown consistency flag \"foo\""),
        ("get f --endpoints=", 2, "etcdclient: no available endpoints"),
        ("get f --cert=", 128, "empty string is passed to --cert option"),
        ("get f --cert x", 128, "KeyFile and CertFile must both be present[key: , cert: x]"),
    ] {
        assert_fails(line, code, message);
    }
}

#[test]
fn ctl_02_usage_errors_of_the_other_commands() {
    const BAD_MEMBER_ID_ERROR: &str =
        "(strconv.ParseUint: parsing \"zz\": invalid syntax), expecting ID in Hex";
    const BAD_LEASE_ID_ERROR: &str =
        "(strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex";
    let bad_member = format!("bad member ID arg {BAD_MEMBER_ID_ERROR}");
    let bad_lease = format!("bad lease ID arg {BAD_LEASE_ID_ERROR}");
    for (line, code, message) in [
        ("compaction", 128, "compaction command needs 1 argument"),
        ("compaction abc", 1, "strconv.ParseInt: parsing \"abc\": invalid syntax"),
        ("lease grant", 128, "lease grant command needs TTL argument"),
        ("lease grant abc", 128, "bad TTL (strconv.ParseInt: parsing \"abc\": invalid syntax)"),
        ("lease revoke", 128, "lease revoke command needs 1 argument"),
        ("lease timetolive", 128, "lease timetolive command needs lease ID as argument"),
        ("lease timetolive zz", 128, &bad_lease),
        ("lease keep-alive", 128, "lease keep-alive command needs lease ID as argument"),
        ("member add", 128, "member name not provided"),
        ("member add x", 128, "member peer urls not provided"),
        (
            "member add x --peer-urls=127.0.0.1:2380",
            1,
            "parse \"127.0.0.1:2380\": first path segment in URL cannot contain colon",
        ),
        ("member add x --peer-urls=abc", 1, "URL scheme must be http, https, unix, or unixs: abc"),
        (
            "member add x --peer-urls=http://a",
            1,
            "URL address does not have the form \"host:port\": http://a",
        ),
        ("member add x --peer-urls=http://a:1/b", 1, "URL must not contain a path: http://a:1/b"),
        ("member remove", 128, "member ID is not provided"),
        ("member update zz", 128, &bad_member),
        ("member update ff", 128, "member peer urls not provided"),
        ("alarm list x", 128, "alarm list command accepts no arguments"),
        ("move-leader", 128, "move-leader command needs 1 argument"),
        ("move-leader zz", 128, "strconv.ParseUint: parsing \"zz\": invalid syntax"),
        ("snapshot save", 128, "snapshot save expects one argument <filename>"),
        (
            "snapshot save x --endpoints a:1,b:2",
            5,
            "snapshot must be requested to one selected node, not multiple [a:1 b:2]",
        ),
        ("txn x", 128, "txn command does not accept argument"),
        ("watch", 128, "bad number of arguments"),
        ("watch a b --prefix", 128, "`range_end` and `--prefix` are mutually exclusive"),
        ("watch a --", 128, "bad number of arguments (found separator --, but no commands)"),
    ] {
        assert_fails(line, code, message);
    }
}

#[test]
fn ctl_02_server_errors_are_printed_unchanged() {
    let not_found = || error(5, "etcdserver: requested lease not found");
    for (line, code, message) in [
        ("put a b", 1, "etcdserver: requested lease not found"),
        ("lease revoke 1f", 1, "failed to revoke lease (etcdserver: requested lease not found)"),
        ("lease grant 9", 1, "failed to grant lease (etcdserver: requested lease not found)"),
        ("lease timetolive 1f", 2, "etcdserver: requested lease not found"),
    ] {
        let errors = ["PutRequest", "LeaseRevokeRequest", "LeaseGrantRequest"]
            .map(|request| (request, not_found()));
        let mut errors = errors.to_vec();
        errors.push(("LeaseTimeToLiveRequest", not_found()));
        let result = run(line, Script { errors, ..Default::default() });
        assert_eq!((result.code, result.stderr), (code, format!("Error: {message}\n")), "{line}");
    }
}

#[test]
fn ctl_02_errors_without_a_code_match_the_go_client() {
    for (line, request, message) in [
        (
            "defrag",
            "DefragmentRequest",
            "Failed to defragment etcd member[127.0.0.1:2379]. took 0s.",
        ),
        ("endpoint hashkv", "HashKvRequest", "Failed to get the hash of endpoint 127.0.0.1:2379"),
    ] {
        let errors = vec![(request, error(2, "disk is on fire"))];
        let result = run(line, Script { errors, ..Default::default() });
        let text = "rpc error: code = Unknown desc = disk is on fire";
        assert!(result.stderr.starts_with(&format!("{message} ({text})\n")), "{}", result.stderr);
        assert_eq!(result.code, 1);
    }
}

#[cfg(feature = "native")]
#[test]
fn cc_01_a_session_without_a_ttl_uses_the_go_default() {
    for (ttl, granted) in [("0", 60), ("-3", 60), ("5", 5)] {
        let log = run(&format!("lock --ttl={ttl} foo"), Script::default()).log;
        assert_eq!(log[0], format!("{:?}", LeaseGrantRequest { ttl: granted, id: 0 }));
    }
    for (line, ttl) in [("lock foo", 10), ("lock foo job", 30), ("lock --ttl=10 foo job", 10)] {
        let log = run(line, Script::default()).log;
        assert_eq!(log[0], format!("{:?}", LeaseGrantRequest { ttl, id: 0 }));
    }
}

#[cfg(feature = "native")]
#[test]
fn a_signal_that_arrives_with_the_lock_keeps_the_command_from_starting() {
    // The lock is acquired after two range requests, and so after two seconds.
    let with_interrupt_at = |line, seconds| {
        let script = Script {
            delays: vec![("RangeRequest", Duration::from_secs(1))],
            range: RangeResponse { kvs: vec![Default::default()], ..Default::default() },
            interrupt_at: Some(Duration::from_secs(seconds)),
            ..Default::default()
        };
        run(line, script)
    };
    let has_executed = |result: &RunResult| result.log.iter().any(|it| it.starts_with("execute"));
    for line in ["lock foo job", "lock --stop-on-loss=false foo job"] {
        assert!(has_executed(&with_interrupt_at(line, 3)), "{line}");
        let result = with_interrupt_at(line, 2);
        assert_eq!((result.code, &*result.stderr), (1, "Error: context canceled\n"), "{line}");
        assert!(!has_executed(&result), "{result:?}");
        assert!(result.log.last().is_some_and(|it| it.contains("DeleteRange")), "{result:?}");
    }
}

#[test]
fn ctl_01_the_error_for_an_unknown_command_suggests_similar_ones() {
    let result = run("gett foo", Script::default());
    assert_eq!(result.code, 1);
    assert_eq!(
        result.stderr,
        "Error: unknown command \"gett\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n\n\
         Run 'etcdctl --help' for usage.\n\
         Error: unknown command \"gett\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n\n"
    );
    let result = run("foo", Script::default());
    assert_eq!(
        result.stderr,
        "Error: unknown command \"foo\" for \"etcdctl\"\nRun 'etcdctl --help' for usage.\n\
         Error: unknown command \"foo\" for \"etcdctl\"\n"
    );
}

#[test]
fn ctl_01_command_groups_and_invalid_flags_print_help() {
    let result = run("lease", Script::default());
    assert_eq!(result.code, 0);
    let expected = "NAME:\n\tlease - Lease related commands\n\n\
                    USAGE:\n\tetcdctl lease <subcommand> [flags]\n\n\
                    API VERSION:\n\t3.7\n\n\n\
                    COMMANDS:\n\
                    \tgrant\t\tCreates leases\n\
                    \tkeep-alive\tKeeps leases alive (renew)\n\
                    \tlist\t\tList all active leases\n\
                    \trevoke\t\tRevokes leases\n\
                    \ttimetolive\tGet lease information\n\n\
                    OPTIONS:\n  -h, --help[=false]\thelp for lease\n\n\
                    GLOBAL OPTIONS:\n";
    assert_eq!(result.stdout.get(..expected.len()), Some(expected));
    assert_eq!(run("help lease", Script::default()).stdout, result.stdout);
    assert_eq!(run("lease list -h", Script::default()).code, 0);

    let result = run("get f --bogus", Script::default());
    assert_eq!(result.code, 1);
    assert!(result.stdout.starts_with("NAME:\n\tget - "), "{}", result.stdout);
    assert_eq!(result.stderr, "Error: unknown flag: --bogus\n\nError: unknown flag: --bogus\n");
    let option = "      --consistency=\"l\"\t\t\tLinearizable(l) or Serializable(s)\n";
    assert!(result.stdout.contains(option), "{}", result.stdout);
}

#[test]
fn ctl_01_endpoints_and_credentials_are_passed_to_the_host() {
    let result = run("get a --endpoints=x:1,y:2 --user root:pw", Script::default());
    assert_eq!(result.log[..2], ["connect x:1 y:2", "as (\"root\", \"pw\")"]);
    let result = run("get a --user root --password p:w", Script::default());
    assert_eq!(result.log[0], "as (\"root\", \"p:w\")");
    let result = run("get a --user root", Script::default());
    assert_eq!(result.log[0], "as (\"root\", \"secret\")");
    let env_vars = vec![("ETCDCTL_ENDPOINTS", "z:3")];
    let result = run("get a", Script { env_vars, ..Default::default() });
    assert_eq!(result.log[0], "connect z:3");
    let result = run("get a --auth-jwt-token t.o.k", Script::default());
    assert_eq!(result.log[0], "with t.o.k");
    let result = run("get a --auth-jwt-token t.o.k --user root:pw", Script::default());
    let expected_error = "Error: --auth-jwt-token and --user cannot be used together\n";
    assert_eq!((result.code, result.stderr.as_str()), (128, expected_error));
}

#[test]
fn ctl_01_endpoints_are_discovered_through_dns() {
    let result = run("get a -d x.org --discovery-srv-name blue", Script::default());
    let all = ["discover x.org blue", "connect https://m1.x.org:1 http://m2.x.org:2"];
    assert_eq!(result.log[..2], all);
    let result = run("get a --discovery-srv x.org --insecure-discovery=false", Script::default());
    assert_eq!(result.log[..2], ["discover x.org ", "connect https://m1.x.org:1"]);
    assert_eq!(result.stderr, "ignoring discovered insecure endpoint \"http://m2.x.org:2\"\n");
    let result = run("get a --discovery-srv nowhere", Script::default());
    let expected_error = "Error: dns lookup errors: no such host\n";
    assert_eq!((result.code, result.stderr.as_str()), (1, expected_error));
}

#[test]
fn an_unreachable_cluster_is_retried_until_the_timeout() {
    let script = || Script { unreachable: vec!["a:1"], ..Default::default() };
    let result = run("get x --endpoints a:1 --command-timeout 3s", script());
    assert_eq!((result.code, result.elapsed), (1, Duration::from_secs(3)));
    assert_eq!(result.stderr, "a:1 refuses\nError: context deadline exceeded\n");
}

#[test]
fn all_endpoints_are_queried_and_any_failure_sets_the_exit_code() {
    let header = Some(ResponseHeader { member_id: 7, ..Default::default() });
    let status = StatusResponse { header, version: "3.7.0".into(), ..Default::default() };
    let script = || Script {
        unreachable: vec!["b:2"],
        status: vec![status.clone()].into(),
        ..Default::default()
    };
    let result = run("endpoint status --endpoints a:1,b:2", script());
    assert_eq!(result.code, 1);
    assert_eq!(result.stdout, "a:1, 7, 3.7.0, 0 B, false, false, 0, 0, 0, \n");
    assert_eq!(
        result.stderr,
        "b:2 refuses\n\
         Failed to get the status of endpoint b:2 (context deadline exceeded)\n"
    );
    let result = run("endpoint health --endpoints a:1,b:2", script());
    assert_eq!(result.code, 1);
    assert_eq!(result.stdout, "a:1 is healthy: successfully committed proposal: took = 0s\n");
    assert_eq!(
        result.stderr,
        "b:2 refuses\n\
         b:2 is unhealthy: failed to commit proposal: context deadline exceeded\n\
         Error: unhealthy cluster\n"
    );
    let result = run("defrag --endpoints b:2,a:1", script());
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (1, "Finished defragmenting etcd member[a:1]. took 0s\n")
    );
    assert_eq!(
        result.stderr,
        "b:2 refuses\nFailed to defragment etcd member[b:2]. took 0s. (context deadline exceeded)\n"
    );
}

#[test]
fn an_alarm_or_a_failed_read_is_unhealthy_but_permission_denied_is_not() {
    let health = |script| {
        let result = run("endpoint health -w json", script);
        (result.code, result.stdout)
    };
    let (code, text) = health(Script {
        alarms: vec![AlarmMember { member_id: 1, alarm: AlarmType::Nospace.into() }],
        ..Default::default()
    });
    assert_eq!(code, 1);
    assert!(text.contains("\"error\":\"Active Alarm(s): NOSPACE \""), "{text}");
    let (code, _) = health(Script {
        errors: vec![("RangeRequest", error(7, "etcdserver: permission denied"))],
        ..Default::default()
    });
    assert_eq!(code, 0);
    let (code, text) = health(Script {
        errors: vec![("RangeRequest", error(14, "etcdserver: no leader"))],
        ..Default::default()
    });
    assert_eq!(code, 1);
    assert!(text.contains("\"error\":\"etcdserver: no leader\""), "{text}");
}

#[test]
fn alarms_are_disarmed_one_by_one() {
    let alarm = |member_id, alarm: AlarmType| AlarmMember { member_id, alarm: alarm.into() };
    let script = Script {
        alarms: vec![alarm(1, AlarmType::Nospace), alarm(2, AlarmType::Corrupt)],
        ..Default::default()
    };
    let result = run("alarm disarm", script);
    assert_eq!(result.log.len(), 3);
    assert!(result.log[2].contains("Deactivate, member_id: 2, alarm: Corrupt"), "{:?}", result.log);
    assert_eq!(result.stdout, "memberID:1 alarm:NOSPACE \nmemberID:2 alarm:CORRUPT \n");
}

#[test]
fn move_leader_finds_the_leader_among_the_endpoints() {
    let status = |member_id| StatusResponse {
        header: Some(ResponseHeader { member_id, ..Default::default() }),
        leader: 0xb,
        ..Default::default()
    };
    let script = || Script {
        status: vec![status(0xa), status(0xb), status(0xc)].into(),
        ..Default::default()
    };
    let result = run("move-leader c --endpoints a:1,b:2,c:3", script());
    assert_eq!(result.stdout, "Leadership transferred from b to c\n");
    assert_eq!(result.log[2], "connect b:2");
    assert_eq!(result.log[4..], ["MoveLeaderRequest { target_id: 12 }"]);
    let result = run("move-leader c --endpoints a:1", script());
    assert_eq!(result.code, 128);
    assert_eq!(result.stderr, "Error: no leader endpoint given at [a:1]\n");
}

#[cfg(feature = "native")]
#[test]
fn ctl_08_deleting_the_written_keys_has_a_separate_timeout() {
    for (seconds, code) in [(29, 0), (31, 1)] {
        let delays = vec![("DeleteRangeRequest", Duration::from_secs(seconds))];
        let result = run("check perf --command-timeout=1s", Script { delays, ..Script::default() });
        assert_eq!(
            (result.code, result.stdout.ends_with("PASS\n")),
            (code, code == 0),
            "{seconds}"
        );
        // The write phase before the deletion takes a minute.
        assert!(result.elapsed > Duration::from_secs(59 + seconds.min(30)), "{:?}", result.elapsed);
    }
}

#[test]
fn the_help_marks_the_commands_that_etcdctl_lacks() {
    let mut commands = vec![&super::ROOT];
    while let Some(command) = commands.pop() {
        assert_eq!(
            command.is_extension(),
            command.short.ends_with("(not in etcd)"),
            "{}",
            command.name
        );
        commands.extend(command.subcommands);
    }
}
