//! The strings for the interactive discovery steps on election timeouts and majorities.

use coracle_lessons::discover::election::SPLIT_VOTES_GOAL;
use coracle_lessons::discover::majorities::CLUSTER_SIZES;
use coracle_lessons::lesson::Discovery;

pub(crate) fn goals(discovery: Discovery) -> [String; 2] {
    match discovery {
        Discovery::Timeouts => [
            "Drag the slider to 0 ms.".to_owned(),
            format!(
                "Add randomness until fewer than {SPLIT_VOTES_GOAL} elections have a split vote."
            ),
        ],
        Discovery::Majorities => [
            format!(
                "With {} nodes, find the smallest size at which the groups must overlap.",
                CLUSTER_SIZES[0]
            ),
            format!("Do the same with {} nodes.", CLUSTER_SIZES[1]),
        ],
    }
}

pub(crate) mod timeouts {
    use coracle_lab::protocol::NodeNumber;
    use coracle_lessons::discover::election::{
        Election, ElectionRound, FIRST_LEADER, MAJORITY, RoundResult, SHORTEST_TIMEOUT_MS,
        TRIAL_TIMEOUT_MS, TRIALS,
    };

    use crate::strings::{capitalize, nodes, plural};

    pub(crate) const RANDOMNESS: &str = "Randomness";
    pub(crate) const HOW_TO_READ: &str = "Each line is one election. Click one to see how it went.";
    pub(crate) const STARTING: &str = "Starting the first cluster…";
    pub(crate) const X_AXIS: &str = "Time to elect a leader (ms)";
    pub(crate) const Y_AXIS: &str = "Elections finished";
    pub(crate) const ELECTION_PICKER_LABEL: &str = "Elections, from the fastest to the slowest";
    pub(crate) const REPLAY: &str = "Replay";
    pub(crate) const REPLAY_TOOLTIP: &str =
        "Opens the laboratory in a new tab, paused just before this election";
    pub(crate) const CANDIDATE: &str = "candidate";
    pub(crate) const LEADER: &str = "leader";

    pub(crate) fn millis(millis: u32) -> String {
        format!("{millis} ms")
    }

    pub(crate) fn timeout_range(spread_ms: u32) -> String {
        let longest = SHORTEST_TIMEOUT_MS + spread_ms;
        match spread_ms {
            0 => format!("Every timeout is {SHORTEST_TIMEOUT_MS} ms"),
            _ => format!("Timeouts from {SHORTEST_TIMEOUT_MS} to {longest} ms"),
        }
    }

    pub(crate) fn heading(finished: usize, spread_ms: u32) -> String {
        match finished {
            TRIALS => format!("{TRIALS} elections at {spread_ms} ms"),
            _ => format!("{finished} of {TRIALS} elections at {spread_ms} ms…"),
        }
    }

    pub(crate) fn election_failed(reason: &str) -> String {
        format!("An election could not be run ({reason}). Move the slider to try again.")
    }

    pub(crate) fn summary(split: usize) -> String {
        format!("{split} of {TRIALS} elections had a split vote.")
    }

    pub(crate) fn without_split_vote(count: usize) -> String {
        format!("{count} with no split vote")
    }

    pub(crate) fn with_split_vote(count: usize) -> String {
        format!("{count} with {}", if count == 1 { "a split vote" } else { "split votes" })
    }

    pub(crate) fn earlier_series_label(spread_ms: u32, has_leaders: bool) -> String {
        format!("earlier: {spread_ms} ms{}", if has_leaders { "" } else { ", never a leader" })
    }

    pub(crate) fn run_label(seed: u64) -> String {
        format!("Run {seed}")
    }

    pub(crate) fn votes_for(candidate: NodeNumber) -> String {
        format!("votes for {candidate}")
    }

    pub(crate) fn result(election: &Election) -> String {
        let splits = match election.split_votes() {
            0 => "No split vote".to_owned(),
            1 => "One split vote".to_owned(),
            count => plural(count as u64, "split vote"),
        };
        match election.winner {
            Some(winner) => format!("{splits}, a leader after {:.0} ms.", winner.at_ms),
            None => format!("{splits}, no leader after {TRIAL_TIMEOUT_MS} ms."),
        }
    }

    pub(crate) fn aria_label(election: &Election) -> String {
        format!("{}: {}", run_label(election.seed), result(election))
    }

    /// A line of an election's history.
    pub(crate) struct TermLine {
        /// The first term that the line covers, which determines its colour.
        pub(crate) term: u64,
        pub(crate) name: String,
        pub(crate) text: String,
    }

