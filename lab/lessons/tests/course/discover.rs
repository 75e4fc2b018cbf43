//! Checks that the discovery step's election trials support the claims in its text.

use std::collections::BTreeSet;

use coracle_lab::protocol::Request;
use coracle_lessons::discover::election::{
    Election, FIRST_LEADER, MAJORITY, SHORTEST_TIMEOUT_MS, SPLIT_VOTES_GOAL, SPREAD_MAX_MS, TRIALS,
    Trial, Vote,
};
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::run_link;
use coracle_sim::laboratory::{Laboratory, settings};
use futures_util::FutureExt;

fn run_election_trial(spread_ms: u32, seed: u64) -> Election {
    Trial { spread_ms, seed }.run().now_or_never().expect("nothing waits").expect("it runs")
}

#[test]
fn without_randomness_the_vote_splits_until_the_trial_times_out() {
    let election = run_election_trial(0, 1);
    assert_eq!((election.winner, election.split_votes()), (None, 4));
}

#[test]
fn a_trial_is_deterministic_and_its_permalink_replays_the_election() {
    let is_split = |it: &Election| it.split_votes() > 0 && it.winner.is_some();
    let seed = (1..=20).find(|seed| is_split(&run_election_trial(30, *seed))).unwrap();
    let election = run_election_trial(30, seed);
    assert_eq!(election, run_election_trial(30, seed));
    let (winner, round) = (election.winner.unwrap(), election.rounds.last().unwrap());
    assert!(round.votes_for(winner.node) >= MAJORITY);
    assert!(winner.node != FIRST_LEADER && winner.at_ms > f64::from(2 * SHORTEST_TIMEOUT_MS));

    let experiment = run_link::from_fragment(&election.link).expect("a link");
    let mut lab = Laboratory::new(settings(1, 1));
    lab.request(|id| Request::Load { id, experiment }).expect("it opens");
    assert!(lab.state().nodes.iter().all(|node| node.term == election.first_term));
    lab.run(winner.at_ms.ceil() as u64);
    let state = lab.state();
    let leader = state.nodes.iter().find(|node| node.id == winner.node).unwrap();
    assert_eq!((leader.leader, leader.term), (Some(winner.node), round.term));
}

#[test]
fn voting_resets_the_election_timer() {
    for election in (1..=20).map(|seed| run_election_trial(20, seed)) {
        let votes = || election.rounds.iter().flat_map(|round| &round.votes);
        // A repeated vote for the same candidate does not reset the election timer (rule 7 in
        // `core/src/raft/mod.rs`).
        let mut supported = BTreeSet::new();
        let is_first = |it: &&Vote| supported.insert((it.voter, it.candidate));
        for vote in votes().filter(|it| it.voter != it.candidate).filter(is_first) {
            let campaigns =
                votes().filter(|it| (it.voter, it.candidate) == (vote.voter, vote.voter));
            let mut waits = campaigns.map(|it| it.at_ms - vote.at_ms);
            assert!(!waits.any(|wait| (0.0..5.0).contains(&wait)), "{election:?}");
        }
    }
}

#[test]
fn discovery_steps_count_for_neither_progress_nor_homework() {
    let lessons = crate::lessons();
    let (_, lesson) = lessons.iter().find(|(file, _)| file.ends_with("elections")).unwrap();
    assert_eq!(lesson.steps.iter().filter(|step| step.task.discovery.is_some()).count(), 2);
    let counted: Vec<_> =
        Entry::new("elections", lesson).steps.into_iter().map(|it| it.0).collect();
    assert_eq!(counted, ["failover", "majority", "split-vote", "halves", "old-leader", "timeouts"]);
}

mod long {
    use super::*;

    #[test]
    fn split_votes_become_rare_as_timeout_jitter_grows() {
        let with_split_votes = |spread_ms| {
            let all: Vec<_> =
                (1..=TRIALS as u64).map(|seed| run_election_trial(spread_ms, seed)).collect();
            for it in &all {
                // Every failed election must be a split vote, because the lesson's plot cannot show
                // other failures.
                assert!(it.winner.is_some() || it.split_votes() > 0, "{spread_ms} ms: {it:?}");
                assert!(spread_ms > 0 || it.winner.is_none(), "{it:?}");
            }
            all.iter().filter(|it| it.split_votes() > 0).count()
        };
        let counts = [0, 20, 40, 75, SPREAD_MAX_MS].map(with_split_votes);
        assert!(counts.is_sorted_by(|more, fewer| more > fewer), "{counts:?}");
        assert_eq!(counts[0], TRIALS);
        assert!(counts[2] >= SPLIT_VOTES_GOAL && counts[3] < SPLIT_VOTES_GOAL, "{counts:?}");
    }
}
