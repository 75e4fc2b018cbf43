//! Tests queries of the laboratory's cluster, and running until a condition holds.

use coracle_lab::protocol::queries::Query;
use coracle_lab::protocol::{Action, LabResponse, Request};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};
use serde_json::{Value, json};

/// Runs a query, and returns the JSON that `window.coracle` would return.
fn try_query(lab: &mut Laboratory, name: &str, options: Value) -> Result<Value, String> {
    let mut options = options.as_object().cloned().unwrap_or_default();
    let query = Query::from_options(name, &mut options)?;
    assert!(options.is_empty(), "{options:?}");
    match lab.request(|id| Request::Query { id, query })? {
        LabResponse::QueryResult(result) => Ok(result.to_json()),
        other => panic!("{other:?}"),
    }
}

fn query(lab: &mut Laboratory, name: &str, options: Value) -> Value {
    try_query(lab, name, options).expect("the query succeeds")
}

fn run_until(lab: &mut Laboratory, condition: Value, limit_ms: f64) -> Result<f64, String> {
    let condition = condition.to_string();
    match lab.request(|id| Request::Until { id, condition, limit_ms })? {
        LabResponse::Took(millis) => Ok(millis),
        other => panic!("{other:?}"),
    }
}

fn condition_holds(lab: &mut Laboratory, condition: Value) -> bool {
    let condition = condition.to_string();
    match lab.request(|id| Request::Holds { id, condition }) {
        Ok(LabResponse::Holds(holds)) => holds,
        other => panic!("{other:?}"),
    }
}

#[test]
fn queries_do_not_change_the_trace() {
    let run = |queries: &[&str]| {
        let mut lab = Laboratory::new(settings(3, 7));
        for second in 0..12 {
            lab.run(1_000);
            for name in queries {
                let result = try_query(&mut lab, name, Value::Null);
                assert!(result.is_ok() || second < 2, "{name}: {result:?}");
            }
            match second {
                4 => drop(lab.exec("lease grant 3", None)),
                5 => drop(lab.start("watch a", Some(2), false)),
                6 => drop(lab.exec("put a 1", None)),
                7 => lab.act(Action::Crash(1)),
                9 => lab.act(Action::Restart(1)),
                _ => {}
            }
        }
        lab.trace_hash()
    };
    let all = ["state", "keys", "leases", "watches", "log", "messages", "events"];
    assert_eq!(run(&[]), run(&all));
}

#[test]
fn keys_can_be_queried_by_node_and_revision() {
    let mut lab = Laboratory::new(settings(3, 1));
    let leader = lab.leader();
    for line in ["put /a 1", "put /a 2", "put /b 3", "put other 4"] {
        lab.exec(line, None);
    }
    lab.run(500);
    let time = lab.state().time;
    let result = query(&mut lab, "keys", json!({"node": 2, "prefix": "/", "limit": 1}));
    assert_eq!(
        result,
        json!({"node": 2, "revision": "5", "compact_revision": "0", "count": 2, "keys": [
            {"key": "/a", "value": "2", "create_revision": "2", "mod_revision": "3",
             "version": "2", "lease": null},
        ]})
    );
    let result = query(&mut lab, "keys", json!({"key": "/a", "revision": 2}));
    assert_eq!((&result["node"], &result["keys"][0]["value"]), (&json!(leader), &json!("1")));
    assert_eq!(query(&mut lab, "keys", json!({}))["count"], 3);
    assert_eq!(lab.state().time, time, "queries do not advance time");
    lab.exec("compaction 4", None);
    let compacted = try_query(&mut lab, "keys", json!({"revision": 3})).unwrap_err();
    assert!(compacted.ends_with("required revision has been compacted"), "{compacted}");
    lab.act(Action::Crash(2));
    let down = try_query(&mut lab, "keys", json!({"node": 2})).unwrap_err();
    assert!(down.contains("node 2 is not running"), "{down}");
    assert_eq!(try_query(&mut lab, "keys", json!({"node": 8})).unwrap_err(), "there is no node 8");
}

#[test]
fn only_the_leader_knows_the_remaining_ttl() {
    let mut lab = Laboratory::new(settings(3, 2));
    let leader = lab.leader();
    let granted = lab.exec("lease grant 60", None).stdout;
    let id = granted.split(' ').nth(1).expect("an id").to_owned();
    lab.exec(&format!("put /a 1 --lease={id}"), None);
    lab.run(20_000);
    let leases = query(&mut lab, "leases", json!({}));
    assert_eq!(leases["node"], leader);
    let lease = &leases["leases"][0];
    assert_eq!((&lease["ttl"], &lease["keys"]), (&json!(60), &json!(["/a"])));
    assert_eq!(lease["id"].as_str().map(|id| id.trim_start_matches('0')), Some(&id[..]));
    let left = lease["left_ms"].as_f64().expect("the leader knows");
    // A lease starts to run at the leader's next tick, within half a second.
    assert!((39_900.0..40_500.0).contains(&left), "{left}");
    let elsewhere = query(&mut lab, "leases", json!({"node": leader % 3 + 1}));
    assert_eq!(elsewhere["leases"][0]["left_ms"], Value::Null);
}

