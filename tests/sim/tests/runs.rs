//! Whole runs: they violate no property, are deterministic, and can be loaded by the laboratory.

mod model;

use std::assert_matches;
use std::env;
use std::process::Command;

use coracle_lab::protocol::{Action, LabResponse, MILLISECOND, NetworkChange, Request, Settings};
use coracle_sim::fault::{Fault, FaultKind, UNTIL_HEALED, Victim};
use coracle_sim::laboratory::{Laboratory, settings};
use coracle_sim::recoveries::RecoveryPlan;
use coracle_sim::standby::StandbyPlan;
use coracle_sim::{Plan, Run};

/// This environment variable makes the test process print only the trace's hash.
const PRINT_HASH_VAR: &str = "CORACLE_PRINT_TRACE_HASH";

/// Runs three nodes with some faults for a quarter of a virtual minute. Returns the run as an
/// experiment, and the trace's hash.
fn experiment() -> (String, String) {
    let plan = (1..).map(|seed| Plan::draw(seed, 0.25, Some(3)));
    let plan = plan.into_iter().find(|plan| plan.faults.len() > 5).expect("one with faults");
    let mut run = Run::new(&plan);
    let outcome = run.run_to_completion();
    assert_eq!(outcome.violations, [], "seed {}", plan.seed);
    assert!(outcome.report.acknowledged_writes > 10, "{}", outcome.report);
    let lab = &mut run.cluster.lab;
    (lab.request_string(|id| Request::Save { id }), lab.trace_hash())
}

#[test]
fn the_laboratory_replays_a_run() {
    let (experiment, hash) = experiment();
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment });
    assert_eq!(loaded, Ok(LabResponse::Text(hash)));
}

#[test]
fn two_processes_give_the_same_trace() {
    let (_, hash) = experiment();
    if env::var_os(PRINT_HASH_VAR).is_some() {
        println!("trace hash: {hash}.");
        return;
    }
    let mut again = Command::new(env::current_exe().expect("this test"));
    again.args(["--exact", "two_processes_give_the_same_trace", "--nocapture"]);
    let output = again.env(PRINT_HASH_VAR, "1").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(&format!("trace hash: {hash}.")), "not {hash}: {text}");
}

#[test]
fn a_recovery_run_is_deterministic() {
    let plan = RecoveryPlan::draw(1, Some(3));
    let outcome = plan.run();
    assert_eq!(outcome.violation, None);
    assert!(outcome.acknowledged_writes > 10, "{}", outcome.trace);
    assert!(outcome == plan.run());
}

/// Each of these seeds has found a fault in the core, which a deliberate bug now reproduces.
#[test]
fn recovery_runs_that_once_failed_pass() {
    for seed in [215, 290] {
        assert_eq!(RecoveryPlan::draw(seed, None).run().violation, None, "seed {seed}");
    }
}

#[test]
fn a_standby_run_is_deterministic() {
    let plan = StandbyPlan::draw(12, None);
    let outcome = plan.run();
    assert_eq!(outcome.violation, None);
    assert!(outcome.counts["acknowledged writes"] > 100, "{:?}", outcome.counts);
    assert!(outcome == plan.run());
}

/// With seed 23, refreshes of passwords starved the copy of users. With seed 40, a replaced primary
/// answered a transaction. The deliberate bugs cover the other faults that these runs have found.
#[test]
fn standby_runs_that_once_failed_pass() {
    for seed in [23, 40] {
        assert_eq!(StandbyPlan::draw(seed, None).run().violation, None, "seed {seed}");
    }
}

#[test]
fn a_majority_serves_while_a_leader_fault_persists() {
    use FaultKind::*;
    for kind in [Deaf, HungDisk, NotDialled, NotDialling] {
        let fault =
            Fault { kind, begin: 2_900, end: UNTIL_HEALED, victim: Victim::Leader, amount: 0 };
        let plan = Plan {
            expected_leader: None,
            self_healing: false,
            compacts_deletions: false,
            backlog: None,
            situation: None,
            seed: 1,
            // With this seed, the majority that is healed consists of the other nodes.
            settings: Settings { leader: Some(1), ..settings(3, 1) },
            duration_ms: 3_000,
            checks_liveness: true,
            faults: vec![fault],
            clients: 2,
            think_time_ms: 300,
            has_users: false,
        };
        let mut run = Run::new(&plan);
        assert_eq!(run.run_to_completion().violations, [], "{kind:?}");
        let terms = Vec::from_iter(run.cluster.state().nodes.iter().map(|node| node.term));
        assert!(terms.iter().all(|term| *term > 1), "{kind:?} ends in the terms {terms:?}");
    }
}

#[test]
fn an_unreachable_leader_transfers_leadership_despite_one_slow_link() {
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

/// A single member crashes before it acknowledges the addition of a second one. Both are started
/// while the operator is still retrying its request.
#[test]
fn a_voter_is_kept_if_it_starts_before_its_addition_is_acknowledged() {
    let plan = Plan::draw(7_000_004, 1.0, None);
    let fails_a_change = plan.faults.iter().any(|fault| fault.kind == FaultKind::FailedChange);
    assert!(plan.settings.nodes == 1 && fails_a_change, "the seed gives another plan now");
    let mut run = Run::new(&plan);
    assert_eq!(run.run_to_completion().violations, []);
    assert_eq!(run.cluster.state().nodes.len(), 2);
}

/// The leader's log has hung for two election timeouts when the fault ends, and its write is still
/// in flight. So it transfers leadership in a healthy cluster (rule 10 of `coracle_core::raft`).
/// Its successor extends all leases.
#[test]
fn a_leadership_transfer_just_after_the_faults_may_extend_leases() {
    let mut settings = settings(3, 1);
    settings.election_ms = 3_000;
    let fault =
        |kind, amount| Fault { kind, begin: 8_000, end: 14_000, victim: Victim::Leader, amount };
    let plan = Plan {
        expected_leader: None,
        self_healing: false,
        compacts_deletions: false,
        backlog: None,
        situation: None,
        seed: 1,
        settings,
        duration_ms: 14_000,
        checks_liveness: false,
        faults: vec![fault(FaultKind::HungDisk, 2), fault(FaultKind::SlowDisk, 2_000)],
        clients: 2,
        think_time_ms: 100,
        has_users: false,
    };
    let mut run = Run::new(&plan);
    assert_eq!(run.run_to_completion().violations, []);
    let leader_transfers = &run.cluster.checks.borrow().leader_transfers;
    assert_matches!(leader_transfers[..], [at] if at > 14_000 * MILLISECOND);
}
