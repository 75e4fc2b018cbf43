//! Tests of audit lines and failure aggregation, without a running member.

use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::reply::Reply;
use serde_json::{Value, json};

use super::*;

fn audit_line_for(operations: &Operations) -> String {
    let mut line = AuditLine::new("");
    line.operations(operations);
    line.finish()
}

fn parsed_operations(operations: &Operations) -> Value {
    serde_json::from_str::<Value>(&audit_line_for(operations)).unwrap()["operations"].take()
}

fn put(key: &[u8]) -> RequestOp {
    let put = PutRequest { key: key.to_vec().into(), value: "secret".into(), ..<_>::default() };
    RequestOp { request: Some(Operation::RequestPut(put)) }
}

#[test]
fn only_an_executed_change_has_a_revision() {
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
    let delete = RequestOp { request: Some(Operation::RequestDeleteRange(delete)) };
    let txn = Request::Txn(TxnRequest {
        compare: vec![],
        success: vec![put(b"k")],
        failure: vec![delete],
    });
    for (deleted, revision) in [(0, None), (2, Some(7))] {
        let done = Response::ResponseDeleteRange(DeleteRangeResponse { deleted, ..<_>::default() });
        let reply = Reply::Txn(TxnResponse {
            header: Some(ResponseHeader { revision: 7, ..<_>::default() }),
            succeeded: false,
            responses: vec![ResponseOp { response: Some(done) }],
        });
        let operations = Operations::from_command(&txn, AuditVerdict::Applied(&reply));
        assert_eq!(operations.created_revision, revision);
        let expected = json!([{"op": "delete", "key": "a", "range_end": "b", "deleted": deleted}]);
        assert_eq!(parsed_operations(&operations), expected);
    }
    let unknown = Operations::from_command(&txn, AuditVerdict::Unknown(None));
    assert_eq!(unknown.created_revision, None);
    assert_eq!(
        parsed_operations(&unknown),
        json!([{"op": "put", "key": "k"}, {"op": "delete", "key": "a", "range_end": "b"}])
    );
}

#[test]
fn keys_cannot_forge_lines_control_a_terminal_or_fill_the_log() {
    let of = |success| {
        let txn = Request::Txn(TxnRequest { success, ..<_>::default() });
        Operations::from_command(&txn, AuditVerdict::Unknown(None))
    };
    let hostile = "\"}]}\n{\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{2028}\\";
    let operations =
        of(vec![put(hostile.as_bytes()), put(b"\xff\0"), put("é".repeat(999).as_bytes())]);
    let line = audit_line_for(&operations);
    assert!(line.trim_end().chars().all(|it| matches!(it, ' '..='~' | 'é' | '\u{fffd}')), "{line}");
    assert_eq!(
        parsed_operations(&operations),
        json!([
            {"op": "put", "key": hostile},
            {"op": "put", "key": "\u{fffd}\0", "key_base64": "/wA="},
            {"op": "put", "key": "é".repeat(256), "truncated": true},
        ])
    );
    let many = of(vec![put(&[1; 100_000]); 1_000]);
    assert!(audit_line_for(&many).len() < 50_000);
    assert_eq!(
        parsed_operations(&many).as_array().unwrap().len() as u64 + many.omitted_count,
        1_000
    );
}

#[test]
fn no_op_deletions_do_not_crowd_out_an_effective_one() {
    let (mut success, mut responses) = (Vec::new(), Vec::new());
    for deleted in [0; 127].into_iter().chain([1]) {
        let delete = DeleteRangeRequest { key: vec![b'k'; 500].into(), ..<_>::default() };
        success.push(RequestOp { request: Some(Operation::RequestDeleteRange(delete)) });
        let done = Response::ResponseDeleteRange(DeleteRangeResponse { deleted, ..<_>::default() });
        responses.push(ResponseOp { response: Some(done) });
    }
    let txn = Request::Txn(TxnRequest { success, ..<_>::default() });
    let reply = Reply::Txn(TxnResponse { header: None, succeeded: true, responses });
    let listed = parsed_operations(&Operations::from_command(&txn, AuditVerdict::Applied(&reply)));
    assert_eq!(listed.as_array().unwrap().last().unwrap()["deleted"], 1);
}

fn denied_failure(address: u32, key: u32, error: &Error) -> Failure {
    let remote =
        RemoteInfo { address: Some((address.to_be_bytes(), 999).into()), ..RemoteInfo::default() };
    let operations = Operations::from_read("get", key.to_string().as_bytes(), b"");
    Failure::new("Range", None, &remote, error.message(), operations)
}

#[test]
fn flood_is_aggregated_losslessly_and_other_clients_are_logged() {
    for addresses in [1, 50_000] {
        let (mut failures, now) = (FailureAggregator::default(), Instant::now());
        let (mut lines, mut calls) = (0, 0);
        for window in 0..50 {
            for number in window * 1_000..(window + 1) * 1_000 {
                let failure = denied_failure(number % addresses, number, &Error::PermissionDenied);
                let is_logged = u64::from(failures.add(failure, now).is_some());
                (lines, calls) = (lines + is_logged, calls + is_logged);
            }
            for repeated in failures.end_window(now) {
                (lines, calls) = (lines + 1, calls + repeated.count);
            }
        }
        assert_eq!(calls, 50_000);
        assert!(lines < if addresses == 1 { 300 } else { 2_500 }, "{lines}");
        assert!(failures.add(denied_failure(u32::MAX, 0, &Error::UserEmpty), now).is_some());
    }
}

#[test]
fn a_persistently_failing_token_is_reported_but_an_expired_one_is_not() {
    let (mut failures, mut now) = (FailureAggregator::default(), Instant::now());
    let failure = denied_failure(1, 0, &Error::InvalidAuthToken);
    for _ in 0..20 {
        now += Duration::from_secs(60);
        (0..100).for_each(|_| _ = failures.add(failure.clone(), now));
        failures.record_login(&failure.remote, Some("app"));
    }
    assert_eq!(failures.failing_clients(now), []);
    for _ in 0..5 {
        now += Duration::from_secs(1);
        failures.add(failure.clone(), now);
    }
    assert_eq!(failures.failing_clients(now)[0].address.as_deref(), Some("0.0.0.1"));
    failures.end_window(now + Duration::from_secs(300));
    assert_eq!(failures.failing_clients(now), []);
}

#[test]
fn a_line_has_the_current_time() {
    let now = || coracle_backup::time::format_micros(std::time::SystemTime::now());
    for _ in 0..2 {
        let (before, line, after) = (now(), AuditLine::new("").finish(), now());
        let line: Value = serde_json::from_str(&line).unwrap();
        let time = line["ts"].as_str().unwrap();
        assert!((&*before..=&*after).contains(&time), "{before} {time} {after}");
    }
}

#[test]
fn only_the_first_wrong_passwords_of_a_window_have_their_own_lines() {
    let (mut failures, now) = (FailureAggregator::default(), Instant::now());
    let failure = denied_failure(1, 0, &Error::AuthFailed);
    assert_eq!((0..25).filter_map(|_| failures.add(failure.clone(), now)).count(), 10);
    assert_eq!(failures.end_window(now)[0].count, 15);
}
