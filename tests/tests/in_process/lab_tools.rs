//! Tests the operator tools in the laboratory's terminal, and their effect on simulated clients.

use coracle_lab::protocol::{Action, ClientStatus, Condition, LabResponse, NodeNumber, Request};
use coracle_tests::laboratory::{Laboratory, settings};
use serde_json::{Value, json};

/// The revision after a cluster's first recovery.
const RAISED_REVISION: i64 = 2_000_000_000;

fn add_client(lab: &mut Laboratory, client: Value) {
    lab.act(Action::AddClient(serde_json::from_value(client).expect("a client")));
}

/// Starts a three-node cluster with the simulated client application `shop`.
fn lab_with_shop_app(seed: u64) -> Laboratory {
    let mut lab = Laboratory::new(settings(3, seed));
    lab.leader();
    add_client(&mut lab, json!({"name": "shop", "does": {"orders": {"prefix": "/orders/"}}}));
    wait_for_status(&mut lab, ClientStatus::Served);
    lab
}

/// Waits until the newest client has this status.
fn wait_for_status(lab: &mut Laboratory, status: ClientStatus) {
    lab.run_until(30_000, &format!("{status:?}"), |lab| {
        lab.clients.last().is_some_and(|client| client.status == status)
    });
}

/// Runs commands that must succeed, and returns the output of the last one.
fn run(lab: &mut Laboratory, lines: &[&str]) -> String {
    let mut printed = String::new();
    for line in lines {
        let output = lab.exec(line, None);
        assert_eq!(output.code, 0, "{line}: {output:?}");
        printed = output.stdout;
    }
    printed
}

fn assert_replays(lab: &mut Laboratory) {
    assert_eq!(lab.state().violations, [""; 0]);
    let (experiment, hash) = (lab.request_string(|id| Request::Save { id }), lab.trace_hash());
    assert_eq!(lab.request(|id| Request::Load { id, experiment }), Ok(LabResponse::Text(hash)));
}

#[test]
fn the_shop_app_detects_writes_lost_by_restoring_an_old_snapshot() {
    let mut lab = lab_with_shop_app(1);
    run(&mut lab, &["snapshot save old.db --endpoints=node1:2379"]);
    lab.run(5_000);
    assert!(lab.exec("etcdutl snapshot restore old.db", None).stderr.contains("not empty"));
    run(&mut lab, &["stop shop"]);
    lab.run(500);
    run(&mut lab, &["snapshot save new.db --endpoints=node1:2379"]);
    for (file, status) in [("new.db", ClientStatus::Served), ("old.db", ClientStatus::Lost)] {
        let restore = format!("etcdutl --data-dir new snapshot restore {file}");
        run(&mut lab, &["stop shop node1 node2 node3", "wipe node1 node2 node3", &restore]);
        run(&mut lab, &["start node1 node2 node3 shop"]);
        wait_for_status(&mut lab, status);
    }
    assert!(run(&mut lab, &["logs shop"]).contains("confirmed orders lost"));
    assert_replays(&mut lab);
}

#[test]
fn force_new_cluster_recovers_from_quorum_loss_and_accepts_members() {
    let mut lab = lab_with_shop_app(2);
    run(&mut lab, &["stop node2 node3", "wipe node2 node3"]);
    wait_for_status(&mut lab, ClientStatus::Failing);
    run(&mut lab, &["restart node1 --force-new-cluster"]);
    wait_for_status(&mut lab, ClientStatus::Served);
    assert!(lab.node(1).revision >= RAISED_REVISION);
    run(&mut lab, &["member add node4 --peer-urls=http://node4:2380", "start node4"]);
    lab.run(8_000);
    let state = lab.state();
    let nodes: Vec<_> = state.nodes.iter().map(|it| (it.id, it.voters.len())).collect();
    assert_eq!(nodes, [(1, 2), (4, 2)]);
    assert_eq!(state.clients[0].status, ClientStatus::Served);
    assert_replays(&mut lab);
}

