//! Searches for the winners of the elections in a run that was saved without them.
//!
//! Each attempt follows a *plan*, which fixes the first elections and leaves the rest to chance. An
//! attempt that misses the saved outcome yields new plans, which differ from it in one election.

use std::collections::VecDeque;

use super::outcome::NO_LEADER;
use super::player::{Mode, Player};
use crate::experiment::{Experiment, Milestone, Note, Step};
use crate::protocol::{MILLISECOND, Nanos, NodeNumber};
use crate::simulation::Simulation;

const ATTEMPTS_MAX: u64 = 48;
/// The virtual time that all attempts may take together, if there are more than `ATTEMPTS_MIN`.
const TIME_MAX: Nanos = 1_800_000 * MILLISECOND;
const ATTEMPTS_MIN: u64 = 3;

#[derive(Clone, Copy, PartialEq)]
struct Election {
    /// How many actions precede it.
    after: usize,
    /// Its time in the saved run.
    at: Nanos,
    winner: NodeNumber,
}

#[derive(Clone, Default, PartialEq)]
struct Plan {
    elections: Vec<Election>,
    /// Whether no other election may follow.
    is_complete: bool,
}

#[derive(Default)]
pub(super) struct Search {
    current: Plan,
    pending: VecDeque<Plan>,
    tried: Vec<Plan>,
    is_exhausted: bool,
}

impl Search {
    /// The attempt after the one that `failed` has just finished. `leader` is the saved run's last
    /// leader, if nothing else differs. When the search gives up, it repeats the first attempt,
    /// which is the likeliest course.
    pub(super) fn next_attempt(
        &mut self,
        saved: &Experiment,
        failed: &Simulation,
        leader: Option<NodeNumber>,
    ) -> Option<Player> {
        if self.is_exhausted {
            return None;
        }
        let elections = elections_of(failed, saved);
        self.pending.extend(self.variations(&elections, saved, failed));
        for plan in
            leader.map_or_else(Vec::new, |it| endings(&elections, saved, it)).into_iter().rev()
        {
            self.pending.push_front(plan);
        }
        self.tried.push(std::mem::take(&mut self.current));
        self.pending.retain(|plan| !self.tried.contains(plan));
        let limit = (TIME_MAX / saved.until.max(1)).clamp(ATTEMPTS_MIN, ATTEMPTS_MAX);
        match self.pending.pop_front().filter(|_| (self.tried.len() as u64) < limit) {
            Some(plan) => self.current = plan,
            None if self.tried.len() == 1 => return None,
            None => self.is_exhausted = true,
        }
        let note = |&Election { after, at, winner }: &Election| Note {
            after,
            at,
            step: Step::Reached(Milestone::Elected(winner)),
        };
        let notes = Vec::from_iter(self.current.elections.iter().map(note));
        let mode = if self.current.is_complete { Mode::Steered } else { Mode::PartlySteered };
        Some(Player::new(saved, &notes, mode))
    }

    /// The plans that change one of the `elections` that the current plan has left to chance.
    fn variations(
        &self,
        elections: &[Election],
        saved: &Experiment,
        failed: &Simulation,
    ) -> Vec<Plan> {
        let timeout = Nanos::from(saved.settings.election_ms) * MILLISECOND;
        let nodes = failed.cluster.nodes.numbers();
        let mut plans = Vec::new();
        for (index, &election) in
            elections.iter().enumerate().skip(self.current.elections.len()).rev()
        {
            let previous = elections[..index].last().map(|it| it.winner);
            let others =
                nodes.iter().filter(|it| ![Some(election.winner), previous].contains(&Some(**it)));
            let mut changed = Vec::from_iter(others.map(|&winner| Election { winner, ..election }));
            // Election timeouts were longer before 0.8.0, so the next action may have come first.
            // If that action has prevented the election, the previous leader stands for its winner.
            if let Some((at, _)) = saved.actions.get(election.after)
                && at.saturating_sub(election.at) < timeout
            {
                let after = election.after + 1;
                let winners = [election.winner].into_iter().chain(nodes.iter().copied());
                changed.extend(winners.map(|winner| Election {
                    after,
                    at: at + timeout / 4,
                    winner,
                }));
            }
            let plan = |last| Plan {
                elections: [&elections[..index], &[last]].concat(),
                is_complete: false,
            };
            plans.extend(changed.into_iter().map(plan));
        }
        plans
    }
}

/// The plans that keep the course of an attempt, but end with `leader`.
fn endings(elections: &[Election], saved: &Experiment, leader: NodeNumber) -> Vec<Plan> {
    let complete = |elections: Vec<Election>| Plan { elections, is_complete: true };
    let mut plans = Vec::new();
    if let Some((last, earlier)) = elections.split_last() {
        if leader != NO_LEADER {
            plans.push(complete([earlier, &[Election { winner: leader, ..*last }]].concat()));
        }
        if earlier.last().is_some_and(|it| [it.winner, NO_LEADER].contains(&leader)) {
            plans.push(complete(earlier.to_vec()));
        }
    }
    if leader != NO_LEADER {
        let last = Election { after: saved.actions.len(), at: saved.until, winner: leader };
        plans.push(complete([elections, &[last]].concat()));
    }
    plans
}

/// The elections of an attempt, with the times that they would have in the saved run.
fn elections_of(attempt: &Simulation, saved: &Experiment) -> Vec<Election> {
    let played = attempt.recording.script().actions();
    let election = |Note { after, at, step }| {
        let Step::Reached(Milestone::Elected(winner)) = step else { return None };
        let previous =
            after.checked_sub(1).and_then(|it| played.get(it).zip(saved.actions.get(it)));
        let at = previous.map_or(at, |((played, _), (saved, _))| saved.saturating_add(at - played));
        let next = saved.actions.get(after).map_or(saved.until, |(at, _)| *at);
        Some(Election { after, at: at.min(next), winner })
    };
    attempt.recording.script().notes().into_iter().filter_map(election).collect()
}
