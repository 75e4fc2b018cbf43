//! Crashes the leader and records the next election, as in Figure 16 of the Raft paper.
//!
//! Each trial gets its own cluster, because nodes that have restarted fall back to pre-votes, which
//! break ties by member ID and so hide the effect of randomness.

use coracle_core::trace::{Event, Role};
use coracle_lab::protocol::queries::{EventsQuery, Query, QueryResult};
use coracle_lab::protocol::{
    Action, Lab, MILLISECOND, Nanos, Network, NodeNumber, Settings, StorageKind, TraceEventKind,
    Tuning,
};
use serde::{Deserialize, Serialize};

use crate::play::Laboratory;
use crate::play::local::LocalLab;

pub const NODES: NodeNumber = 5;
pub const MAJORITY: usize = NODES as usize / 2 + 1;
/// The first leader, which crashes.
pub const FIRST_LEADER: NodeNumber = 3;
/// The number of trials for each timeout spread. Their seeds run from 1 to this number.
pub const TRIALS: usize = 100;

const ELECTION_MS: u32 = 150;
/// Nodes wait between 1.1 and 2 election timeouts.
pub const SHORTEST_TIMEOUT_MS: u32 = ELECTION_MS * 11 / 10;
pub const SPREAD_MAX_MS: u32 = 2 * ELECTION_MS - SHORTEST_TIMEOUT_MS;
/// A trial times out this long after the crash.
pub const TRIAL_TIMEOUT_MS: u32 = 800;
/// The student's goal is to find a timeout spread that causes fewer split votes than this.
pub const SPLIT_VOTES_GOAL: usize = 15;

const HEARTBEAT_MS: u32 = 70;
/// A round trip takes about 15 ms, like the paper's broadcast time.
const NETWORK: Network =
    Network { delay_us: 6_000, jitter_us: 3_000, loss_ppm: 0, duplicate_ppm: 0 };
/// The time allowed for the nodes to start, and then for the first leader to be elected.
const START_MS: u32 = 5;
const WARM_UP_MS: u32 = 170;
/// How often a trial polls for a new leader. The reported election time is exact regardless.
const POLL_INTERVAL_MS: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The width of the range from which nodes draw their timeouts.
    pub spread_ms: u32,
    pub seed: u64,
}

