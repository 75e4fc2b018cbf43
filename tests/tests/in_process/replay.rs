//! Tests that a saved run keeps its outcome when Raft's timing changes, as between releases.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{
    Action, Condition, LabResponse, MessageKind, NodeNumber, ReplayOutcome, Report, Request,
    Settings, TraceEventKind,
};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};
use serde_json::{Value, json};

fn save(lab: &mut Laboratory) -> Value {
    serde_json::from_str(&lab.request_string(|id| Request::Save { id })).expect("JSON")
}

struct Loaded {
    lab: Laboratory,
    /// `None` if the replay was exact.
    outcome: Option<ReplayOutcome>,
}

fn load(saved: &Value) -> Loaded {
    let (mut lab, experiment) = (Laboratory::new(settings(1, 1)), saved.to_string());
    let outcome = match lab.request(|id| Request::Load { id, experiment }) {
        Ok(LabResponse::Text(_)) => None,
        Ok(LabResponse::Diverged(divergence)) => Some(divergence.outcome),
        other => panic!("{other:?}"),
    };
    Loaded { lab, outcome }
}

fn actions(saved: &Value) -> Vec<&Value> {
    saved["actions"].as_array().expect("a list").iter().map(|timed| &timed[1]).collect()
}

/// What a visitor might do: writes, and faults that mostly hit the leader.
fn random_run(seed: u64) -> Laboratory {
    let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
    let mut settings = settings(nodes, seed);
    settings.tuning.pre_vote = !seed.is_multiple_of(7);
    let (mut lab, mut random) = (Laboratory::new(settings), SplitMix64(seed));
    lab.leader();
    for number in 0..16 {
        let state = lab.state();
        let any = state.nodes[random.next_below(state.nodes.len() as u64) as usize].id;
        let target = leader_of(&state).filter(|_| random.chance(75)).unwrap_or(any);
        let down = state.nodes.iter().find(|node| node.condition == Condition::Down);
        let action = match random.next_below(12) {
            0 => Action::Crash(target),
            1 => Action::Kill(target),
            2 => Action::Isolate(target),
            3 => Action::Pause(target),
            4 => Action::Transfer(any),
            5 => Action::Restart(down.map_or(any, |node| node.id)),
            6 | 7 => Action::Heal(true),
            _ => {
                // The next action follows at once, so it depends on when the command exits.
                lab.exec(&format!("put key{number} {target} --command-timeout=1s"), Some(target));
                continue;
            }
        };
        if lab.try_act(action).is_ok() {
            lab.run(2_000 + random.next_below(2_000));
        }
    }
    lab.run(2_000);
    lab
}

/// A change of Raft or of openraft draws other timeouts, and sends other messages at other times.
/// Another seed and another jitter do both.
#[test]
fn recordings_keep_their_outcome_under_other_randomness_and_jitter() {
    let mut steered = 0;
    for seed in 1..=24 {
        let saved = save(&mut random_run(seed));
        for (other_seed, jitter_us) in [(seed + 100, 1_000), (seed + 200, 9_000)] {
            let mut changed = saved.clone();
            changed["settings"]["seed"] = other_seed.to_string().into();
            changed["settings"]["network"]["jitter_us"] = jitter_us.into();
            let Loaded { mut lab, outcome } = load(&changed);
            assert_eq!(outcome, Some(ReplayOutcome::Same), "seed {seed} as {other_seed}");
            let again = save(&mut lab);
            assert_eq!((actions(&again), &again["outcome"]), (actions(&saved), &saved["outcome"]));
            steered += usize::from(again["notes"].to_string().contains("steer"));
        }
    }
    assert!(steered >= 40, "only {steered} replays needed steering");
}

/// A run in which `first` leads and crashes, and `second` takes over.
fn failover_run(first: NodeNumber, second: NodeNumber) -> Laboratory {
    let (leader, successors) = (Some(first), vec![second]);
    let mut lab = Laboratory::new(Settings { leader, successors, ..settings(5, 1) });
    assert_eq!(lab.leader(), first);
    lab.exec("put a 1", None);
    lab.act(Action::Crash(first));
    assert_eq!(lab.leader(), second);
    lab
}

/// Makes the nodes' timeouts expire in an order that elects other leaders.
fn with_other_leaders(mut saved: Value) -> Value {
    saved["settings"]["leader"] = 5.into();
    saved["settings"]["successors"] = json!([5, 4, 3, 2, 1]);
    saved
}

