//! Creates two saved laboratory experiments: one with every action, and one that begins with the
//! disks of another.

use std::path::Path;

use anyhow::Result;
use coracle_lab::conductor::BootConfig;
use coracle_lab::protocol::{Action, Condition, Lab, NetworkChange, NodeView, Report, Request};

use super::archive::write;
use crate::laboratory::{Laboratory, leader_of, settings};

/// An experiment on empty disks that contains every action.
pub const FRESH: &str = "experiment-fresh.json";
/// An experiment that begins with the disks of another one.
pub const DISKS: &str = "experiment-disks.json";

/// Saves both experiments in the directory `format`.
pub fn generate(format: &Path) -> Result<()> {
    for (name, mut lab) in [(FRESH, fresh()), (DISKS, with_disks())] {
        let saved = lab.text(|id| Request::Save { id });
        write(&format.join(name), saved.as_bytes())?;
    }
    Ok(())
}

/// Runs the laboratory until all nodes are up, agree on a leader and have the same data.
fn settle(lab: &mut Laboratory) -> Lab {
    lab.run_until(60_000, "agreement", |lab| {
        let first = &lab.nodes[0];
        let same =
            |node: &NodeView| node.condition == Condition::Up && node.applied == first.applied;
        leader_of(lab).is_some() && lab.nodes.iter().all(same)
    })
}

fn act(lab: &mut Laboratory, actions: impl IntoIterator<Item = Action>) {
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

fn fresh() -> Laboratory {
    let mut lab = Laboratory::new(settings(3, 2026));
    let leader = lab.leader();
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    put(&mut lab, "first");
    terminal(&mut lab);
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
    act(&mut lab, links);
    lab.run(3_000);
    act(&mut lab, [Action::Heal(true)]);
    settle(&mut lab);
    put(&mut lab, "links");
    messages(&mut lab);
    let node = [Action::Pause(one), Action::Resume(one), Action::Crash(one), Action::Restart(one)];
    act(&mut lab, node);
    settle(&mut lab);
    let disks = [
        Action::SlowDisk(other, 5.0),
        Action::SkewClock(other, 1.2),
        Action::TearLog(one),
        Action::Restart(one),
        Action::CorruptLog(one),
        Action::LoseDisk(one),
    ];
    act(&mut lab, disks);
    settle(&mut lab);
    act(&mut lab, [Action::FillDisk(other, true)]);
    // The command fails if the node whose disk is full is the leader, because the node stops at its
    // first write.
    lab.exec("put disk full", None);
    lab.run(3_000);
    act(&mut lab, [Action::Heal(true)]);
    settle(&mut lab);
    act(&mut lab, [Action::Elect(one)]);
    settle(&mut lab);
    act(&mut lab, [Action::Transfer(other), Action::AddNode(true)]);
    settle(&mut lab);
    lab.run(5_000);
    act(&mut lab, [Action::AddLearner(true)]);
    settle(&mut lab);
    act(&mut lab, [Action::Promote(5)]);
    lab.run(5_000);
    act(&mut lab, [Action::RemoveNode(4)]);
    lab.run_until(30_000, "the node left", |lab| lab.nodes.len() == 4);
    settle(&mut lab);
    put(&mut lab, "last");
    settle(&mut lab);
    lab
}

/// Runs two commands at the same time, one that reads its input line by line, and one that is
/// interrupted.
fn terminal(lab: &mut Laboratory) {
    for (id, key) in [(1_000_001, "one"), (1_000_002, "two")] {
        let line = format!("put kept/{key} {key}");
        let request = Request::Exec { id, line, node: None, input: None, advance: true };
        lab.conductor.request(request);
    }
    lab.work();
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
fn messages(lab: &mut Laboratory) {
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

fn with_disks() -> Laboratory {
    let settings = settings(3, 7);
    let mut before = Laboratory::new(settings.clone());
    before.leader();
    put(&mut before, "before");
    settle(&mut before);
    before.run(1_000);
    let boot = BootConfig { settings, memory: before.memory.clone(), disks: before.images() };
    let mut lab = Laboratory::boot(boot);
    let leader = lab.leader();
    put(&mut lab, "after");
    act(&mut lab, [Action::Crash(leader)]);
    lab.leader();
    put(&mut lab, "without");
    act(&mut lab, [Action::Restart(leader)]);
    settle(&mut lab);
    lab
}