    /// Summarises an election in at most four lines: the crash, the first round, all rounds in
    /// between, and the last round.
    pub(crate) fn term_lines(election: &Election) -> Vec<TermLine> {
        let line = |term, text| TermLine { term, name: format!("Term {term}"), text };
        let of_round = |round: &ElectionRound| line(round.term, describe_round(election, round));
        let crash = line(election.first_term, format!("Node {FIRST_LEADER}, the leader, crashes."));
        let mut lines = vec![crash];
        match &election.rounds[..] {
            [first, between @ .., last] if !between.is_empty() => {
                let mut middle = line(between[0].term, "Still no leader.".to_owned());
                if let [_, .., end] = between {
                    middle.name = format!("{}–{}", middle.term, end.term);
                }
                lines.extend([of_round(first), middle, of_round(last)]);
            }
            rounds => lines.extend(rounds.iter().map(of_round)),
        }
        lines
    }

    fn describe_round(election: &Election, round: &ElectionRound) -> String {
        let mut candidates: Vec<NodeNumber> = round.campaigns().map(|it| it.voter).collect();
        candidates.sort_unstable();
        let who = capitalize(nodes(&candidates));
        match election.result(round) {
            RoundResult::Won(node) if candidates.len() == 1 => {
                format!("Node {node} times out first and wins a majority.")
            }
            RoundResult::Won(node) => format!("{who} campaign, and node {node} wins a majority."),
            RoundResult::Split => {
                let times: Vec<f64> = round.campaigns().map(|it| it.at_ms).collect();
                let apart = (times[times.len() - 1] - times[0]).ceil().max(1.0);
                let none = if candidates.len() == 2 { "Neither" } else { "None" };
                format!("{who} time out within {apart} ms. {none} gets {MAJORITY} votes.")
            }
            RoundResult::Undecided if election.rounds.last() != Some(round) => {
                format!("{who} campaigns, but a higher term interrupts the vote.")
            }
            RoundResult::Undecided => "The vote is still undecided.".to_owned(),
        }
    }
}

pub(crate) mod majorities {
    use coracle_lab::protocol::NodeNumber;
    use coracle_lessons::discover::majorities::{GroupId, Puzzle, Verdict};

    use crate::strings::{capitalize, nodes, plural};

    pub(crate) const CLUSTER: &str = "Cluster";
    pub(crate) const SIZE: &str = "Group size";
    pub(crate) const HOW_TO_PICK: &str = "Pick the nodes of each group, and try to share none.";
    pub(crate) const BEST_ATTEMPTS: &str = "Your best attempts";
    pub(crate) const BEST_ATTEMPTS_CAPTION: &str = "The smallest overlap for each size.";

    pub(crate) fn node_count(count: NodeNumber) -> String {
        plural(count.into(), "node")
    }

    pub(crate) fn heading(puzzle: &Puzzle) -> String {
        format!("Two groups of {}, out of {} nodes", puzzle.group_size, puzzle.cluster_size)
    }

    pub(crate) fn group_letter(side: GroupId) -> &'static str {
        if side == GroupId::A { "A" } else { "B" }
    }

    pub(crate) fn group(side: GroupId) -> String {
        format!("Group {}", group_letter(side))
    }

    pub(crate) fn selection_count(puzzle: &Puzzle, side: GroupId) -> String {
        format!(" {} of {}", puzzle.group(side).len(), puzzle.group_size)
    }

    pub(crate) fn toggle_label(side: GroupId, node: NodeNumber) -> String {
        format!("Node {node} in group {}", group_letter(side))
    }

    pub(crate) fn overlap(puzzle: &Puzzle) -> String {
        let shared = Vec::from_iter(puzzle.overlap());
        match shared.len() {
            _ if !puzzle.is_full() => {
                format!("Pick {} for each group.", node_count(puzzle.group_size))
            }
            0 => "No overlap: each group could elect its own leader in the same term.".to_owned(),
            1 => format!("Node {} is in both groups, but can vote for only one leader.", shared[0]),
            _ => {
                format!("{} are in both groups, and each has one vote.", capitalize(nodes(&shared)))
            }
        }
    }

    pub(crate) fn group_size_label(size: NodeNumber) -> String {
        format!("Groups of {size}")
    }

    pub(crate) fn smallest_overlap(shared: Option<usize>) -> String {
        match shared {
            None => "not tried".to_owned(),
            Some(0) => "no overlap".to_owned(),
            Some(count) => format!("{count} shared"),
        }
    }

    pub(crate) fn submit_answer_label(size: NodeNumber) -> String {
        format!("My answer: groups of {size}")
    }

    pub(crate) fn try_cluster(count: NodeNumber) -> String {
        format!("Now try {count} nodes")
    }

    pub(crate) fn verdict(puzzle: &Puzzle, verdict: Verdict) -> String {
        let Puzzle { cluster_size: nodes, group_size: size, .. } = *puzzle;
        match verdict {
            Verdict::TooSmall => format!("Too small: these two groups of {size} share no node."),
            Verdict::TooLarge => {
                format!("Groups of {size} must overlap, but so must smaller ones.")
            }
            Verdict::Right => format!(
                "Right: two separate groups of {size} would need {} nodes, and there are only \
                 {nodes}.",
                2 * size
            ),
        }
    }
}