#[test]
fn each_restore_raises_the_revision_unless_it_is_told_to_keep_it() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    run(&mut lab, &["put a 1", "put a 2", "snapshot save a.db --endpoints=node1:2379"]);
    for (flags, revision) in [
        ("", RAISED_REVISION),
        ("", 2 * RAISED_REVISION),
        ("--bump-revision=10 --mark-compacted", 13),
        ("--bump-revision=0", 3),
    ] {
        let restore = format!("etcdutl snapshot restore a.db {flags}");
        run(&mut lab, &["stop node1 node2 node3", "wipe node1 node2 node3", &restore]);
        run(&mut lab, &["start node1 node2 node3"]);
        let leader = lab.leader();
        assert_eq!(run(&mut lab, &["get a"]), "a\n2\n");
        assert_eq!(lab.node(leader).revision, revision, "{flags}");
        let past = lab.exec("get a --rev=2", None);
        assert_eq!(past.stderr.contains("compacted"), revision != 3, "{flags}: {past:?}");
        run(&mut lab, &["put a 3"]);
    }
    assert_replays(&mut lab);
}

/// Restarts `node` with `--force-new-cluster`, and returns why it refuses to start.
fn force_refusal(lab: &mut Laboratory, node: NodeNumber) -> String {
    run(lab, &[&format!("restart node{node} --force-new-cluster")]);
    lab.run_until(30_000, "a refusal", |lab| {
        lab.nodes.iter().any(|it| it.id == node && matches!(it.condition, Condition::Stopped(_)))
    });
    run(lab, &[&format!("logs node{node}")])
}

#[test]
fn a_forced_start_is_refused_beside_a_leader_or_a_newer_log() {
    let mut lab = Laboratory::new(settings(3, 1));
    let leader = lab.leader();
    let (stale, newer) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert!(force_refusal(&mut lab, stale).contains("has a leader"));
    run(&mut lab, &["put a 1", &format!("stop node{leader}")]);
    lab.run(3_000);
    assert!(force_refusal(&mut lab, stale).contains("has a newer log"));

    run(&mut lab, &[&format!("start node{stale}")]);
    assert_eq!(lab.leader(), newer);
    assert_eq!(run(&mut lab, &["get a"]), "a\n1\n");
    assert_eq!(lab.node(newer).revision, 2);
    assert_replays(&mut lab);
}

#[test]
fn wiped_nodes_wait_for_all_initial_members_unless_they_are_forced() {
    for last in ["start node3", "restart node1 node2 --force-bootstrap"] {
        let mut lab = Laboratory::new(settings(3, 1));
        lab.leader();
        run(&mut lab, &["stop node1 node2 node3", "wipe node1 node2 node3", "start node1 node2"]);
        lab.run(5_000);
        run(&mut lab, &["restart node1 node2"]);
        lab.run(5_000);
        let refused = lab.exec("get a --consistency=s", Some(1)).stderr;
        assert!(refused.contains("waits for the initial members"), "{refused}");
        assert!(run(&mut lab, &["logs node1"]).contains("--force-bootstrap"));
        run(&mut lab, &[last]);
        lab.leader();
        run(&mut lab, &["put a 1"]);
    }
}

#[test]
fn a_node_without_a_quorum_saves_only_a_serializable_snapshot() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    run(&mut lab, &["stop node2 node3"]);
    assert!(lab.exec("snapshot save a.db", None).stderr.contains("--consistency=s"));
    assert_eq!(run(&mut lab, &["ls"]), "");
    assert!(run(&mut lab, &["snapshot save a.db --consistency=s", "ls"]).starts_with("a.db"));
}

