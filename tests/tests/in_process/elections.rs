//! Tests elections on slow networks and disks, where a leader must be elected whenever etcd elects
//! one, and elections with a member that lost a part of its log.

use coracle_lab::protocol::{Action, Fault, Network, NodeNumber, Settings};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};

/// A leader must be elected within this multiple of the election timeout, in virtual time.
const MAX_ELECTION_TIMEOUTS: u64 = 20;
/// A node that misses membership changes, and one that is replaced in the meantime.
const LAGGING_NODE: NodeNumber = 1;
const REPLACED_NODE: NodeNumber = 3;

struct Timing {
    heartbeat_ms: u32,
    election_ms: u32,
    /// The one-way network delay.
    delay_ms: u32,
    sync_ms: u32,
}

/// Starts three members, stops their leader, waits for the next one, and writes before and after.
fn assert_elects_twice(timing: &Timing, seed: u64) {
    let Timing { heartbeat_ms, election_ms, delay_ms, sync_ms } = *timing;
    let context = format!(
        "seed {seed}, election timeout {election_ms} ms, delay {delay_ms} ms, sync {sync_ms} ms"
    );
    let network = Network { delay_us: delay_ms * 1_000, jitter_us: 4_000, ..Network::default() };
    let mut lab = Laboratory::new(Settings {
        heartbeat_ms,
        election_ms,
        network,
        disk_latency_us: sync_ms * 1_000,
        ..settings(3, seed)
    });
    let deadline_ms = MAX_ELECTION_TIMEOUTS * u64::from(election_ms);
    let first = format!("{context}: the first leader");
    lab.run_until(deadline_ms, &first, |lab| leader_of(lab).is_some());
    let put = lab.exec("put a 1 --command-timeout=60s", None);
    assert_eq!(put.stdout, "OK\n", "{context}: {put:?}");
    let leader = lab.leader();
    lab.act(Action::Crash(leader));
    let second = format!("{context}: the second leader");
    lab.run_until(deadline_ms, &second, |lab| leader_of(lab).is_some_and(|next| next != leader));
    let put = lab.exec("put a 2 --command-timeout=60s", None);
    assert_eq!(put.stdout, "OK\n", "{context}: {put:?}");
    assert_eq!(lab.state().violations, [""; 0], "{context}");
}

#[test]
fn a_leader_is_elected_on_slow_networks_and_disks() {
    let seeds = if std::env::var_os("CORACLE_LONG").is_some() { 40 } else { 5 };
    let etcds_defaults =
        |delay_ms, sync_ms| Timing { heartbeat_ms: 100, election_ms: 1_000, delay_ms, sync_ms };
    for seed in 0..seeds {
        for timing in [
            etcds_defaults(0, 250),
            etcds_defaults(120, 1),
            etcds_defaults(120, 250),
            etcds_defaults(250, 100),
            etcds_defaults(400, 1),
            Timing { heartbeat_ms: 100, election_ms: 600, delay_ms: 65, sync_ms: 1 },
            Timing { heartbeat_ms: 10, election_ms: 50, delay_ms: 10, sync_ms: 5 },
            Timing { heartbeat_ms: 500, election_ms: 5_000, delay_ms: 1_000, sync_ms: 500 },
        ] {
            assert_elects_twice(&timing, seed);
        }
    }
}

/// The leader's disk is rolled back to an older copy just as a paused member resumes and campaigns.
/// Both lack acknowledged writes, and together they form a majority. Only the third member has all
/// writes, and it must become the leader.
#[test]
fn a_rolled_back_member_does_not_help_elect_a_stale_candidate() {
    for seed in 0..20 {
        let mut settings = settings(3, seed);
        settings.tuning.pre_vote = seed % 2 == 0;
        let mut lab = Laboratory::new(settings);
        let leader = lab.leader();
        let others: Vec<NodeNumber> = (1..=3).filter(|node| *node != leader).collect();
        lab.act(Action::Fault(leader, Fault::KeepCopy));
        lab.act(Action::Pause(others[0]));
        for value in 0..10 {
            let put = lab.exec(&format!("put a {value}"), Some(leader));
            assert_eq!(put.stdout, "OK\n", "seed {seed}: {put:?}");
        }
        lab.run(2_000);
        lab.act(Action::Resume(others[0]));
        lab.act(Action::Fault(leader, Fault::PutBack));
        lab.act(Action::Restart(leader));
        lab.run(10_000);
        assert_eq!(lab.state().violations, [""; 0], "seed {seed}");
        let got = lab.exec("get a --print-value-only", Some(others[1]));
        assert_eq!(got.stdout, "9\n", "seed {seed}: {got:?}");
    }
}

/// A lagging member still lists the replaced member, which has the same name and peer URLs.
#[test]
fn a_replacement_member_does_not_reuse_the_old_member_id() {
    let mut lab = Laboratory::new(settings(5, 3));
    if lab.leader() == LAGGING_NODE {
        lab.act(Action::Transfer(REPLACED_NODE + 1));
        lab.run_until(10_000, "another leader", |lab| {
            leader_of(lab).is_some_and(|leader| leader != LAGGING_NODE)
        });
    }
    let leader = lab.leader();
    let replaced = if leader == REPLACED_NODE { REPLACED_NODE + 1 } else { REPLACED_NODE };
    for other in (2..=5).filter(|other| *other != replaced) {
        lab.act(Action::Cut(LAGGING_NODE, other));
    }
    lab.act(Action::LoseDisk(replaced));
    let joined = lab.run_until(30_000, "a member with a new disk", |lab| {
        lab.nodes
            .iter()
            .any(|node| node.id == replaced && node.applied > 0 && node.leader.is_some())
    });
    assert_eq!(joined.violations, [""; 0]);
}
