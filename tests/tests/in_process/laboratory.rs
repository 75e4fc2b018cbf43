//! Tests the laboratory without a browser: real nodes in virtual time.

use coracle_core::trace::Event;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::{
    Action, Condition, Lab, LabResponse, Network, NetworkChange, Record, Report, Request, Settings,
    TraceEventKind,
};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};
use serde_json::json;

fn hashes(lab: &Lab) -> Vec<u32> {
    lab.nodes.iter().map(|node| node.store_hash.expect("a running node has a hash")).collect()
}

#[test]
fn a_leader_is_elected_and_a_write_is_read_everywhere() {
    let mut lab = Laboratory::new(settings(3, 1));
    let leader = lab.leader();
    assert!(lab.state().time < 2_000_000_000, "a leader within two virtual seconds");
    assert_eq!(lab.exec("put a 1", Some(leader)).stdout, "OK\n");
    for node in 1..=3 {
        assert_eq!(lab.exec("get a", Some(node)).stdout, "a\n1\n");
    }
    lab.run(1_000);
    let state = lab.state();
    assert!(state.nodes.iter().all(|node| node.revision == 2), "{state:#?}");
    assert!(hashes(&state).windows(2).all(|pair| pair[0] == pair[1]));
    assert_eq!(state.violations, [""; 0]);
}

#[test]
fn the_trace_does_not_depend_on_the_length_of_the_rounds() {
    let run = |durations: &[u64]| {
        let mut lab = Laboratory::new(settings(3, 42));
        for duration in durations {
            lab.run(*duration);
        }
        lab.act(Action::Crash(1));
        lab.run(3_000);
        lab.exec("put a 1", None);
        lab.act(Action::Heal(true));
        lab.run(2_000);
        lab.trace_hash()
    };
    let whole = run(&[3_000]);
    assert_eq!(whole, run(&[1_000, 1, 7, 992, 1_000]));
    let mut other = Laboratory::new(settings(3, 43));
    other.run(3_000);
    assert_ne!(whole, other.trace_hash());
}

#[test]
fn a_killed_leader_is_replaced_and_catches_up() {
    let mut lab = Laboratory::new(settings(3, 2));
    let first = lab.leader();
    lab.exec("put a 1", None);
    lab.act(Action::Crash(first));
    let second = lab.leader();
    assert_ne!(first, second);
    assert_eq!(lab.exec("put a 2", None).stdout, "OK\n");
    lab.act(Action::Restart(first));
    lab.run_until(5_000, "the old leader catches up", |lab| {
        leader_of(lab).is_some() && lab.nodes.iter().all(|node| node.revision == 3)
    });
    let state = lab.state();
    assert!(hashes(&state).windows(2).all(|pair| pair[0] == pair[1]), "{state:#?}");
}

/// The web UI shows when each node will campaign. openraft's own election timer is disabled; if an
/// openraft upgrade re-enabled it, elections would not start at the displayed times.
#[test]
fn an_election_starts_when_the_displayed_timer_expires() {
    for seed in 1..=5 {
        let mut lab = Laboratory::new(settings(3, seed));
        let old = lab.leader();
        lab.run(1_000);
        lab.act(Action::Crash(old));
        // Long enough for the leader's last messages to arrive.
        lab.run(50);
        let state = lab.state();
        let waiting = state.nodes.iter().filter(|node| node.id != old);
        let ends = waiting.filter_map(|node| node.election.map(|(_, end)| (end, node.id)));
        let (end, first) = ends.min().expect("both followers wait");
        let terms = |lab: &Lab| lab.nodes.iter().map(|node| node.term).max();

        lab.run_to(end - 1);
        assert_eq!(terms(&lab.state()), terms(&state), "seed {seed}: nothing happens before");
        lab.run_to(end + 200_000_000);
        assert_eq!(leader_of(&lab.state()), Some(first), "seed {seed}: the first candidate wins");
    }
}

