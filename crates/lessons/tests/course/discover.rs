//! Checks that the elections of the discovery step show what its text says.

use coracle_lab::protocol::Request;
use coracle_lessons::discover::election::{
    CRASHED, Election, MAJORITY, SHORTEST_TIMEOUT_MS, SPLIT_VOTES_GOAL, SPREAD_MAX_MS, TRIALS,
    Trial,
};
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::moment;
use coracle_sim::laboratory::{Laboratory, settings};
use futures_util::FutureExt;

fn elect(spread_ms: u32, seed: u64) -> Election {
    Trial { spread_ms, seed }.run().now_or_never().expect("nothing waits").expect("it runs")
}

#[test]
fn without_randomness_the_vote_splits_until_the_trial_gives_up() {
    let election = elect(0, 1);
    assert_eq!((election.winner, election.split_votes()), (None, 4));
}

#[test]
fn a_trial_is_repeatable_and_its_link_replays_it() {
    let election = elect(30, 1);
    assert_eq!(election, elect(30, 1));
    let (winner, round) = (election.winner.unwrap(), election.rounds.last().unwrap());
    assert!(election.split_votes() > 0 && round.votes_for(winner.node) >= MAJORITY);
    assert!(winner.node != CRASHED && winner.at_ms > f64::from(2 * SHORTEST_TIMEOUT_MS));

    let experiment = moment::from_fragment(&election.link).expect("a link");
    let mut lab = Laboratory::new(settings(1, 1));
    lab.ask(|id| Request::Load { id, experiment }).expect("it opens");
    let state = lab.state();
    let leader = state.nodes.iter().find(|node| node.id == winner.node).unwrap();
    assert_eq!((leader.leader, leader.term), (Some(winner.node), round.term));
}

#[test]
fn discovery_steps_count_for_neither_progress_nor_homework() {
    let lessons = crate::lessons();
    let (_, lesson) = lessons.iter().find(|(file, _)| file.ends_with("elections")).unwrap();
    assert_eq!(lesson.steps.iter().filter(|step| step.task.discovery.is_some()).count(), 2);
    let counted: Vec<_> = Entry::of("elections", lesson).steps.into_iter().map(|it| it.0).collect();
    assert_eq!(counted, ["failover", "majority", "split-vote", "halves", "old-leader", "timeouts"]);
}

mod long {
    use super::*;

    #[test]
    fn split_votes_become_rare_as_the_spread_grows() {
        let with_split_votes = |spread_ms| {
            let all: Vec<_> = (1..=TRIALS as u64).map(|seed| elect(spread_ms, seed)).collect();
            for it in &all {
                // The plot has no colour for another kind of failure. A win can take two rounds
                // even so, if a node's timeout expires just as it grants its vote.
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