#[test]
fn a_steered_replay_can_be_rewound_saved_and_continued() {
    let Loaded { mut lab, outcome } = load(&with_other_leaders(save(&mut failover_run(1, 2))));
    assert_eq!((outcome, lab.leader()), (Some(ReplayOutcome::Same), 2));
    assert_eq!(load(&save(&mut lab)).outcome, None, "the steered run replays exactly");
    let (until, hash) = (lab.state().time, lab.trace_hash());
    lab.run(1);
    lab.act(Action::Crash(2));
    assert_eq!(lab.leader(), 5, "no node is held back after the replay");
    assert_eq!(lab.request(|id| Request::GoBack { id, until }), Ok(LabResponse::Text(hash)));
    // Only node 1 may campaign at this time of the replay.
    lab.request(|id| Request::GoBack { id, until: 1_000_000 }).expect("it is in the past");
    assert_eq!(lab.leader(), 5);
}

#[test]
fn lease_and_member_ids_in_commands_survive_other_timing() {
    let mut lab = failover_run(1, 2);
    let word = |text: String| text.split_whitespace().nth(1).expect("an ID").to_owned();
    let [kept, revoked] = [(); 2].map(|()| word(lab.exec("lease grant 600", None).stdout));
    let add = "member add node6 --learner --peer-urls=http://node6:2380 --command-timeout=30s";
    let member = word(lab.exec(add, Some(2)).stdout);
    for line in [
        format!("put kept 1 --lease={kept}"),
        format!("put revoked 1 --lease={revoked}"),
        format!("lease revoke {revoked}"),
        format!("member remove {member}"),
    ] {
        assert_eq!(lab.exec(&line, None).code, 0, "{line}");
    }
    let mut saved = with_other_leaders(save(&mut lab));
    // Elections take seconds longer, so the member is added in another second.
    saved["settings"]["election_ms"] = 3_000.into();
    let Loaded { mut lab, outcome } = load(&saved);
    assert_eq!(outcome, Some(ReplayOutcome::Same));
    assert_eq!(lab.exec("get '' --prefix", None).stdout, "a\n1\nkept\n1\n");
    assert!(!save(&mut lab).to_string().contains(&member));
    assert!(!lab.exec("member list", None).stdout.contains("node6"));
}

#[test]
fn a_dropped_message_is_found_by_its_sender_receiver_and_kind() {
    let mut lab = failover_run(1, 2);
    lab.frame();
    lab.start("put b 1 --command-timeout=1s", Some(2), false);
    let request = lab.frame().sent.into_iter().find(|it| it.message.kind == MessageKind::Client);
    lab.act(Action::DropMessage(request.expect("the request is in flight").id));
    lab.run(2_000);
    let Loaded { mut lab, outcome } = load(&with_other_leaders(save(&mut lab)));
    assert_eq!(outcome, Some(ReplayOutcome::Same));
    let is_failure = |what: &TraceEventKind| matches!(what, TraceEventKind::Failed(_));
    assert!(!lab.frame().records.iter().any(|record| is_failure(&record.what)));
    assert_eq!(lab.exec("get b", None).stdout, "");
}

#[test]
fn an_endless_run_is_rejected_and_a_long_replay_can_be_interrupted() {
    let mut saved = save(&mut failover_run(1, 2));
    let mut lab = Laboratory::new(settings(1, 1));
    lab.conductor.request(Request::Load { id: 999, experiment: saved.to_string() });
    lab.conductor.request(Request::Start { settings: settings(1, 1) });
    lab.run_pending_tasks();
    let is_failed = |it: &Report| matches!(it, Report::Done { id: 999, result: Err(_) });
    assert!(lab.take_reports().iter().any(is_failed));
    saved["until"] = (1_u64 << 60).into();
    let rejected = lab.request(|id| Request::Load { id, experiment: saved.to_string() });
    assert!(rejected.is_err_and(|error| error.contains("never saves such a time")));
}