#[test]
fn a_minority_serves_stale_data_only() {
    let mut lab = Laboratory::new(settings(3, 3));
    let leader = lab.leader();
    lab.exec("put a old", None);
    lab.run(500);
    let others: Vec<u8> = (1..=3).filter(|node| *node != leader).collect();
    lab.act(Action::Partition(vec![vec![leader], others.clone()]));
    lab.run(3_000);
    assert_eq!(lab.exec("put a new", Some(others[0])).stdout, "OK\n");
    let rejected = lab.exec("get a --command-timeout=2s", Some(leader));
    assert_ne!(rejected.code, 0, "{rejected:?}");
    let stale = lab.exec("get a --consistency=s", Some(leader));
    assert_eq!(stale.stdout, "a\nold\n");
    lab.act(Action::Heal(true));
    lab.run_until(10_000, "all agree", |lab| {
        leader_of(lab).is_some() && lab.nodes.iter().all(|node| node.revision == 3)
    });
    let state = lab.state();
    assert!(hashes(&state).windows(2).all(|pair| pair[0] == pair[1]), "{state:#?}");
    assert_eq!(state.violations, [""; 0]);
}

#[test]
fn a_paused_leader_resumes_as_a_follower() {
    let mut lab = Laboratory::new(settings(3, 4));
    let first = lab.leader();
    lab.act(Action::Pause(first));
    lab.run_until(10_000, "another leader", |state| {
        state.nodes.iter().any(|n| n.id != first && n.leader.is_some_and(|l| l != first))
    });
    assert_eq!(lab.exec("put a 1", Some(first % 3 + 1)).stdout, "OK\n");
    lab.act(Action::Resume(first));
    lab.run_until(10_000, "it follows", |state| {
        leader_of(state).is_some_and(|leader| leader != first)
            && state.nodes.iter().all(|node| node.revision == 2)
    });
}

#[test]
fn a_node_that_lost_its_disk_rejoins_as_a_new_member() {
    let mut lab = Laboratory::new(settings(3, 5));
    lab.leader();
    lab.exec("put a 1", None);
    let before = lab.node(3).member;
    lab.act(Action::LoseDisk(3));
    let state = lab.run_until(30_000, "the new member is a voter that has caught up", |lab| {
        leader_of(lab).is_some()
            && lab.nodes.iter().all(|node| node.condition == Condition::Up && node.revision == 2)
    });
    assert_ne!(state.nodes[2].member, before);
    lab.run(5_000);
    let members = lab.exec("member list", Some(1)).stdout;
    assert_eq!(members.lines().count(), 3, "{members}");
    assert!(members.lines().all(|line| line.ends_with("false")), "no learner is left: {members}");
}

#[test]
fn lost_disks_stay_lost_after_a_page_reload() {
    let mut lab = Laboratory::new(settings(3, 6));
    lab.leader();
    lab.exec("put a 1", None);
    lab.run(500);
    lab.act(Action::LoseDisk(1));
    lab.act(Action::LoseDisk(2));
    let rejected = lab.try_act(Action::Restart(1)).unwrap_err();
    assert!(
        rejected.starts_with("node 1 has lost its disk: it will start once a majority"),
        "{rejected}"
    );
    lab.run(5_000);
    assert!(lab.state().nodes[..2].iter().all(|node| node.disk_lost));

    let (memory, disks) = (lab.saved_metadata.clone(), lab.images());
    assert_eq!(disks.keys().copied().collect::<Vec<_>>(), [3]);
    let mut again = Laboratory::boot(BootConfig { settings: settings(3, 6), memory, disks });
    again.run(10_000);
    let state = again.state();
    assert!(state.nodes[..2].iter().all(|node| node.disk_lost && node.revision == 0), "{state:#?}");
    assert_eq!(state.nodes[2].revision, 2);
}

#[test]
fn nodes_are_added_promoted_and_removed() {
    let mut lab = Laboratory::new(settings(1, 6));
    lab.leader();
    lab.exec("put a 1", None);
    for size in 2..=4 {
        lab.act(Action::AddNode(true));
        lab.run_until(30_000, "the node joined", |lab| {
            lab.nodes.len() == size && lab.nodes.iter().all(|node| node.revision == 2)
        });
    }
    lab.run(5_000);
    let members = lab.exec("member list", Some(1)).stdout;
    assert_eq!(members.lines().filter(|line| line.ends_with("false")).count(), 4, "{members}");
    lab.act(Action::AddLearner(true));
    let state = lab.run_until(30_000, "a learner joined", |lab| lab.nodes.len() == 5);
    assert_eq!(state.nodes[4].id, 5);
    lab.run(5_000);
    assert!(lab.exec("member list", Some(1)).stdout.contains("true"));
    lab.act(Action::Promote(5));
    lab.run(5_000);
    assert!(!lab.exec("member list", Some(1)).stdout.contains("true"));
    let leader = lab.leader();
    lab.act(Action::RemoveNode(leader));
    lab.run_until(30_000, "the leader left", |lab| {
        lab.nodes.len() == 4 && leader_of(lab).is_some()
    });
    assert_eq!(lab.exec("put a 2", None).stdout, "OK\n");
}

