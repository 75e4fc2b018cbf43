//! Whole runs: they break no property, repeat exactly, and can be loaded by the laboratory.

mod model;

use std::env;
use std::process::Command;

use coracle_lab::protocol::{Action, LabResponse, MILLISECOND, NetworkChange, Request};
use coracle_sim::fault::{Fault, Kind, LASTING, Victim};
use coracle_sim::laboratory::{Laboratory, settings};
use coracle_sim::{Plan, Run};

/// This environment variable makes the test process print only the trace's hash.
const IS_SECOND: &str = "CORACLE_PRINT_TRACE_HASH";

/// Runs three nodes with some faults for a quarter of a virtual minute. Returns the run as an
/// experiment, and the trace's hash.
fn experiment() -> (String, String) {
    let plan = (1..).map(|seed| Plan::draw(seed, 0.25, Some(3)));
    let plan = plan.into_iter().find(|plan| plan.faults.len() > 5).expect("one with faults");
    let mut run = Run::new(&plan);
    let outcome = run.complete();
    assert_eq!(outcome.violations, [], "seed {}", plan.seed);
    assert!(outcome.report.acknowledged_writes > 10, "{}", outcome.report);
    let lab = &mut run.cluster.lab;
    (lab.text(|id| Request::Save { id }), lab.trace_hash())
}

#[test]
fn the_laboratory_repeats_a_run() {
    let (experiment, hash) = experiment();
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.ask(|id| Request::Load { id, experiment });
    assert_eq!(loaded, Ok(LabResponse::Text(hash)));
}

#[test]
fn two_processes_give_the_same_trace() {
    let (_, hash) = experiment();
    if env::var_os(IS_SECOND).is_some() {
        println!("trace hash: {hash}.");
        return;
    }
    let mut again = Command::new(env::current_exe().expect("this test"));
    again.args(["--exact", "two_processes_give_the_same_trace", "--nocapture"]);
    let output = again.env(IS_SECOND, "1").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(&format!("trace hash: {hash}.")), "not {hash}: {text}");
}

#[test]
fn a_majority_serves_while_a_fault_of_its_leader_lasts() {
    use Kind::*;
    for kind in [Deaf, HungDisk, NotDialled, NotDialling] {
        let fault = Fault { kind, begin: 2_900, end: LASTING, victim: Victim::Leader, amount: 0 };
        let plan = Plan {
            expects: None,
            self_healing: false,
            compacts_deletions: false,
            backlog: None,
            situation: None,
            seed: 1,
            settings: settings(3, 1),
            millis: 3_000,
            checks_liveness: true,
            faults: vec![fault],
            clients: 2,
            pause: 300,
            has_users: false,
        };
        let mut run = Run::new(&plan);
        assert_eq!(run.complete().violations, [], "{kind:?}");
        let terms = run.cluster.state().nodes.into_iter().map(|node| node.term);
        assert!(terms.min() > Some(1), "{kind:?} does not end the first term");
    }
}

#[test]
fn a_leader_that_cannot_be_called_hands_over_although_one_link_is_slow() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.run(3_000);
    let leader = lab.leader();
    let (near, far) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let slow = NetworkChange { delay_ms: Some(700.0), ..NetworkChange::default() };
    lab.act(Action::Link(leader, far, slow));
    lab.run(5_000);
    lab.act(Action::BlockCalls(near, leader));
    lab.act(Action::BlockCalls(far, leader));
    assert!((0..4).any(|_| lab.exec("put k v", Some(near)).code == 0));
}

/// A single member crashes before it confirms the addition of a second one. Both are started while
/// the operator still repeats its request.
#[test]
fn a_voter_stays_if_it_starts_before_its_addition_is_confirmed() {
    let plan = Plan::draw(7_000_004, 1.0, None);
    let fails_a_change = plan.faults.iter().any(|fault| fault.kind == Kind::FailedChange);
    assert!(plan.settings.nodes == 1 && fails_a_change, "the seed gives another plan now");
    let mut run = Run::new(&plan);
    assert_eq!(run.complete().violations, []);
    assert_eq!(run.cluster.state().nodes.len(), 2);
}

/// The leader's log has hung for two election timeouts when the fault ends, and its write is still
/// under way. So it hands over in a healthy cluster (rule 10). Its successor extends all leases.
#[test]
fn a_hand_over_just_after_the_faults_may_extend_leases() {
    let mut settings = settings(3, 1);
    settings.election_ms = 3_000;
    let fault =
        |kind, amount| Fault { kind, begin: 8_000, end: 14_000, victim: Victim::Leader, amount };
    let plan = Plan {
        expects: None,
        self_healing: false,
        compacts_deletions: false,
        backlog: None,
        situation: None,
        seed: 1,
        settings,
        millis: 14_000,
        checks_liveness: false,
        faults: vec![fault(Kind::HungDisk, 2), fault(Kind::SlowDisk, 2_000)],
        clients: 2,
        pause: 100,
        has_users: false,
    };
    let mut run = Run::new(&plan);
    assert_eq!(run.complete().violations, []);
    let hand_overs = &run.cluster.checks.borrow().hand_overs;
    assert!(matches!(hand_overs[..], [at] if at > 14_000 * MILLISECOND), "{hand_overs:?}");
}
