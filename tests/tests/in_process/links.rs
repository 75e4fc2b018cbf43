//! Tests sharing laboratory runs as links, and replaying them.

use std::io::Write;

use coracle_core::platform::SplitMix64;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::{
    Action, ClientSetup, LabResponse, NetworkChange, Program, ReplayOutcome, Report, Request,
};
use coracle_tests::laboratory::{Laboratory, settings};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde_json::{Value, json};

/// A run with thirty user actions, typical of one that is shared in a class.
fn classroom_run() -> Laboratory {
    let mut lab = Laboratory::new(settings(3, 4711));
    for round in 0..5 {
        let leader = lab.leader();
        lab.exec(&format!("put /lesson/{round} hello"), None);
        lab.run(137 * (round + 1));
        lab.act(Action::Isolate(leader));
        lab.run(2_011);
        lab.exec(&format!("get /lesson/{round} --consistency=s"), Some(leader));
        lab.act(Action::Heal(true));
        lab.run(977);
        lab.act(Action::Network(NetworkChange { loss: Some(0.01), ..Default::default() }));
        lab.act(Action::SkewClock(leader, 1.2));
    }
    lab
}

/// The length of `text` in a link, where it is compressed and base64-encoded.
fn encoded_length(text: &str) -> usize {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes()).expect("writing to a Vec cannot fail");
    encoder.finish().expect("writing to a Vec cannot fail").len().div_ceil(3) * 4
}

#[test]
fn a_link_with_thirty_actions_is_short_and_replays_identically() {
    let mut lab = classroom_run();
    let link = lab.request_string(|id| Request::Link { id, until: None });
    let actions = link.matches("],[").count() + 1;
    assert_eq!(actions, 30, "{link}");
    assert!(encoded_length(&link) < 1_900, "{} characters: {link}", encoded_length(&link));
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment: link });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
    assert_eq!(other.state(), lab.state());
}

#[test]
fn a_link_with_an_earlier_end_time_replays_only_until_then() {
    let mut lab = Laboratory::new(settings(3, 5));
    let first = lab.leader();
    lab.exec("put /a 1", None);
    let (state, hash) = (lab.state(), lab.trace_hash());
    lab.run(500);
    lab.act(Action::Crash(first));
    lab.run(2_000);
    let link = lab.request_string(|id| Request::Link { id, until: Some(state.time) });
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment: link });
    assert_eq!(loaded, Ok(LabResponse::Text(hash)));
    assert_eq!(other.state(), state);
}

/// Simulates the user's next visit to the site: a new laboratory that boots from the disks of
/// `lab`.
fn next_visit(lab: &Laboratory) -> Laboratory {
    let (memory, disks) = (lab.saved_metadata.clone(), lab.images());
    Laboratory::boot(BootConfig { settings: settings(3, 1), memory, disks })
}

/// Creates a link to the current state, opens it in another laboratory, and returns the link and
/// that laboratory.
#[track_caller]
fn share(lab: &mut Laboratory) -> (String, Laboratory) {
    let link = lab.request_string(|id| Request::Link { id, until: None });
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment: link.clone() });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
    assert_eq!(other.state(), lab.state());
    (link, other)
}

#[test]
fn links_from_later_visits_reproduce_the_run_and_the_keys() {
    let mut lab = Laboratory::new(settings(3, 1));
    for visit in 1..=10 {
        lab.leader();
        assert_eq!(lab.exec(&format!("put /visit/{visit} hello"), None).code, 0);
        match visit {
            3 => lab.act(Action::AddNode(true)),
            5 => lab.act(Action::RemoveNode(2)),
            7 => lab.act(Action::LoseDisk(3)),
            _ => {}
        }
        lab.run(5_000);
        let (link, mut other) = share(&mut lab);
        let keys = other.exec("get /visit/ --prefix --print-value-only", None).stdout;
        assert_eq!(keys, "hello\n".repeat(visit));
        assert!(
            encoded_length(&link) < 2_500 + 1_500 * visit,
            "visit {visit}: {}",
            encoded_length(&link)
        );
        // The receiver of a link can share the run again.
        share(&mut other);
        lab = next_visit(&lab);
    }
}

#[test]
fn a_link_shows_disks_that_were_lost_in_an_earlier_visit() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    lab.exec("put /a 1", None);
    lab.run(500);
    lab.act(Action::LoseDisk(1));
    lab.act(Action::LoseDisk(2));
    let mut lab = next_visit(&lab);
    lab.run(2_000);
    let nodes = share(&mut lab).1.state().nodes;
    assert_eq!(nodes.iter().map(|node| node.disk_lost).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn a_run_with_large_initial_disks_must_be_shared_as_a_file() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    let mut random = SplitMix64(1);
    let value: String = (0..7_000).map(|_| format!("{:x}", random.next_u64())).collect();
    assert_eq!(lab.exec(&format!("put /large {value}"), None).code, 0);
    let mut lab = next_visit(&lab);
    lab.leader();
    let error = lab.request(|id| Request::Link { id, until: None }).unwrap_err();
    assert!(error.contains("save the experiment as a file"), "{error}");
    let experiment = lab.request_string(|id| Request::Save { id });
    let loaded = Laboratory::new(settings(1, 1)).request(|id| Request::Load { id, experiment });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
}