/// With its predecessor's seed, the new node would grant lease IDs that have already been used.
#[test]
fn a_replacement_node_has_a_different_random_seed() {
    let mut lab = Laboratory::new(settings(1, 6));
    lab.leader();
    let mut leases = Vec::new();
    for _ in 0..2 {
        lab.act(Action::AddNode(true));
        lab.run(10_000);
        leases.push(lab.exec("lease grant 60", Some(2)).stdout);
        lab.act(Action::RemoveNode(2));
        lab.run_until(30_000, "the node left", |lab| lab.nodes.len() == 1);
    }
    assert!(leases.iter().all(|granted| granted.contains("granted")), "{leases:?}");
    assert_ne!(leases[0], leases[1]);
}

#[test]
fn a_replacement_node_does_not_inherit_network_partitions() {
    let mut lab = Laboratory::new(settings(3, 6));
    lab.run(6_000);
    let leader = lab.leader();
    let removed = leader % 3 + 1;
    lab.act(Action::Cut(leader, removed));
    lab.act(Action::RemoveNode(removed));
    lab.run_until(30_000, "the node left", |lab| lab.nodes.len() == 2);
    lab.act(Action::AddNode(true));
    lab.run_until(30_000, "a node joined in its place", |lab| {
        lab.nodes.iter().any(|node| node.id == removed && node.leader == Some(leader))
    });
}

#[test]
fn a_replacement_node_is_kept_if_the_removal_response_was_lost() {
    let mut lab = Laboratory::new(settings(4, 6));
    lab.run(6_000);
    let removed = lab.leader() % 4 + 1;
    lab.frame();
    lab.act(Action::RemoveNode(removed));
    // Each response consists of two messages. The first response is the member list; the second,
    // which confirms the removal, is dropped.
    let mut responses = Vec::new();
    while responses.len() < 4 {
        lab.run(1);
        responses.extend(lab.frame().sent.into_iter().filter(|message| message.to == 0));
    }
    responses[2..].iter().for_each(|response| lab.act(Action::DropMessage(response.id)));
    lab.run_until(30_000, "the node left", |lab| lab.nodes.len() == 3);
    lab.act(Action::AddNode(true));
    lab.run(30_000);
    assert_eq!(lab.state().nodes.len(), 4);
}

#[test]
fn cl_03_a_cluster_shrinks_to_one_member_and_grows_again() {
    for (seed, removes_leader) in [(18, false), (19, true), (20, false), (21, true)] {
        let mut lab = Laboratory::new(settings(3, seed));
        for size in [2, 1] {
            // A member can be removed only after the cluster has been connected for a while.
            lab.run(6_000);
            let leader = lab.leader();
            let nodes = lab.state().nodes;
            let follower = nodes.iter().map(|node| node.id).find(|id| *id != leader);
            let removed = if removes_leader { leader } else { follower.expect("a follower") };
            lab.act(Action::RemoveNode(removed));
            lab.run_until(30_000, "the node left", |lab| {
                lab.nodes.len() == size && leader_of(lab).is_some()
            });
            let put = lab.exec(&format!("put left {size}"), None);
            assert_eq!(put.stdout, "OK\n", "seed {seed}: {put:?}");
        }
        lab.act(Action::AddNode(true));
        lab.run_until(30_000, "a node joined", |lab| lab.nodes.len() == 2);
    }
}

#[test]
fn mnt_08_a_new_leader_can_transfer_its_leadership_immediately() {
    for wait in (0..100).step_by(5) {
        let mut lab = Laboratory::new(settings(3, 1));
        // The first leader is still writing the initial members to the log.
        let target = lab.leader() % 3 + 1;
        lab.run(wait);
        lab.act(Action::Transfer(target));
        lab.run_until(2_000, "it takes over", |lab| leader_of(lab) == Some(target));
    }
}

