//! Crashes the leader of a new cluster and records the election that follows, as in Figure 16 of
//! the Raft paper.
//!
//! Each trial gets its own cluster, because nodes that have restarted fall back to pre-votes, which
//! break ties by member ID and so hide the effect of randomness.

use coracle_core::trace::{Event, Role};
use coracle_lab::looks::{EventsOf, Look, Seen};
use coracle_lab::protocol::{
    Action, Lab, MILLISECOND, Nanos, Network, NodeNumber, Settings, StorageKind, Tuning, What,
};
use serde::{Deserialize, Serialize};

use crate::play::Laboratory;
use crate::play::local::Local;

pub const NODES: NodeNumber = 5;
pub const MAJORITY: usize = NODES as usize / 2 + 1;
/// The first leader, which crashes.
pub const CRASHED: NodeNumber = 3;
/// The number of trials for each spread. Their seeds are 1 to this number.
pub const TRIALS: usize = 100;

const ELECTION_MS: u32 = 150;
/// Nodes wait between 1.1 and 2 election timeouts.
pub const SHORTEST_TIMEOUT_MS: u32 = ELECTION_MS * 11 / 10;
pub const SPREAD_MAX_MS: u32 = 2 * ELECTION_MS - SHORTEST_TIMEOUT_MS;
/// A trial gives up this long after the crash.
pub const LIMIT_MS: u32 = 800;
/// The learner's goal is a spread with fewer split votes than this.
pub const SPLIT_VOTES_GOAL: usize = 15;

const HEARTBEAT_MS: u32 = 70;
/// A round trip takes about 15 ms, like the paper's broadcast time.
const NETWORK: Network =
    Network { delay_us: 6_000, jitter_us: 3_000, loss_ppm: 0, duplicate_ppm: 0 };
/// The time for the nodes to start, and then for the first leader to replicate the bootstrap.
const START_MS: u32 = 5;
const WARM_UP_MS: u32 = 170;
/// How often a trial looks for the new leader. The result has the exact time.
const STRIDE_MS: u32 = 40;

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
    /// One for each later term. If there is a winner, it won the last one.
    pub rounds: Vec<Round>,
    pub winner: Option<Winner>,
    /// The run up to the crash, as the part of an address that begins with `#`. The election
    /// follows when time continues.
    pub link: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Round {
    pub term: u64,
    /// In the order in which they were cast. A candidate votes for itself.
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
    /// A higher term or the end of the trial cut it short.
    Undecided,
}

impl Round {
    /// The votes with which nodes started their campaigns.
    pub fn campaigns(&self) -> impl Iterator<Item = &Vote> {
        self.votes.iter().filter(|vote| vote.voter == vote.candidate)
    }

    pub fn votes_for(&self, candidate: NodeNumber) -> usize {
        self.votes.iter().filter(|vote| vote.candidate == candidate).count()
    }

    /// Whether no candidate can reach a majority, even with the votes that are still missing.
    fn is_hopeless(&self) -> bool {
        let missing = (usize::from(NODES) - 1).saturating_sub(self.votes.len());
        self.campaigns().all(|it| self.votes_for(it.candidate) + missing < MAJORITY)
    }
}

impl Election {
    pub fn result(&self, round: &Round) -> RoundResult {
        let is_last = self.rounds.last().is_some_and(|last| last.term == round.term);
        match self.winner {
            Some(winner) if is_last => RoundResult::Won(winner.node),
            None if is_last && !round.is_hopeless() => RoundResult::Undecided,
            _ if round.campaigns().count() > 1 => RoundResult::Split,
            _ => RoundResult::Undecided,
        }
    }

    pub fn split_votes(&self) -> usize {
        self.rounds.iter().filter(|round| self.result(round) == RoundResult::Split).count()
    }

    /// The time without a leader, or the limit if none was elected.
    pub fn duration_ms(&self) -> f64 {
        self.winner.map_or(LIMIT_MS.into(), |winner| winner.at_ms)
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

    /// Runs the trial. The future never waits.
    ///
    /// # Errors
    /// Returns the laboratory's sentence.
    pub async fn run(self) -> Result<Election, String> {
        let local = Local::new(self.settings());
        local.run(START_MS).await?;
        // Without randomness, the nodes would not elect their first leader either.
        local.act(Action::Elect(CRASHED)).await?;
        local.run(WARM_UP_MS).await?;
        let before = local.state().await?;
        let leader = before.nodes.iter().find(|it| it.id == CRASHED && it.role == Role::Leader);
        let first_term = leader.ok_or("the cluster did not elect its first leader")?.term;
        local.act(Action::Crash(CRASHED)).await?;
        let mut election = Election {
            seed: self.seed,
            first_term,
            rounds: Vec::new(),
            winner: None,
            link: String::new(),
        };
        let mut read = None;
        for _ in 0..LIMIT_MS / STRIDE_MS {
            local.run(STRIDE_MS).await?;
            let wanted = EventsOf { after: read, node: None, limit: u32::MAX };
            let Seen::Events(events) = local.look(Look::Events(wanted)).await? else { continue };
            read = Some(events.last);
            for record in events.events.iter().map(|told| &told.record) {
                if let What::Node(event) = &record.what {
                    election.note(&before, record.node, record.at, event);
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
    /// `crash` is the cluster at the moment of the crash.
    fn note(&mut self, crash: &Lab, node: NodeNumber, at: Nanos, event: &Event) {
        if at <= crash.time || self.winner.is_some() {
            return;
        }
        let at_ms = (at - crash.time) as f64 / MILLISECOND as f64;
        match *event {
            Event::Role { role: Role::Leader, term, .. } => {
                self.winner = Some(Winner { node, at_ms });
                // A voter can time out while the deciding votes are still in flight.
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
                    None => self.rounds.push(Round { term, votes: vec![vote] }),
                }
            }
            _ => {}
        }
    }
}