#[test]
fn logs_and_metrics_show_a_nodes_faults() {
    let mut lab = lab_with_shop_app(3);
    let leader = lab.leader();
    let (slow, blocked) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let logs = |lab: &mut Laboratory, node| run(lab, &[&format!("logs node{node}")]);
    assert!(!logs(&mut lab, leader).contains("warn"), "{}", logs(&mut lab, leader));
    lab.act(Action::SlowDisk(slow, 400.0));
    lab.act(Action::CutOneWay(leader, blocked));
    wait_for_status(&mut lab, ClientStatus::Slow);
    lab.run(3_000);
    let peer_id_field = format!(r#""remote-peer-id":"{:x}""#, lab.node(blocked).member);
    assert!(logs(&mut lab, leader).contains(&peer_id_field));
    for line in logs(&mut lab, blocked).lines() {
        assert!(serde_json::from_str::<Value>(line).expect(line)["msg"].is_string());
    }
    assert!(logs(&mut lab, leader).contains("rejected MsgPreVote"));
    let metrics = run(&mut lab, &[&format!("metrics node{blocked} has_leader")]);
    assert_eq!(metrics, "etcd_server_has_leader 0\n");
    let sum = run(&mut lab, &[&format!("metrics node{slow} fsync_duration_seconds_sum")]);
    let seconds: f64 = sum.split_whitespace().last().unwrap().parse().unwrap();
    assert!(seconds >= 0.4, "{sum}");
    let rules = run(&mut lab, &[&format!("firewall node{blocked} --flush")]);
    assert_eq!(rules, format!("removed: drop all packets from node{leader}\n"));
    wait_for_status(&mut lab, ClientStatus::Served);

    let name = format!("node{blocked}");
    run(&mut lab, &[&format!("stop {name}"), &format!("wipe {name}"), &format!("start {name}")]);
    lab.run(2_000);
    assert!(logs(&mut lab, blocked).contains("has already been bootstrapped"));
    lab.act(Action::SlowDisk(slow, 1_500.0));
    lab.run(5_000);
    assert!(logs(&mut lab, slow).contains(r#""msg":"slow fdatasync","took":"1.5s""#));
}

#[test]
fn invalid_command_lines_print_an_error() {
    let mut lab = lab_with_shop_app(4);
    assert!(run(&mut lab, &["help"]).contains("metrics NODE"));
    for (line, message) in [
        ("logs", "needs a name"),
        ("metrics node7", "there is no node node7"),
        ("start node1", "already running"),
        ("wipe node1", "stop it first"),
        ("stop node1 --now", "unknown flag --now"),
        ("restart node1 --quota-backend-bytes=much", "needs a positive number"),
        ("restart shop --endpoints=", "needs names"),
        ("snapshot restore none.db", "there is no file none.db"),
    ] {
        let output = lab.exec(line, None);
        assert!(output.code == 1 && output.stderr.contains(message), "{line}: {output:?}");
    }
}

#[test]
fn a_cache_needs_a_full_resync_after_its_revision_is_compacted() {
    let mut lab = Laboratory::new(settings(1, 5));
    lab.leader();
    run(&mut lab, &["put /at 1", "put /a/x 1", "put /a/x 2", "compaction 4"]);
    add_client(
        &mut lab,
        json!({"does": {"cache": {"of": "/a/", "into": "/b/", "progress": "/at"}}}),
    );
    wait_for_status(&mut lab, ClientStatus::Failing);
    run(&mut lab, &["put /at 4"]);
    wait_for_status(&mut lab, ClientStatus::Stale);
    run(&mut lab, &["del /at"]);
    wait_for_status(&mut lab, ClientStatus::Served);
    assert_eq!(run(&mut lab, &["get /b/x"]), "/b/x\n2\n");
}

#[test]
fn a_watch_filter_delivers_only_the_selected_event_type() {
    let mut lab = Laboratory::new(settings(1, 6));
    lab.leader();
    for events in ["puts", "deletes"] {
        add_client(&mut lab, json!({"does": {"watch_only": {"events": events, "prefix": "/a"}}}));
    }
    wait_for_status(&mut lab, ClientStatus::Watching);
    run(&mut lab, &["put /a 1", "del /a"]);
    lab.run(500);
    let lines: Vec<_> = lab.state().clients.into_iter().map(|client| client.lines).collect();
    assert_eq!(lines, [["2: put /a 1"], ["3: del /a"]]);
}

#[test]
fn a_node_added_while_another_is_down_is_joining_and_later_a_voter() {
    let mut lab = Laboratory::with_pictures(settings(3, 1));
    let follower = lab.leader() % 3 + 1;
    lab.run(3_000);
    lab.act(Action::Crash(follower));
    lab.run(3_000);
    lab.act(Action::AddNode(true));
    lab.run(7_000);
    assert!(lab.node(4).is_joining);
    lab.act(Action::Heal(true));
    lab.run_until(15_000, "a fourth voter", |lab| lab.nodes.iter().all(|it| it.voters.len() == 4));
}