#[test]
fn a_joining_node_polls_members_until_one_lists_it() {
    let mut lab = Laboratory::new(settings(3, 14));
    let leader = lab.leader();
    // The joining node queries node 1 first. Node 1 must not have applied the addition yet, so it
    // must not be the leader.
    if leader == 1 {
        lab.act(Action::Transfer(2));
        lab.run_until(10_000, "another leader", |lab| leader_of(lab) == Some(2));
    }
    // Node 1 is healthy, but its slow links delay the addition until long after the new member has
    // started polling.
    let slow = NetworkChange { delay_ms: Some(300.0), ..NetworkChange::default() };
    for other in [2, 3] {
        lab.act(Action::Link(1, other, slow));
    }
    lab.act(Action::AddNode(true));
    let up = |lab: &Lab| lab.nodes.len() == 4 && lab.nodes[3].condition == Condition::Up;
    let state = lab.run_until(10_000, "the node joins", up);
    let (first, leader) = (&state.nodes[0], state.nodes.iter().max_by_key(|node| node.applied));
    assert!(first.applied < leader.unwrap().applied, "the first knew already: {state:#?}");
    lab.run_until(10_000, "all nodes apply the same", |lab| {
        lab.nodes.iter().all(|node| node.applied == lab.nodes[0].applied)
    });
}

#[test]
fn kv_07_reads_and_writes_succeed_on_a_slow_network() {
    for delay in [60.0, 150.0, 200.0] {
        let mut lab = Laboratory::new(settings(3, 19));
        let leader = lab.leader();
        lab.act(Action::Network(NetworkChange { delay_ms: Some(delay), ..Default::default() }));
        // Runs for longer than the leader lease and the timeouts after which a leader steps down if
        // it gets no responses.
        lab.run(5_000);
        assert_eq!(lab.leader(), leader, "a delay of {delay} ms causes no leader change");
        for node in 1..=3 {
            let put = lab.exec(&format!("put a {node}"), Some(node));
            assert_eq!(put.stdout, "OK\n", "at node {node} with {delay} ms: {put:?}");
            let get = lab.exec("get a", Some(node % 3 + 1));
            assert_eq!(get.stdout, format!("a\n{node}\n"), "{delay} ms: {get:?}");
        }
    }
}

#[test]
fn kv_07_a_distant_follower_reads_the_latest_writes() {
    let mut lab = Laboratory::new(settings(3, 20));
    let leader = lab.leader();
    let far = leader % 3 + 1;
    for other in (1..=3).filter(|node| *node != far) {
        let slow = NetworkChange { delay_ms: Some(400.0), ..NetworkChange::default() };
        lab.act(Action::Link(far, other, slow));
    }
    lab.run(3_000);
    for value in 1..=3 {
        assert_eq!(lab.exec(&format!("put a {value}"), Some(leader)).stdout, "OK\n");
        let get = lab.exec("get a", Some(far));
        assert_eq!(get.stdout, format!("a\n{value}\n"), "{get:?}");
    }
    assert_eq!(lab.exec("put a 4", Some(far)).stdout, "OK\n");
    let time = lab.state().time;
    assert_eq!(lab.exec("get a", Some(leader)).stdout, "a\n4\n");
    assert!(lab.state().time - time < 200_000_000, "the others are not held up");
}

#[test]
fn kv_07_requests_time_out_if_a_round_trip_exceeds_five_election_timeouts() {
    let mut lab = Laboratory::new(settings(3, 21));
    lab.leader();
    lab.exec("put a 1", None);
    lab.run(500);
    lab.act(Action::Network(NetworkChange { delay_ms: Some(1_600.0), ..Default::default() }));
    lab.run(5_000);
    for node in 1..=3 {
        let get = lab.exec("get a --command-timeout=20s", Some(node));
        assert_eq!((get.code, get.stdout.as_str()), (1, ""), "{get:?}");
        assert!(get.stderr.contains("timed out"), "{get:?}");
        let stale = lab.exec("get a --consistency=s --command-timeout=20s", Some(node));
        assert_eq!(stale.stdout, "a\n1\n", "{stale:?}");
    }
    lab.act(Action::Network(NetworkChange { delay_ms: Some(10.0), ..Default::default() }));
    lab.leader();
    assert_eq!(lab.exec("get a", None).stdout, "a\n1\n");
}

