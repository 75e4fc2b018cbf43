//! Checks the caption's "Writes work" claim against real puts under injected faults.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Action, HungFiles, NetworkChange, NodeNumber, Settings};
use coracle_sim::laboratory::{Laboratory, settings};

use super::*;

const WRITES_WORK: &str = "Writes work";

/// Builds the fault actions of one kind and severity, given the cluster's leader and followers.
type FaultFactory = Box<dyn Fn(NodeNumber, &[NodeNumber]) -> Vec<Action>>;

/// The sampling interval: by default, a sweep runs only every third case.
fn sample_interval() -> u32 {
    if std::env::var_os("CORACLE_LONG").is_some() { 1 } else { 3 }
}

/// The test matrix: each named fault, applied to the whole cluster and to subsets of it.
fn fault_matrix() -> Vec<(String, FaultFactory)> {
    let mut fault_matrix: Vec<(String, FaultFactory)> = Vec::new();
    let none = NetworkChange::default();
    let losses = [0.01, 0.2, 0.9, 1.0].map(|loss| NetworkChange { loss: Some(loss), ..none });
    let times = [100.0, 400.0, 490.0, 700.0, 2_000.0];
    let delays = times.map(|millis| NetworkChange { delay_ms: Some(millis), ..none });
    let jitters = times.map(|millis| NetworkChange { jitter_ms: Some(millis), ..none });
    let duplicates = NetworkChange { duplicate: Some(0.9), ..none };
    let mut on_nodes: Vec<Box<dyn Fn(NodeNumber, NodeNumber) -> Action>> = Vec::new();
    for change in losses.into_iter().chain(delays).chain(jitters).chain([duplicates]) {
        fault_matrix
            .push((format!("{change:?}"), Box::new(move |_, _| vec![Action::Network(change)])));
        on_nodes.push(Box::new(move |leader, node| Action::Link(leader, node, change)));
    }
    for millis in [200.0, 1_000.0, 3_000.0, 60_000.0] {
        on_nodes.push(Box::new(move |_, node| Action::SlowDisk(node, millis)));
    }
    for rate in [0.1, 0.2, 0.5, 2.0, 5.0, 10.0] {
        on_nodes.push(Box::new(move |_, node| Action::SkewClock(node, rate)));
    }
    for log in [true, false] {
        let hung = HungFiles { log, state: !log };
        on_nodes.push(Box::new(move |_, node| Action::HangDisk(node, hung)));
    }
    on_nodes.push(Box::new(|_, node| Action::FillDisk(node, true)));
    on_nodes.push(Box::new(|_, node| Action::Isolate(node)));
    on_nodes.push(Box::new(|_, node| Action::Pause(node)));
    on_nodes.push(Box::new(|_, node| Action::Crash(node)));
    on_nodes.push(Box::new(Action::CutOneWay));
    on_nodes.push(Box::new(|leader, node| Action::BlockCalls(node, leader)));
    on_nodes.push(Box::new(|leader, node| Action::Bandwidth(leader, node, 20)));
    for make in on_nodes.into_iter().map(std::rc::Rc::new) {
        // Each range selects the nodes to affect: index 0 is the leader, and the rest are its
        // followers.
        for places in [0..1, 1..2, 1..9, 0..9] {
            let (name, make) = (format!("{:?} on {places:?}", make(0, 0)), make.clone());
            let faults = move |leader, followers: &[NodeNumber]| {
                let all = [leader].into_iter().chain(followers.iter().copied());
                all.take(places.end).skip(places.start).map(|node| make(leader, node)).collect()
            };
            fault_matrix.push((name, Box::new(faults)));
        }
    }
    fault_matrix
}

/// Injects faults into a cluster that has a leader.
fn inject(lab: &mut Laboratory, faults: &FaultFactory, leader: NodeNumber) {
    let all = lab.conductor.lab().nodes.into_iter().map(|node| node.id);
    let followers: Vec<_> = all.filter(|node| *node != leader).collect();
    for action in faults(leader, &followers) {
        // Some actions are impossible after other faults, such as pausing a crashed node.
        let _ = lab.try_act(action);
    }
}

/// Sends a put to the terminal's default node, or to one that the caption names. Returns the
/// caption before the put, and whether the put succeeded.
fn put(lab: &mut Laboratory, round: usize) -> (String, bool) {
    let state = lab.conductor.lab();
    let node = match predict_write(&state) {
        WritePrediction::Commits { only_through, reachable, .. } => {
            let named = only_through.or_else(|| reachable_voters(&state, reachable));
            named.map(|sound| sound[round % sound.len()])
        }
        _ => None,
    };
    (status_caption(&state), lab.exec("put key value", node).code == 0)
}

/// Runs several puts, and returns those that failed although the caption said that writes work.
fn mispredicted_puts(lab: &mut Laboratory, name: &str, counts: &mut [[u32; 2]; 2]) -> Vec<String> {
    let mut broken = Vec::new();
    for (round, pause) in [0, 0, 700, 3_000].into_iter().enumerate() {
        lab.run(pause);
        let (caption, succeeded) = put(lab, round);
        let is_promised = caption.contains(WRITES_WORK);
        counts[usize::from(is_promised)][usize::from(succeeded)] += 1;
        if is_promised && !succeeded {
            broken.push(format!("{name}, put {round}: {caption}"));
        }
    }
    broken
}