/// What happened after the crash. Times are in milliseconds since the crash.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Election {
    pub seed: u64,
    /// The term of the crashed leader.
    pub first_term: u64,
    /// One round for each term after the crash. The winner, if any, won the last round.
    pub rounds: Vec<ElectionRound>,
    pub winner: Option<Winner>,
    /// The run up to the crash, as a URL fragment. The election follows when time is resumed.
    pub link: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ElectionRound {
    pub term: u64,
    /// The votes in the order in which they were cast, including each candidate's vote for itself.
    pub votes: Vec<Vote>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Vote {
    pub voter: NodeNumber,
    pub candidate: NodeNumber,
    pub at_ms: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Winner {
    pub node: NodeNumber,
    pub at_ms: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundResult {
    Won(NodeNumber),
    /// Several nodes campaigned, and none of them won.
    Split,
    /// The round was interrupted by a higher term or by the end of the trial.
    Undecided,
}

impl ElectionRound {
    /// The votes that candidates cast for themselves when they started to campaign.
    pub fn campaigns(&self) -> impl Iterator<Item = &Vote> {
        self.votes.iter().filter(|vote| vote.voter == vote.candidate)
    }

    pub fn votes_for(&self, candidate: NodeNumber) -> usize {
        self.votes.iter().filter(|vote| vote.candidate == candidate).count()
    }

    /// Whether no candidate can reach a majority, even with the votes that are still missing.
    fn cannot_be_won(&self) -> bool {
        let missing = (usize::from(NODES) - 1).saturating_sub(self.votes.len());
        self.campaigns().all(|it| self.votes_for(it.candidate) + missing < MAJORITY)
    }
}

impl Election {
    pub fn result(&self, round: &ElectionRound) -> RoundResult {
        let is_last = self.rounds.last().is_some_and(|last| last.term == round.term);
        match self.winner {
            Some(winner) if is_last => RoundResult::Won(winner.node),
            None if is_last && !round.cannot_be_won() => RoundResult::Undecided,
            _ if round.campaigns().count() > 1 => RoundResult::Split,
            _ => RoundResult::Undecided,
        }
    }

    pub fn split_votes(&self) -> usize {
        self.rounds.iter().filter(|round| self.result(round) == RoundResult::Split).count()
    }

    /// How long the cluster had no leader, or the trial's timeout if none was elected.
    pub fn duration_ms(&self) -> f64 {
        self.winner.map_or(TRIAL_TIMEOUT_MS.into(), |winner| winner.at_ms)
    }
}

impl Trial {
    fn settings(self) -> Settings {
        let election_spread_ms = Some(self.spread_ms);
        Settings {
            seed: self.seed,
            nodes: NODES,
            heartbeat_ms: HEARTBEAT_MS,
            election_ms: ELECTION_MS,
            network: NETWORK,
            storage: StorageKind::Memory,
            tuning: Tuning { pre_vote: false, election_spread_ms, ..Tuning::default() },
            ..Settings::default()
        }
    }

    /// Runs the trial. The future never yields.
    ///
    /// # Errors
    /// Returns the laboratory's error message.
    pub async fn run(self) -> Result<Election, String> {
        let local = LocalLab::new(self.settings());
        local.run(START_MS).await?;
        // Force the first election, because without randomized timeouts it would end in split votes
        // too.
        local.act(Action::Elect(FIRST_LEADER)).await?;
        local.run(WARM_UP_MS).await?;
        let before = local.state().await?;
        let leader =
            before.nodes.iter().find(|it| it.id == FIRST_LEADER && it.role == Role::Leader);
        let first_term = leader.ok_or("the cluster did not elect its first leader")?.term;
        local.act(Action::Crash(FIRST_LEADER)).await?;
        let mut election = Election {
            seed: self.seed,
            first_term,
            rounds: Vec::new(),
            winner: None,
            link: String::new(),
        };
        let mut read = None;
        for _ in 0..TRIAL_TIMEOUT_MS / POLL_INTERVAL_MS {
            local.run(POLL_INTERVAL_MS).await?;
            let query = EventsQuery { after: read, node: None, limit: u32::MAX };
            let QueryResult::Events(events) = local.query(Query::Events(query)).await? else {
                continue;
            };
            read = Some(events.last);
            for record in events.events.iter().map(|told| &told.record) {
                if let TraceEventKind::Node(event) = &record.what {
                    election.record_event(&before, record.node, record.at, event);
                }
            }
            if election.winner.is_some() {
                break;
            }
        }
        Ok(Election { link: local.link(Some(before.time))?, ..election })
    }
}

impl Election {
    /// Records a vote or an election win. `crash` is the state of the cluster at the time of the
    /// crash.
    fn record_event(&mut self, crash: &Lab, node: NodeNumber, at: Nanos, event: &Event) {
        if at <= crash.time || self.winner.is_some() {
            return;
        }
        let at_ms = (at - crash.time) as f64 / MILLISECOND as f64;
        match *event {
            Event::Role { role: Role::Leader, term, .. } => {
                self.winner = Some(Winner { node, at_ms });
                // Discard later terms: a voter can time out and campaign while the deciding votes
                // are still in flight.
                self.rounds.retain(|round| round.term <= term);
            }
            Event::Voted { term, candidate, committed: false } => {
                let Some(candidate) = crash.nodes.iter().find(|it| it.member == candidate) else {
                    return;
                };
                let vote = Vote { voter: node, candidate: candidate.id, at_ms };
                match self.rounds.iter_mut().find(|round| round.term == term) {
                    Some(round) if round.votes.iter().any(|it| it.voter == node) => {}
                    Some(round) => round.votes.push(vote),
                    None => self.rounds.push(ElectionRound { term, votes: vec![vote] }),
                }
            }
            _ => {}
        }
    }
}