/// A run with many kinds of commands and faults, which every host must be able to reproduce.
fn run_with_many_faults() -> Laboratory {
    let mut lab = Laboratory::new(settings(3, 2026));
    let change = NetworkChange {
        loss: Some(0.05),
        duplicate: Some(0.05),
        jitter_ms: Some(20.0),
        ..NetworkChange::default()
    };
    lab.act(Action::Network(change));
    let leader = lab.leader();
    for number in 0..20 {
        lab.exec(&format!("put key{number} {number}"), None);
    }
    lab.exec("lease grant 3", None);
    lab.act(Action::SkewClock(leader % 3 + 1, 1.5));
    lab.act(Action::Crash(leader));
    lab.run(4_000);
    lab.act(Action::AddNode(true));
    lab.run(4_000);
    lab.act(Action::LoseDisk(leader));
    lab.act(Action::SlowDisk(4, 50.0));
    lab.exec("compaction 10", None);
    lab.exec("get key --prefix --limit=3 -w json", None);
    lab.run(6_000);
    lab.act(Action::Heal(true));
    lab.run(3_000);
    lab
}

const PRINT_HASH_VARIABLE: &str = "CORACLE_PRINT_TRACE_HASH";

#[test]
fn two_processes_give_the_same_trace() {
    let hash = run_with_many_faults().trace_hash();
    if std::env::var_os(PRINT_HASH_VARIABLE).is_some() {
        println!("trace hash: {hash}.");
        return;
    }
    let mut again = std::process::Command::new(std::env::current_exe().expect("this test"));
    again.args(["--exact", "laboratory::two_processes_give_the_same_trace", "--nocapture"]);
    let output = again.env(PRINT_HASH_VARIABLE, "1").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains(&format!("trace hash: {hash}.")), "not {hash}: {text}");
}

/// The browser tests load this experiment, run its nodes in wasm, and expect the same trace hash.
/// xtask passes the file's path in `CORACLE_EXPERIMENT`.
#[test]
fn an_experiment_is_saved_for_the_browser_tests() {
    let mut lab = run_with_many_faults();
    let saved = lab.request_string(|id| Request::Save { id });
    if let Some(path) = std::env::var_os("CORACLE_EXPERIMENT") {
        std::fs::write(path, &saved).expect("a writable file");
    }
    let mut replayed = Laboratory::new(settings(1, 1));
    let loaded = replayed.request(|id| Request::Load { id, experiment: saved });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
}

#[test]
fn cl_01_membership_changes_that_endanger_quorum_are_rejected() {
    let mut lab = Laboratory::new(settings(3, 15));
    let leader = lab.leader();
    let (down, up) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    lab.act(Action::Crash(down));
    let unhealthy = "Error: etcdserver: unhealthy cluster\n";
    let add = lab.exec("member add node4 --peer-urls=http://node4:2380", Some(leader));
    assert_eq!(add.stderr, unhealthy);
    let id = |lab: &mut Laboratory, node: u8| format!("{:x}", lab.node(node).member);
    let (down, up) = (id(&mut lab, down), id(&mut lab, up));
    let remove = lab.exec(&format!("member remove {up}"), Some(leader));
    assert_eq!(remove.stderr, unhealthy);
    let remove = lab.exec(&format!("member remove {down}"), Some(leader));
    assert_eq!(remove.code, 0, "{remove:?}");
    let add = lab.exec("member add node4 --peer-urls=http://node4:2380", Some(leader));
    assert_eq!(add.code, 0, "{add:?}");
}

#[test]
fn cl_01_a_member_can_be_added_with_one_down_if_quorum_holds() {
    let mut lab = Laboratory::new(settings(5, 16));
    let leader = lab.leader();
    lab.act(Action::Crash(leader % 5 + 1));
    let add = lab.exec("member add node6 --peer-urls=http://node6:2380", Some(leader));
    assert_eq!(add.code, 0, "{add:?}");
}

#[test]
fn leases_expire_on_all_nodes() {
    let mut lab = Laboratory::new(settings(3, 7));
    lab.leader();
    let granted = lab.exec("lease grant 5", None).stdout;
    let id = granted.split(' ').nth(1).expect("an id").to_owned();
    lab.exec(&format!("put a 1 --lease={id}"), None);
    lab.run(2_000);
    assert_eq!(lab.exec("get a", None).stdout, "a\n1\n");
    lab.run(8_000);
    for node in 1..=3 {
        assert_eq!(lab.exec("get a --consistency=s", Some(node)).stdout, "");
    }
}

