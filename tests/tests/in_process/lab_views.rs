//! Tests the state that the laboratory reports to the web UI: applied values, election stalls, and
//! the highest commit index.

use coracle_core::trace::{Event, Role};
use coracle_lab::protocol::{
    Action, Condition, ElectionStall, Lab, NodeNumber, Settings, TraceEventKind,
};
use coracle_tests::laboratory::{Laboratory, settings};

/// Runs commands that must succeed, and advances time so that the followers apply them.
fn run(lab: &mut Laboratory, lines: &[&str]) {
    for line in lines {
        let output = lab.exec(line, None);
        assert_eq!(output.code, 0, "{line}: {output:?}");
    }
    lab.run(300);
}

fn last_write(lab: &mut Laboratory, node: NodeNumber) -> Option<String> {
    let write = lab.node(node).last_write?;
    Some(format!("{}={}", write.key, write.value.as_deref().unwrap_or("deleted")))
}

#[test]
fn a_node_reports_the_latest_change_of_its_store() {
    let mut lab = Laboratory::new(Settings { snapshot_count: 5, ..settings(3, 1) });
    let leader = lab.leader();
    let behind = leader % 3 + 1;
    assert_eq!(last_write(&mut lab, leader), None);
    run(&mut lab, &["put x 1"]);
    lab.act(Action::Crash(behind));
    assert_ne!(lab.exec("put x 2 --lease=1234", Some(leader)).code, 0);
    assert_eq!(last_write(&mut lab, leader).as_deref(), Some("x=1"), "a failed put is no change");
    run(&mut lab, &["del x"]);
    assert_eq!(last_write(&mut lab, leader).as_deref(), Some("x=deleted"));

    (0..20).for_each(|number| run(&mut lab, &[&format!("put y {number}")]));
    lab.run(3_000);
    assert!(lab.node(leader).log.first > lab.node(behind).last_index, "it needs a snapshot");
    lab.act(Action::Restart(behind));
    lab.run(3_000);
    assert_eq!(last_write(&mut lab, behind).as_deref(), Some("y=19"));

    run(&mut lab, &[&format!("put z {}", "v".repeat(10_000))]);
    assert!(last_write(&mut lab, leader).is_some_and(|it| it.len() < 100));
}

#[test]
fn a_stalled_election_reports_its_reason_and_no_expired_timer() {
    let mut lab = Laboratory::new(settings(5, 1));
    let leader = lab.leader();
    let follower = leader % 5 + 1;
    lab.act(Action::Isolate(leader));
    lab.act(Action::Isolate(follower));
    let mut has_pre_voted = false;
    for _ in 0..100 {
        lab.run(50);
        let Lab { time, nodes, election_ms, .. } = lab.state();
        let grace = u64::from(election_ms) * 200_000;
        let mut deadlines = nodes.iter().filter_map(|node| node.election).map(|(_, end)| end);
        assert!(deadlines.all(|end| time <= end + grace), "{nodes:?}");
        has_pre_voted |= lab.node(follower).stall == Some(ElectionStall::PreVote);
    }
    assert!(has_pre_voted);
    let former = lab.node(leader);
    assert_eq!((former.stall, former.election), (Some(ElectionStall::SteppedDown), None));

    lab.act(Action::HealNetwork(true));
    lab.run(2_000);
    for node in lab.state().nodes {
        assert_eq!((node.stall, node.election.is_none()), (None, node.role == Role::Leader));
    }
}

#[test]
fn healing_the_network_keeps_crashes_and_clock_skew() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    for action in [Action::Crash(1), Action::SkewClock(2, 1.5), Action::Cut(2, 3)] {
        lab.act(action);
    }
    lab.act(Action::HealNetwork(true));
    lab.run(1_000);
    let Lab { links, nodes, .. } = lab.state();
    assert_eq!((links, &nodes[0].condition), (Vec::new(), &Condition::Down));
    assert_eq!(nodes[1].clock_permille, 1_500);
}

#[test]
fn the_highest_commit_index_survives_restarts_but_not_a_restore() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    run(&mut lab, &["snapshot save old.db --endpoints=node1:2379"]);
    (0..15).for_each(|number| run(&mut lab, &[&format!("put x {number}")]));
    let reached = lab.state().highest_commit;
    assert_eq!(reached, lab.node(1).commit);
    (1..=3).for_each(|node| lab.act(Action::Crash(node)));
    lab.act(Action::Restart(1));
    lab.run(1_000);
    assert_eq!(lab.state().highest_commit, reached);

    run(&mut lab, &["stop node1", "wipe node1 node2 node3", "etcdutl snapshot restore old.db"]);
    run(&mut lab, &["start node1 node2 node3"]);
    let leader = lab.leader();
    lab.run(1_000);
    let commit = lab.node(leader).commit;
    assert!(commit < reached);
    assert_eq!(lab.state().highest_commit, commit);
}

#[test]
fn a_truncated_frame_keeps_election_and_write_events() {
    let mut lab = Laboratory::with_pictures(settings(3, 1));
    lab.leader();
    run(&mut lab, &["put x 1"]);
    lab.run(20_000);
    let frame = lab.frame();
    assert!(frame.omitted > 0);
    let has = |predicate: fn(&Event) -> bool| {
        frame
            .records
            .iter()
            .any(|record| matches!(&record.what, TraceEventKind::Node(it) if predicate(it)))
    };
    assert!(has(|event| matches!(event, Event::Role { role: Role::Leader, .. })));
    assert!(has(|event| matches!(event, Event::Applied { revision: 2, .. })));
}