#[test]
fn a_replay_shows_its_commands_and_delays_other_requests() {
    let mut lab = Laboratory::new(settings(3, 2));
    lab.leader();
    lab.exec("put /a 1", Some(2));
    let watch = lab.start("watch /a", None, false);
    lab.run(300);
    lab.exec("put /a 2", None);
    lab.run(300);
    let link = lab.request_string(|id| Request::Link { id, until: None });
    let mut other = Laboratory::new(settings(1, 1));
    other.take_reports();
    other.conductor.request(Request::Load { id: 1_000_000, experiment: link });
    other.conductor.request(Request::Act { id: 1_000_001, action: Action::Crash(1) });
    other.run_pending_tasks();
    let reports = other.take_reports();
    let index_of =
        |wanted: &dyn Fn(&Report) -> bool| reports.iter().position(wanted).expect("a report");
    let loaded =
        index_of(&|report| matches!(report, Report::Done { id: 1_000_000, result: Ok(_) }));
    let crashed = index_of(&|report| {
        matches!(report, Report::Done { id: 1_000_001, result: Ok(LabResponse::Nothing) })
    });
    assert!(loaded < crashed, "the user's action runs after the replay");
    let Report::Done { result: Ok(LabResponse::Text(hash)), .. } = &reports[loaded] else {
        panic!("the replay diverged: {:?}", reports[loaded]);
    };
    assert_eq!(*hash, lab.trace_hash());
    let lines: Vec<(u64, &str)> = reports
        .iter()
        .filter_map(|report| match report {
            Report::Began { id, line, .. } => Some((*id, &line[..])),
            _ => None,
        })
        .collect();
    assert_eq!(
        lines.iter().map(|(_, line)| *line).collect::<Vec<_>>(),
        ["put /a 1", "watch /a", "put /a 2"]
    );
    let printed = |id: u64| {
        let output = reports.iter().filter_map(|report| match report {
            Report::Output { id: command, data, .. } if *command == id => Some(&data[..]),
            _ => None,
        });
        String::from_utf8_lossy(&output.collect::<Vec<_>>().concat()).into_owned()
    };
    assert_eq!(printed(lines[0].0), "OK\n");
    assert_eq!(printed(lines[1].0), lab.output(watch).stdout);
    // The replayed watch keeps running, and the user can interrupt it.
    other.interrupt(lines[1].0);
    other.run(1);
    assert_eq!(other.final_output(lines[1].0).map(|output| output.code), Some(130));
}

#[test]
fn a_run_can_continue_from_an_earlier_point_in_time() {
    let mut lab = Laboratory::new(settings(3, 3));
    let first = lab.leader();
    lab.exec("put /a 1", None);
    let (hash, state) = (lab.trace_hash(), lab.state());
    lab.run(1_000);
    lab.act(Action::Crash(first));
    lab.run(3_000);
    assert_ne!(lab.state(), state);
    let rewound = lab.request(|id| Request::GoBack { id, until: state.time });
    assert_eq!(rewound, Ok(LabResponse::Text(hash)));
    assert_eq!(lab.state(), state);
    assert_eq!(lab.exec("put /a 2", Some(first)).code, 0);
    let later = lab.request(|id| Request::GoBack { id, until: u64::MAX });
    assert!(later.unwrap_err().contains("still in the future"));
}

/// A link to the current state, as JSON.
fn current_link(lab: &mut Laboratory) -> Value {
    serde_json::from_str(&lab.request_string(|id| Request::Link { id, until: None })).expect("JSON")
}

/// Opens a link as if in a release that produces a different trace.
fn outcome_in_another_release(mut link: Value) -> ReplayOutcome {
    link["trace_hash"] = "another".into();
    let experiment = link.to_string();
    match Laboratory::new(settings(1, 1)).request(|id| Request::Load { id, experiment }) {
        Ok(LabResponse::Diverged(divergence)) => divergence.outcome,
        other => panic!("{other:?}"),
    }
}

/// Adds an action at the end of a run.
fn with_action(mut link: Value, action: Value) -> Value {
    let timed = json!([link["until"], action]);
    link["actions"].as_array_mut().expect("a list").push(timed);
    link
}

/// Starts a cluster with one key, in which node 1 is the leader.
fn lab_with_node_1_as_leader(seed: u64) -> Laboratory {
    let mut lab = Laboratory::new(settings(3, seed));
    if lab.leader() != 1 {
        lab.act(Action::Transfer(1));
    }
    lab.run(1_000);
    assert_eq!(lab.leader(), 1);
    assert_eq!(lab.exec("put /a 1", None).code, 0);
    lab
}