#[test]
fn a_watch_from_an_old_revision_streams_until_it_is_interrupted() {
    let mut lab = Laboratory::new(settings(3, 8));
    lab.leader();
    for value in 1..=3 {
        lab.exec(&format!("put a {value}"), None);
    }
    let watch = lab.start("watch a --rev=3", Some(2), false);
    lab.run(500);
    assert_eq!(lab.output(watch).stdout, "PUT\na\n2\nPUT\na\n3\n");
    lab.exec("del a", None);
    lab.run(500);
    assert!(lab.output(watch).stdout.ends_with("DELETE\na\n\n"));
    lab.conductor.request(Request::Interrupt { id: watch });
    lab.run(1);
    assert_eq!(lab.final_output(watch).map(|output| output.code), Some(130));
}

#[test]
fn a_watch_continues_at_another_node_after_a_lost_disk() {
    let mut lab = Laboratory::new(settings(3, 20));
    lab.leader();
    let watch = lab.start("watch a", None, false);
    lab.run(500);
    lab.exec("put a 1", None);
    // The watch is connected to the first running node.
    lab.act(Action::LoseDisk(1));
    lab.run_until(30_000, "node 1 is back as a learner or a voter", |lab| {
        lab.nodes[0].condition == Condition::Up
    });
    lab.exec("put a 2", None);
    lab.run(1_000);
    let output = lab.output(watch);
    assert_eq!(output.stdout, "PUT\na\n1\nPUT\na\n2\n", "{output:?}");
    assert_eq!(output.stderr, "");
}

#[test]
fn error_messages_match_etcd() {
    let mut lab = Laboratory::new(settings(3, 9));
    lab.leader();
    for value in 1..=3 {
        lab.exec(&format!("put a {value}"), None);
    }
    lab.exec("compaction 3", None);
    let compacted = lab.exec("get a --rev=2", None);
    assert_eq!(
        (compacted.code, compacted.stderr.as_str()),
        (1, "Error: etcdserver: mvcc: required revision has been compacted\n")
    );
    let down = {
        for node in 1..=3 {
            lab.act(Action::Crash(node));
        }
        lab.exec("put a 4 --command-timeout=1s", Some(1))
    };
    assert_eq!(down.stderr, "Error: context deadline exceeded\n");
}

#[test]
fn a_corrupt_log_is_rejected_and_a_torn_write_is_repaired() {
    let mut lab = Laboratory::new(settings(3, 10));
    lab.leader();
    for value in 1..=5 {
        lab.exec(&format!("put a {value}"), None);
    }
    lab.run(1_000);
    lab.act(Action::TearLog(2));
    lab.act(Action::Restart(2));
    lab.run_until(10_000, "the torn log is repaired", |lab| {
        lab.nodes[1].condition == Condition::Up && lab.nodes[1].revision == 6
    });
    lab.act(Action::CorruptLog(3));
    lab.act(Action::Restart(3));
    lab.run(1_000);
    let Condition::Stopped(reason) = lab.node(3).condition else { panic!("it runs") };
    assert!(reason.contains("wal-") && reason.contains("offset"), "{reason}");
    lab.act(Action::LoseDisk(3));
    lab.run_until(30_000, "a new member takes its place", |lab| {
        lab.nodes[2].condition == Condition::Up && lab.nodes[2].revision == 6
    });
    lab.run(5_000);
    // Node 2 must be a follower: the put survives if a follower stops, but not if the leader does.
    if lab.leader() == 2 {
        lab.act(Action::Transfer(1));
        lab.run_until(10_000, "another leader", |lab| leader_of(lab) == Some(1));
    }
    lab.act(Action::FillDisk(2, true));
    assert_eq!(lab.exec("put a 6", Some(1)).stdout, "OK\n");
    lab.run(1_000);
    assert!(matches!(lab.node(2).condition, Condition::Stopped(_)));
    lab.act(Action::Heal(true));
    lab.run_until(10_000, "the full disk is healed", |lab| lab.nodes[1].revision == 7);
}

