//! Saves two laboratory experiments: one with every action, and one with pre-existing disks.

use std::path::Path;

use anyhow::Result;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::{Action, Condition, Lab, NetworkChange, NodeView, Report, Request};

use super::archive::write;
use crate::laboratory::{Laboratory, leader_of, settings};

/// The file name of an experiment that starts on empty disks and contains every action.
pub const FRESH_EXPERIMENT_FILE: &str = "experiment-fresh.json";
/// The file name of an experiment that starts from the disks of an earlier experiment.
pub const DISKS_EXPERIMENT_FILE: &str = "experiment-disks.json";

/// Saves both experiments in the directory `format`.
pub fn generate(format: &Path) -> Result<()> {
    for (name, mut lab) in [
        (FRESH_EXPERIMENT_FILE, fresh_experiment()),
        (DISKS_EXPERIMENT_FILE, experiment_with_disks()),
    ] {
        let saved = lab.request_string(|id| Request::Save { id });
        write(&format.join(name), saved.as_bytes())?;
    }
    Ok(())
}

/// Runs the laboratory until all nodes are up, agree on a leader and have the same data.
fn run_until_converged(lab: &mut Laboratory) -> Lab {
    lab.run_until(60_000, "agreement", |lab| {
        let first = &lab.nodes[0];
        let same =
            |node: &NodeView| node.condition == Condition::Up && node.applied == first.applied;
        leader_of(lab).is_some() && lab.nodes.iter().all(same)
    })
}

fn run_actions(lab: &mut Laboratory, actions: impl IntoIterator<Item = Action>) {
    for action in actions {
        lab.act(action);
        lab.run(300);
    }
}

#[track_caller]
fn put(lab: &mut Laboratory, key: &str) {
    // A replay may take longer to elect a leader, so the experiment waits before each command.
    lab.run(2_000);
    let put = lab.exec(&format!("put kept/{key} {key}"), None);
    assert_eq!(put.stdout, "OK\n", "{put:?}");
}

fn fresh_experiment() -> Laboratory {
    let mut lab = Laboratory::new(settings(3, 2026));
    let leader = lab.leader();
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    put(&mut lab, "first");
    run_terminal_commands(&mut lab);
    let change = NetworkChange {
        delay_ms: Some(12.0),
        jitter_ms: Some(6.0),
        loss: Some(0.01),
        duplicate: Some(0.02),
    };
    let slow = NetworkChange { delay_ms: Some(30.0), ..NetworkChange::default() };
    let links = [
        Action::Network(change),
        Action::Link(leader, one, slow),
        Action::Cut(leader, other),
        Action::Mend(leader, other),
        Action::CutOneWay(leader, one),
        Action::Isolate(other),
        Action::Partition(vec![vec![leader], vec![one, other]]),
    ];
    run_actions(&mut lab, links);
    lab.run(3_000);
    run_actions(&mut lab, [Action::Heal(true)]);
    run_until_converged(&mut lab);
    put(&mut lab, "links");
    inject_message_faults(&mut lab);
    let node = [Action::Pause(one), Action::Resume(one), Action::Crash(one), Action::Restart(one)];
    run_actions(&mut lab, node);
    run_until_converged(&mut lab);
    let disks = [
        Action::SlowDisk(other, 5.0),
        Action::SkewClock(other, 1.2),
        Action::TearLog(one),
        Action::Restart(one),
        Action::CorruptLog(one),
        Action::LoseDisk(one),
    ];
    run_actions(&mut lab, disks);
    run_until_converged(&mut lab);
    run_actions(&mut lab, [Action::FillDisk(other, true)]);
    // The command fails if the node whose disk is full is the leader, because the node stops at its
    // first write.
    lab.exec("put disk full", None);
    lab.run(3_000);
    run_actions(&mut lab, [Action::Heal(true)]);
    run_until_converged(&mut lab);
    run_actions(&mut lab, [Action::Elect(one)]);
    run_until_converged(&mut lab);
    run_actions(&mut lab, [Action::Transfer(other), Action::AddNode(true)]);
    run_until_converged(&mut lab);
    lab.run(5_000);
    run_actions(&mut lab, [Action::AddLearner(true)]);
    run_until_converged(&mut lab);
    run_actions(&mut lab, [Action::Promote(5)]);
    lab.run(5_000);
    run_actions(&mut lab, [Action::RemoveNode(4)]);
    lab.run_until(30_000, "the node left", |lab| lab.nodes.len() == 4);
    run_until_converged(&mut lab);
    put(&mut lab, "last");
    run_until_converged(&mut lab);
    lab
}

/// Runs two commands at the same time, one that reads its input line by line, and one that is
/// interrupted.
fn run_terminal_commands(lab: &mut Laboratory) {
    for (id, key) in [(1_000_001, "one"), (1_000_002, "two")] {
        let line = format!("put kept/{key} {key}");
        let request = Request::Exec { id, line, node: None, input: None, advance: true };
        lab.conductor.request(request);
    }
    lab.run_pending_tasks();
    let txn = lab.start("txn", None, false);
    for line in ["", "put kept/typed typed", "", "", ""] {
        lab.conductor.request(Request::Input { id: txn, line: Some(line.to_owned()) });
    }
    lab.run(500);
    assert_eq!(lab.output(txn).stdout, "SUCCESS\n\nOK\n");
    let watch = lab.start("watch kept/ --prefix", None, false);
    lab.run(500);
    lab.conductor.request(Request::Interrupt { id: watch });
    lab.run(500);
}

/// Drops and delays messages between nodes.
fn inject_message_faults(lab: &mut Laboratory) {
    lab.conductor.reports(true);
    let mut in_flight = Vec::new();
    while in_flight.len() < 2 {
        lab.run(5);
        let now = lab.state().time;
        let frames = lab.conductor.reports(true).into_iter().filter_map(|report| match report {
            Report::Frame(frame) => Some(frame.sent),
            _ => None,
        });
        in_flight = frames.flatten().filter(|flight| flight.arrives > now).collect();
    }
    lab.act(Action::DelayMessage(in_flight[0].id, 100.0));
    lab.act(Action::DropMessage(in_flight[1].id));
}

fn experiment_with_disks() -> Laboratory {
    let settings = settings(3, 7);
    let mut before = Laboratory::new(settings.clone());
    before.leader();
    put(&mut before, "before");
    run_until_converged(&mut before);
    before.run(1_000);
    let boot =
        BootConfig { settings, memory: before.saved_metadata.clone(), disks: before.images() };
    let mut lab = Laboratory::boot(boot);
    let leader = lab.leader();
    put(&mut lab, "after");
    run_actions(&mut lab, [Action::Crash(leader)]);
    lab.leader();
    put(&mut lab, "without");
    run_actions(&mut lab, [Action::Restart(leader)]);
    run_until_converged(&mut lab);
    lab
}