#[test]
fn puts_succeed_when_caption_reports_writable() {
    let (mut broken, mut counts) = (Vec::new(), [[0; 2]; 2]);
    let interval = sample_interval();
    for (seed, (name, faults)) in (1..).zip(fault_matrix()) {
        // When sampling, rotate through these cluster configurations from fault to fault.
        let clusters = [(1, 100, 600), (3, 100, 600), (2, 500, 3_000)].into_iter();
        let first = (seed % u64::from(interval)) as usize;
        for (nodes, heartbeat_ms, election_ms) in clusters.skip(first).step_by(interval as usize) {
            let usual = settings(nodes, seed);
            let mut lab = Laboratory::new(Settings { heartbeat_ms, election_ms, ..usual });
            let leader = lab.leader();
            inject(&mut lab, &faults, leader);
            broken.extend(mispredicted_puts(&mut lab, &format!("{nodes}: {name}"), &mut counts));
            lab.act(Action::Heal(true));
            let (delay_ms, jitter_ms, loss) = (Some(10.0), Some(4.0), Some(0.0));
            lab.act(Action::Network(NetworkChange { delay_ms, jitter_ms, loss, duplicate: None }));
            let name = format!("{nodes}: healed {name}");
            broken.extend(mispredicted_puts(&mut lab, &name, &mut counts));
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    let has_both = counts[0][0] > 100 / interval && counts[1][1] > 1_000 / interval;
    assert!(has_both, "too few of a kind: {counts:?}");
}

#[test]
fn writable_caption_holds_with_combined_faults_and_timeouts() {
    let (grid, mut random) = (fault_matrix(), SplitMix64(1));
    let mut below = |limit: usize| (random.next_u64() % limit as u64) as usize;
    let (mut broken, mut counts) = (Vec::new(), [[0; 2]; 2]);
    let interval = sample_interval();
    for seed in 0..u64::from(100 / interval) {
        let (heartbeat_ms, election_ms) = [(100, 600), (20, 150), (500, 3_000)][below(3)];
        let usual = settings([2, 3, 3, 5][below(4)], seed);
        let mut lab = Laboratory::new(Settings { heartbeat_ms, election_ms, ..usual });
        let leader = lab.leader();
        let mut names = format!("seed {seed}, {} nodes, {election_ms} ms", usual.nodes);
        for _ in 0..2 {
            let (name, faults) = &grid[below(grid.len())];
            inject(&mut lab, faults, leader);
            names = format!("{names}, {name}");
        }
        broken.extend(mispredicted_puts(&mut lab, &names, &mut counts));
    }
    assert!(broken.is_empty(), "{broken:#?}");
    let has_both = counts[0][0] > 40 / interval && counts[1][1] > 40 / interval;
    assert!(has_both, "too few of a kind: {counts:?}");
}

#[test]
fn caption_reports_writable_under_mild_faults() {
    let delay = NetworkChange { delay_ms: Some(400.0), ..NetworkChange::default() };
    let duplicates = NetworkChange { duplicate: Some(0.5), ..NetworkChange::default() };
    let faults: [fn(NodeNumber) -> Action; 3] = [
        |node| Action::SlowDisk(node, 200.0),
        |node| Action::SkewClock(node, 2.0),
        |node| Action::SkewClock(node, 0.5),
    ];
    let on_nodes = faults.into_iter().flat_map(|fault| (1..=3).map(fault));
    for action in on_nodes.chain([delay, duplicates].map(Action::Network)) {
        let mut lab = Laboratory::new(settings(3, 1));
        lab.leader();
        lab.act(action.clone());
        let (caption, succeeded) = put(&mut lab, 0);
        let is_promised = caption.starts_with("Writes work.") && caption.ends_with("all 3 nodes.");
        assert!(is_promised && succeeded, "{action:?}: {caption}");
    }
}

#[test]
fn the_caption_says_when_the_quota_rejects_puts() {
    let mut settings = settings(3, 1);
    settings.tuning.quota_bytes = 200_000;
    let mut lab = Laboratory::new(settings);
    lab.leader();
    let large = format!("put large {}", "x".repeat(10_000));
    assert!((0..100).any(|_| lab.exec(&large, None).code != 0), "the quota is not reached");
    lab.run(500);
    let (caption, succeeded) = put(&mut lab, 0);
    assert!(caption.starts_with("Puts are rejected.") && !succeeded, "{caption}");
    assert!(caption.contains("(NOSPACE)"), "{caption}");

    lab.exec("del large", None);
    let revision = lab.node(1).revision;
    for line in [&format!("compaction {revision} --physical"), "defrag --cluster", "alarm disarm"] {
        assert_eq!(lab.exec(line, None).code, 0, "{line}");
        lab.run(500);
    }
    let (caption, succeeded) = put(&mut lab, 0);
    assert!(caption.contains(WRITES_WORK) && succeeded, "{caption}");
}