#[test]
fn messages_can_be_dropped_and_delayed() {
    let mut lab = Laboratory::new(settings(3, 11));
    lab.leader();
    assert!(lab.try_act(Action::DropMessage(u64::MAX)).is_err());
    let network = NetworkChange { delay_ms: Some(200.0), ..NetworkChange::default() };
    lab.act(Action::Network(network));
    lab.run(350);
    lab.conductor.reports(true);
    lab.run(150);
    let frame = lab.conductor.reports(true).into_iter().find_map(|report| match report {
        Report::Frame(frame) => Some(frame),
        _ => None,
    });
    let sent = frame.expect("a frame").sent;
    let now = lab.state().time;
    let message =
        sent.iter().rev().find(|message| message.arrives > now).expect("one is in flight");
    lab.act(Action::DelayMessage(message.id, 1_000.0));
    lab.act(Action::DropMessage(message.id));
    assert!(lab.try_act(Action::DropMessage(message.id)).is_err());
}

#[test]
fn a_saved_experiment_replays_with_the_same_trace() {
    let mut lab = Laboratory::new(settings(3, 12));
    lab.leader();
    lab.exec("put a 1", None);
    lab.act(Action::Network(NetworkChange { loss: Some(0.2), ..NetworkChange::default() }));
    lab.act(Action::AddNode(true));
    lab.run(4_000);
    lab.act(Action::LoseDisk(1));
    lab.run(4_000);
    let watch = lab.start("watch a", None, false);
    lab.run(300);
    lab.conductor.request(Request::Interrupt { id: watch });
    lab.run(5_000);
    let saved = lab.request_string(|id| Request::Save { id });
    let hash = lab.trace_hash();
    let mut other = Laboratory::new(settings(5, 99));
    other.run(700);
    let loaded = other.request(|id| Request::Load { id, experiment: saved });
    assert_eq!(loaded, Ok(LabResponse::Text(hash.clone())));
    assert_eq!(other.trace_hash(), hash);
    assert_eq!(other.state().nodes.len(), lab.state().nodes.len());
}

#[test]
fn an_experiment_whose_replay_diverges_is_loaded_with_a_warning() {
    let mut lab = Laboratory::new(settings(3, 12));
    lab.leader();
    lab.exec("put a 1", None);
    lab.run(1_000);
    let saved = lab.request_string(|id| Request::Save { id });
    let loaded = |change: fn(&mut serde_json::Value)| {
        let mut experiment = serde_json::from_str(&saved).expect("JSON");
        change(&mut experiment);
        let experiment = experiment.to_string();
        let mut other = Laboratory::new(settings(1, 1));
        let response = other.request(|id| Request::Load { id, experiment });
        let Ok(LabResponse::Diverged(divergence)) = response else { panic!("{response:?}") };
        assert_eq!(other.exec("get a", None).stdout, "a\n1\n");
        divergence.to_string()
    };
    // Simulates a release with other timing: every action can be replayed, but the trace differs.
    let warning = loaded(|experiment| experiment["trace_hash"] = "of another version".into());
    assert!(warning.contains("ends as it did when it was saved"), "{warning}");
    assert!(!warning.contains("skipped"), "{warning}");
    // These actions refer to a node, a message and commands that do not exist.
    let warning = loaded(|experiment| {
        let exec = |id, node| json!({"exec": {"id": id, "line": "put b 1", "node": node}});
        let impossible = [
            json!({"promote": 9}),
            json!({"restart": 1}),
            json!({"drop_message": "999999999"}),
            exec(70, 9),
            json!({"burst": [exec(71, 9), exec(72, 1)]}),
            json!({"input": {"id": 70, "line": "x"}}),
            json!({"interrupt": {"id": 70}}),
        ];
        let until = experiment["until"].clone();
        let actions = experiment["actions"].as_array_mut().expect("a list");
        actions.extend(impossible.map(|action| json!([until, action])));
    });
    assert!(warning.ends_with("skipped: 4."), "{warning}");
}