#[test]
fn a_run_that_cannot_be_reproduced_loses_nothing_when_it_is_saved_again() {
    for version in [1, 3] {
        let mut saved = save(&mut failover_run(1, 2));
        let command = json!({ "id": 7, "line": "put b 1", "node": 9, "input": null });
        let impossible = json!([saved["until"], { "exec": command }]);
        saved["actions"].as_array_mut().expect("a list").push(impossible);
        saved["version"] = version.into();
        (saved["trace_hash"], saved["outcome"]) = ("another".into(), "00000000".into());
        let Loaded { mut lab, outcome } = load(&saved);
        assert_eq!(outcome, Some(ReplayOutcome::Changed));
        assert_eq!(save(&mut lab), saved);
        let link = lab.request_string(|id| Request::Link { id, until: None });
        let shared = load(&serde_json::from_str(&link).expect("JSON"));
        assert_eq!(shared.outcome, Some(ReplayOutcome::Changed));

        lab.exec("put c 1", None);
        let continued = save(&mut lab);
        assert_eq!(actions(&continued).split_last().expect("the put").1, actions(&saved));
        assert_eq!(load(&continued).outcome, None);
    }
}

/// Loads a run in the format of 0.7.0 that writes `a` twice, and then has these commands at
/// intervals of `pause_ms`. Also returns the commands as they were played.
fn load_old_commands(lines: &[&str], pause_ms: u64) -> (Laboratory, Vec<String>) {
    let time = |index: usize| (3_000 + index as u64 * pause_ms) * 1_000_000;
    let all = ["put a 1", "put a 2"].iter().chain(lines).enumerate();
    let exec = |(id, line)| json!([time(id), {"exec": {"id": id + 1, "line": line, "node": null}}]);
    let Loaded { mut lab, .. } = load(&json!({
        "version": 2, "release": "0.7.0", "settings": {}, "trace_hash": "0",
        "actions": Vec::from_iter(all.map(exec)), "until": time(lines.len() + 2) + 5_000_000_000,
    }));
    let saved = save(&mut lab);
    let line = |action: &&Value| action["exec"]["line"].as_str().expect("a command").to_owned();
    let played = actions(&saved)[2..].iter().map(line).collect();
    (lab, played)
}

#[test]
fn old_snapshot_commands_need_no_quorum_and_keep_the_history() {
    let lines = [
        "stop node2 node3",
        "etcdctl snapshot save -- a.db",
        "stop node1",
        "wipe node1 node2 node3",
        "etcdutl snapshot restore a.db --bump-revision=0",
        "etcdutl snapshot restore a.db",
        "start node1 node2 node3",
    ];
    let (mut lab, played) = load_old_commands(&lines, 1_000);
    assert_eq!(played[1], "etcdctl snapshot save --consistency=s -- a.db");
    assert_eq!(played[4], "etcdutl snapshot restore a.db --bump-revision=0 --help");
    assert_eq!(played[5], "etcdutl snapshot restore a.db --bump-revision=0");
    assert_eq!(lab.exec("get a --rev=2", None).stdout, "a\n1\n");
    let saved = save(&mut lab);
    assert_eq!(load(&saved).outcome, None, "a migrated run is not migrated again");
}

#[test]
fn stored_commands_with_doubtful_arguments_keep_their_effect() {
    let lines = ["put b/1 x", "put c/1 x", "del a c/1", "put b/2 two words"];
    let (mut lab, _) = load_old_commands(&lines, 500);
    assert_eq!(lab.exec("get a z", None).stdout, "b/2\ntwo\nc/1\nx\n");
}

#[test]
fn an_old_start_of_two_wiped_nodes_still_bootstraps() {
    let lines = ["stop node1 node2 node3", "wipe node1 node2 node3", "start node1", "start node2"];
    let (mut lab, played) = load_old_commands(&lines, 2_000);
    assert_eq!(played[2..], ["start node1 --force-bootstrap", "start node2 --force-bootstrap"]);
    assert_eq!(lab.exec("put b 1", None).stdout, "OK\n");
}

#[test]
fn an_old_forced_start_has_no_effect_beside_other_nodes() {
    let (mut lab, _) = load_old_commands(&["restart node1 --force-new-cluster"], 1_000);
    let nodes = lab.state().nodes;
    assert!(nodes.iter().all(|it| it.condition == Condition::Up && it.voters.len() == 3));
}

#[test]
fn commands_after_an_old_forced_start_wait_for_it() {
    let force = "start node1 node2 --force-new-cluster";
    let lines = ["stop node1 node2 node3", force, "put b 1 --command-timeout=200ms"];
    let (mut lab, played) = load_old_commands(&lines, 400);
    assert_eq!(played[1], "start node1 --force-new-cluster");
    assert_eq!(lab.exec("get b", None).stdout, "b\n1\n");
}