#[test]
fn the_watches_query_reports_each_next_revision() {
    let mut lab = Laboratory::new(settings(3, 3));
    lab.leader();
    let watch = lab.start("watch /a --prefix", Some(3), false);
    lab.run(200);
    let expected = |next: &str| {
        json!({"node": 3, "watches": [
            {"client": 0, "key": "/a", "range_end": "/b", "next_revision": next}
        ]})
    };
    assert_eq!(query(&mut lab, "watches", json!({"node": 3})), expected("2"));
    lab.exec("put /a/b 1", None);
    lab.run(200);
    assert_eq!(query(&mut lab, "watches", json!({"node": 3})), expected("3"));
    lab.interrupt(watch);
    lab.run(200);
    assert_eq!(query(&mut lab, "watches", json!({"node": 3}))["watches"], json!([]));
}

#[test]
fn log_queries_show_conflicting_entries_and_crashed_nodes() {
    let mut lab = Laboratory::new(settings(3, 4));
    let first = lab.leader();
    lab.exec("put /kept 1", None);
    lab.run(500);
    lab.act(Action::Isolate(first));
    lab.exec("put /lost 1 --command-timeout=300ms", Some(first));
    lab.run_until(10_000, "another leader", |lab| {
        lab.nodes.iter().any(|node| node.id != first && node.leader.is_some_and(|l| l != first))
    });
    let last = |lab: &mut Laboratory, node| {
        let log = query(lab, "log", json!({"node": node, "limit": 1}));
        let entry = &log["entries"][0];
        assert_eq!(entry["index"], log["last"]);
        (entry["command"].clone(), log["last"] == log["committed"])
    };
    assert_eq!(last(&mut lab, first), (json!("put /lost"), false));
    let second = lab.state().nodes.iter().find_map(|node| node.leader.filter(|l| *l != first));
    let second = second.expect("just found");
    lab.run(500);
    assert_eq!(last(&mut lab, second), (json!("new leader"), true));
    let term =
        query(&mut lab, "log", json!({"node": second, "limit": 1}))["entries"][0]["term"].clone();
    lab.act(Action::Heal(true));
    let repaired = json!({"log": {"node": first, "entries": [{"term": term}]}});
    run_until(&mut lab, repaired, 10_000.0).expect("the log is repaired");
    let repaired = query(&mut lab, "log", json!({"node": first}));
    assert!(!repaired.to_string().contains("/lost"), "{repaired}");
    let before = query(&mut lab, "log", json!({"node": second}));
    assert!(before.to_string().contains("put /kept"), "{before}");
    lab.act(Action::Crash(second));
    let after = query(&mut lab, "log", json!({"node": second}));
    assert_eq!(before["entries"], after["entries"], "its disk has all of it");
    lab.act(Action::Restart(second));
    run_until(&mut lab, json!({"state": {"nodes": [{"id": second, "up": true}]}}), 1_000.0)
        .expect("it starts");
    let again = query(&mut lab, "log", json!({"node": second}));
    assert_eq!(before["entries"], again["entries"]);
}

#[test]
fn a_message_can_be_dropped_by_its_queried_id() {
    let mut lab = Laboratory::new(settings(3, 5));
    let leader = lab.leader();
    run_until(&mut lab, json!({"messages": [{"kind": "heartbeat", "answer": false}]}), 1_000.0)
        .expect("a heartbeat");
    let messages = query(&mut lab, "messages", json!({}));
    let message = &messages[0];
    assert_eq!((&message["from"], &message["lost"]), (&json!(leader), &json!(false)));
    let id = message["id"].as_str().and_then(|id| id.parse().ok()).expect("a number");
    lab.act(Action::DropMessage(id));
    let left = query(&mut lab, "messages", json!({}));
    assert!(left.as_array().expect("a list").iter().all(|left| left["id"] != message["id"]));
}

#[test]
fn events_are_numbered_and_in_order() {
    let mut lab = Laboratory::new(settings(3, 6));
    let leader = lab.leader();
    let events = query(&mut lab, "events", json!({}));
    let led = |event: &&Value| event["kind"] == "role" && event["role"] == "Leader";
    let won = events["events"].as_array().expect("a list").iter().find(led).expect("an election");
    assert_eq!((&won["node"], &won["leader"]), (&json!(leader), &json!(leader)));
    lab.act(Action::Crash(leader));
    let new = query(&mut lab, "events", json!({"after": events["last"]}));
    assert_eq!(new["events"][0]["is"], json!({"crash": leader}));
}