#[test]
fn commands_that_are_sent_together_also_start_together_in_a_replay() {
    let no_latency = Network { delay_us: 0, jitter_us: 0, ..Network::default() };
    let quick = Settings { network: no_latency, disk_latency_us: 0, ..settings(3, 16) };
    let mut lab = Laboratory::new(quick);
    lab.leader();
    let begin = lab.state().time;
    for number in 0..64 {
        let line = format!("put key{number} x");
        let id = 1_000_000 + number;
        let request = Request::Exec { id, line, node: None, input: Some(vec![]), advance: true };
        lab.conductor.request(request);
    }
    lab.run_pending_tasks();
    let state = lab.state();
    let taken = state.time - begin;
    assert!(taken < 1_000_000, "{taken} ns, though there is no latency anywhere");
    let revisions: Vec<i64> = state.nodes.iter().map(|node| node.revision).collect();
    assert!(revisions.contains(&65), "{state:#?}");
    let saved = lab.request_string(|id| Request::Save { id });
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment: saved });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
}

#[test]
fn simultaneous_writes_share_steps_and_syncs() {
    const WRITES: u64 = 32;
    let no_latency = Network { delay_us: 0, jitter_us: 0, ..Network::default() };
    let quick = Settings { network: no_latency, disk_latency_us: 0, ..settings(3, 18) };
    let mut lab = Laboratory::new(quick);
    let leader = lab.leader();
    lab.conductor.reports(true);
    let steps = lab.steps;
    for number in 0..WRITES {
        let (id, line) = (1_000_000 + number, format!("put key{number} x"));
        let input = Some(vec![]);
        let node = Some(leader);
        lab.conductor.request(Request::Exec { id, line, node, input, advance: true });
    }
    lab.run_pending_tasks();
    assert!((0..WRITES).all(|number| lab.final_output(1_000_000 + number).unwrap().code == 0));
    let taken = lab.steps - steps;
    assert!(taken <= WRITES / 2, "{taken} steps of nodes for {WRITES} writes");
    let reports = lab.conductor.reports(true);
    let Some(Report::Frame(frame)) = reports.first() else { panic!("no frame: {reports:?}") };
    assert_eq!(frame.omitted, 0, "the frame holds all that happened");
    let is_sync = |record: &&Record| {
        record.node == leader
            && matches!(record.what, TraceEventKind::Node(Event::LogSynced { .. }))
    };
    let syncs = frame.records.iter().filter(is_sync).count();
    assert!((1..=4).contains(&syncs), "{syncs} syncs of the leader's log for {WRITES} writes");
}

#[test]
fn a_command_reads_stdin_and_an_invalid_command_line_fails() {
    let mut lab = Laboratory::new(settings(3, 17));
    lab.leader();
    let ask = |lab: &mut Laboratory, id: u64, line: &str, input: &[&str]| {
        let input = Some(input.iter().map(|line| (*line).to_owned()).collect());
        let line = line.to_owned();
        lab.conductor.request(Request::Exec { id, line, node: None, input, advance: true });
        lab.run_pending_tasks();
        lab.final_output(id).expect("it ends")
    };
    let done = ask(&mut lab, 1_000_001, "txn", &["version(\"a\") = \"0\"", "", "put a 1", "", ""]);
    assert_eq!(done.stdout, "SUCCESS\n\nOK\n");
    let invalid = ask(&mut lab, 1_000_002, "put 'a", &[]);
    assert_eq!(
        (invalid.code, invalid.stderr.as_str()),
        (128, "Error: unmatched '; close the quote\n")
    );
    let time = lab.state().time;
    lab.run_pending_tasks();
    assert_eq!(lab.state().time, time, "time is paused again");
}

#[test]
fn a_reloaded_page_recovers_its_cluster_from_the_disks() {
    let mut lab = Laboratory::new(settings(3, 13));
    lab.leader();
    lab.exec("put a 1", None);
    lab.act(Action::AddNode(true));
    lab.run(5_000);
    let boot = BootConfig {
        settings: settings(3, 13),
        memory: lab.saved_metadata.clone(),
        disks: lab.images(),
    };
    let mut reloaded = Laboratory::boot(boot);
    reloaded.leader();
    assert_eq!(reloaded.exec("get a", Some(4)).stdout, "a\n1\n");
    let saved = reloaded.request_string(|id| Request::Save { id });
    let mut replayed = Laboratory::new(settings(1, 1));
    let loaded = replayed.request(|id| Request::Load { id, experiment: saved });
    assert_eq!(loaded, Ok(LabResponse::Text(reloaded.trace_hash())));
}
