//! Tests that a laboratory cluster starts and fails over as the Raft paper and the server do.

use coracle_core::trace::Event;
use coracle_lab::protocol::queries::{LogQuery, Query, QueryResult};
use coracle_lab::protocol::{Action, LabResponse, MILLISECOND, Request, Settings, TraceEventKind};
use coracle_tests::laboratory::{Laboratory, settings};

#[test]
fn the_first_leader_wins_term_1_at_once_and_the_first_write_has_index_2() {
    for nodes in 1..=5 {
        let mut lab = Laboratory::new(settings(nodes, 1));
        let leader = lab.leader();
        let votes = lab.frame().records.into_iter().filter_map(|record| match record.what {
            TraceEventKind::Node(Event::Voted { term, candidate, .. }) => Some((term, candidate)),
            _ => None,
        });
        let (mut votes, winner) = (Vec::from_iter(votes), lab.node(leader).member);
        votes.dedup();
        assert_eq!(votes, [(1, winner)], "{nodes} nodes");
        lab.run(10_000);
        assert_eq!(lab.exec("put a 1", None).stdout, "OK\n");
        let query = Query::Log(LogQuery { node: Some(leader), ..LogQuery::default() });
        let Ok(LabResponse::QueryResult(result)) = lab.request(|id| Request::Query { id, query })
        else {
            panic!("no log");
        };
        let QueryResult::Log(log) = *result else { panic!("{result:?}") };
        let entries = log.entries.iter().map(|it| (it.index, it.term, it.command == "put a"));
        assert_eq!(Vec::from_iter(entries), [(1, 1, false), (2, 1, true)]);
    }
}

#[test]
fn members_have_their_attributes_before_any_election_and_pass_them_to_a_new_one() {
    let mut lab = Laboratory::new(settings(3, 1));
    let list = "member list --consistency=s";
    let members = lab.exec(list, Some(2)).stdout;
    assert!(lab.state().nodes.iter().all(|node| node.term == 0));
    assert_eq!(members.matches("started").count(), 3, "{members}");
    assert!(members.contains("node3, http://node3:2380, http://node3:2379"), "{members}");
    lab.act(Action::AddNode(true));
    lab.run(5_000);
    let joined = lab.exec(list, Some(4)).stdout;
    assert_eq!((joined.lines().count(), &joined), (4, &lab.exec(list, Some(2)).stdout));
}

#[test]
fn peers_notice_a_killed_process_at_once_and_a_power_loss_by_a_timeout() {
    let failover_ms = |fault: fn(&mut Laboratory, u8)| {
        let mut lab = Laboratory::new(settings(3, 1));
        let first = lab.leader();
        lab.run(1_000);
        let start = lab.state().time;
        fault(&mut lab, first);
        assert_ne!(lab.leader(), first);
        (lab.state().time - start) / MILLISECOND
    };
    assert!(failover_ms(|lab, node| lab.act(Action::Kill(node))) < 200);
    assert!(failover_ms(|lab, node| lab.act(Action::Crash(node))) > 550);
    // A closed connection is a message too.
    let behind_partition = |lab: &mut Laboratory, node| {
        lab.act(Action::Isolate(node));
        lab.act(Action::Kill(node));
    };
    assert!(failover_ms(behind_partition) > 550);
}

#[test]
fn a_removed_leader_hands_over_to_its_successor() {
    for successor in [2, 3] {
        let (leader, successors) = (Some(1), vec![successor]);
        let mut lab = Laboratory::new(Settings { leader, successors, ..settings(3, 1) });
        lab.exec("put a 1", None);
        lab.act(Action::RemoveNode(1));
        lab.run(3_000);
        assert_eq!(lab.leader(), successor);
    }
}

#[test]
fn the_terminal_fails_over_from_a_paused_or_isolated_node() {
    for fault in [Action::Pause(1), Action::Isolate(1)] {
        let mut lab = Laboratory::new(settings(3, 1));
        lab.leader();
        let granted = lab.exec("lease grant 6", None).stdout;
        let lease = granted.split(' ').nth(1).expect("an ID");
        lab.exec(&format!("put session 1 --lease={lease}"), None);
        lab.start(&format!("lease keep-alive {lease}"), None, false);
        let watch = lab.start("watch a", None, false);
        lab.run(1_000);
        lab.act(fault.clone());
        lab.run(20_000);
        assert_eq!(lab.exec("put a 1", Some(2)).stdout, "OK\n");
        lab.run(500);
        let output = lab.output(watch);
        assert_eq!(output.stdout, "PUT\na\n1\n", "{fault:?}: {}", output.stderr);
        assert_eq!(lab.exec("get session", Some(2)).stdout, "session\n1\n", "{fault:?}");
    }
}