#[test]
fn network_delays_do_not_change_the_replay_outcome() {
    let mut lab = lab_with_node_1_as_leader(5);
    lab.act(Action::Isolate(2));
    lab.act(Action::Crash(2));
    lab.run(500);
    let saved: Value =
        serde_json::from_str(&lab.request_string(|id| Request::Save { id })).expect("JSON");
    let link = current_link(&mut lab);
    assert_eq!(saved["outcome"], link["outcome"]);
    for mut run in [saved, link] {
        run["settings"]["network"] = json!({ "delay_us": 9_000 });
        assert_eq!(outcome_in_another_release(run.clone()), ReplayOutcome::Same);
        let impossible = with_action(run, json!({ "restart": 1 }));
        assert_eq!(outcome_in_another_release(impossible), ReplayOutcome::Same);
    }
}

#[test]
fn the_outcome_depends_on_the_leader_keys_running_nodes_and_partitions() {
    let mut lab = lab_with_node_1_as_leader(5);
    let until = lab.state().time;
    lab.run(1_000);
    let link = current_link(&mut lab);
    let exec = |line| json!({ "exec": { "id": 9, "line": line, "node": null } });
    for action in [
        json!({ "transfer": 2 }),
        exec("put /a 2"),
        exec("put /b 1"),
        exec("del /a"),
        json!({ "crash": 2 }),
        json!({ "pause": 2 }),
        json!({ "cut_one_way": [2, 3] }),
    ] {
        let mut changed = link.clone();
        changed["actions"].as_array_mut().expect("a list").push(json!([until, action]));
        assert_eq!(outcome_in_another_release(changed), ReplayOutcome::Changed, "{action}");
    }
}

#[test]
fn the_outcome_ignores_terms_revisions_leases_and_follower_lag() {
    let with_lock = |lab: &mut Laboratory| {
        let does = Program::Lock { name: "/l".to_owned(), ttl: 60, writes: None, fenced: false };
        lab.act(Action::AddClient(ClientSetup { name: String::new(), node: Some(1), does }));
        lab.run(1_000);
        assert_eq!(lab.exec("put /last 1", Some(1)).code, 0);
        lab.exec("get /l/ --prefix --keys-only --consistency=s", Some(1)).stdout
    };
    let mut plain = lab_with_node_1_as_leader(5);
    let plain_key = with_lock(&mut plain);
    let mut busy = lab_with_node_1_as_leader(6);
    for leader in [2, 1] {
        busy.act(Action::Transfer(leader));
        busy.run(1_000);
        assert_eq!(busy.exec("put /a 1", None).code, 0);
    }
    let slow = NetworkChange { delay_ms: Some(400.0), ..NetworkChange::default() };
    busy.act(Action::Link(1, 3, slow));
    assert_ne!(with_lock(&mut busy), plain_key);
    assert!(busy.node(3).revision < busy.node(1).revision);
    let digest = current_link(&mut plain)["outcome"].clone();
    assert_eq!(current_link(&mut busy)["outcome"], digest);
    // Links that users have already shared contain these digests, so the value must not change.
    assert_eq!(digest, "57f6bf1e");
}

#[test]
fn the_replay_outcome_matches_when_all_nodes_are_down() {
    let mut lab = lab_with_node_1_as_leader(5);
    (1..=3).for_each(|node| lab.act(Action::Crash(node)));
    assert_eq!(outcome_in_another_release(current_link(&mut lab)), ReplayOutcome::Same);
}

#[test]
fn without_a_digest_failed_or_message_actions_make_a_replay_doubtful() {
    let link_without_digest = |lab: &mut Laboratory| {
        let mut link = current_link(lab);
        link.as_object_mut().expect("an object").remove("outcome").expect("a digest");
        link
    };
    let mut lab = lab_with_node_1_as_leader(5);
    let link = link_without_digest(&mut lab);
    assert_eq!(outcome_in_another_release(link.clone()), ReplayOutcome::ProbablySame);
    let impossible = with_action(link, json!({ "restart": 1 }));
    assert_eq!(outcome_in_another_release(impossible), ReplayOutcome::Doubtful);
    for message_action in [Action::DropMessage, |id| Action::DelayMessage(id, 1.0)] {
        let mut lab = lab_with_node_1_as_leader(5);
        lab.start("put /a 2", None, false);
        lab.run(1);
        let message = lab.frame().sent.last().expect("the request is in flight").id;
        lab.act(message_action(message));
        let mut link = link_without_digest(&mut lab);
        assert_eq!(outcome_in_another_release(link.clone()), ReplayOutcome::ProbablySame);
        // Version 2 names a message only by its ID.
        (link["version"], link["notes"]) = (2.into(), json!([]));
        assert_eq!(outcome_in_another_release(link), ReplayOutcome::Doubtful);
    }
}