#[test]
fn run_until_stops_when_its_condition_holds() {
    let mut lab = Laboratory::new(settings(3, 8));
    let took = run_until(&mut lab, json!({"state": {"nodes": [{"role": "leader"}]}}), 5_000.0);
    let took = took.expect("a leader");
    let state = lab.state();
    assert!(took > 0.0 && (took - state.time as f64 / 1e6).abs() < 1.0, "{took}: {state:?}");
    assert!(state.is_paused());
    lab.leader();
    lab.exec("put /a 1", None);
    let everywhere = |node: u8| json!({"keys": {"node": node, "key": "/a", "count": 1}});
    for node in 1..=3 {
        run_until(&mut lab, everywhere(node), 1_000.0).expect("it is replicated");
    }
    let before = lab.state().time;
    let missed =
        run_until(&mut lab, json!({"keys": {"key": "/b", "count": 1}}), 300.0).unwrap_err();
    assert_eq!(missed, "the condition did not hold within 300 ms");
    assert_eq!(lab.state().time - before, 300_000_000);
    let wrong = run_until(&mut lab, json!({"kees": {}}), 1.0).unwrap_err();
    assert!(wrong.starts_with("`kees` is not one of state, keys"), "{wrong}");
    assert!(condition_holds(&mut lab, json!({"keys": {"key": "/a", "keys": [{"value": "1"}]}})));
    assert!(!condition_holds(&mut lab, json!({"keys": {"key": "/a", "keys": [{"value": "2"}]}})));
    assert!(
        !condition_holds(&mut lab, json!({"keys": {"node": 9}})),
        "a condition on a missing node is false"
    );
    assert!(leader_of(&lab.state()).is_some());
}

#[test]
fn the_steps_of_a_write_are_in_order_and_include_every_sync() {
    let mut lab = Laboratory::new(settings(3, 9));
    let leader = lab.leader();
    let contacted = leader % 3 + 1;
    let watcher = (contacted % 3) + 1;
    lab.start("watch /a", Some(watcher), false);
    lab.run(500);
    assert_eq!(lab.exec("put /a 1", Some(contacted)).stdout, "OK\n");
    lab.run(500);
    let requests = query(&mut lab, "requests", json!({"limit": 1}));
    let request = &requests[0];
    assert_eq!((&request["method"], &request["node"]), (&json!("Put"), &json!(contacted)));
    let steps = request["steps"].as_array().expect("a list");
    let at = |step: &str, node: u8| {
        let found = steps.iter().find(|it| it["step"] == step && it["node"] == node);
        found.unwrap_or_else(|| panic!("{step} at {node}: {steps:#?}"))["at_ms"].as_f64().unwrap()
    };
    let times = [
        at("sent", 0),
        at("arrived", contacted),
        at("forwarded", contacted),
        at("appended", leader),
        at("acknowledged", leader),
        at("committed", leader),
        at("applied", leader),
        at("applied", contacted),
        at("answered", contacted),
        at("received", 0),
    ];
    assert!(times.is_sorted(), "{steps:#?}");
    for node in 1..=3 {
        assert!(
            at("appended", node) <= at("synced", node) && at("synced", node) <= at("applied", node)
        );
    }
    assert!(at("notified", watcher) < at("heard", 0));
    assert_eq!(request["missing"], json!([]));
}

#[test]
fn a_pending_write_lists_the_voters_that_have_not_acknowledged() {
    let mut lab = Laboratory::new(settings(3, 10));
    let leader = lab.leader();
    lab.run(500);
    let others: Vec<u8> = (1..=3).filter(|node| *node != leader).collect();
    others.iter().for_each(|node| lab.act(Action::Crash(*node)));
    lab.start_with_input("put /a 1", leader, None);
    lab.run(300);
    let request = query(&mut lab, "requests", json!({"limit": 1}))[0].clone();
    assert_eq!(request["missing"], json!(others), "{request:#?}");
}

#[test]
fn only_a_linearizable_read_has_a_quorum_confirmation_step() {
    let mut lab = Laboratory::new(settings(3, 11));
    let leader = lab.leader();
    lab.run(500);
    for (line, steps) in [
        ("get /a", &["sent", "arrived", "confirmed", "read", "answered", "received"][..]),
        ("get /a --consistency=s", &["sent", "arrived", "read", "answered", "received"]),
    ] {
        lab.exec(line, Some(leader));
        let request = query(&mut lab, "requests", json!({"limit": 1}))[0].clone();
        let found: Vec<&str> = request["steps"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|it| it["step"].as_str())
            .collect();
        assert_eq!(found, steps, "{line}");
    }
}

#[test]
fn a_rejected_vote_reports_its_reason() {
    let mut lab = Laboratory::new(settings(3, 12));
    let leader = lab.leader();
    let (behind, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    lab.act(Action::Isolate(behind));
    lab.exec("put /a 1", Some(leader));
    lab.run(1_000);
    // The log of `behind` lacks the entry, and after the crash there is no leader.
    lab.act(Action::Crash(leader));
    lab.act(Action::Mend(behind, other));
    // Long enough for `other` to consider the leader lost, but not for it to campaign.
    lab.run(620);
    lab.act(Action::Elect(behind));
    let rejected = json!({"events": {"events": [
        {"kind": "vote_refused", "candidate": behind, "node": other, "why": {"kind": "older_log"}}
    ]}});
    run_until(&mut lab, rejected, 100.0).expect("the vote is rejected");
}
