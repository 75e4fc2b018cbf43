//! Plays a script: says which step is next, and when.
//!
//! If a milestone is late, the player waits for it, and delays all later steps by as much. To give
//! each election its recorded winner, it lets only one node campaign. The others behave as if they
//! had drawn long timeouts, so Raft runs unchanged and no message is lost.

use std::collections::VecDeque;

use super::ids::Translator;
use super::old_commands;
use crate::experiment::{Experiment, Milestone, Note, Script, Steering, Step, TimedStep};
use crate::protocol::{Action, MILLISECOND, Nanos, NodeNumber};
use crate::simulation::Simulation;

/// How many election timeouts the player waits for a milestone.
const WAIT_TIMEOUTS: Nanos = 5;
const POLL_INTERVAL: Nanos = 5 * MILLISECOND;
/// An election takes two round trips; this many message delays include its syncs and jitter.
const ELECTION_DELAYS: Nanos = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Plays each step at its recorded time, and never waits.
    Exact,
    /// Waits for milestones, but accepts any winner of an election.
    Patient,
    /// Waits for milestones, and steers elections until the end of the run.
    Steered,
    /// Like `Steered`, but only until the last recorded election.
    PartlySteered,
}

/// The wait for a late milestone.
#[derive(Clone, Copy)]
struct Wait {
    deadline: Nanos,
    next_poll: Nanos,
    next_transfer: Nanos,
}

/// The rest of a script.
pub struct Player {
    steps: VecDeque<TimedStep>,
    until: Nanos,
    mode: Mode,
    /// How much later than recorded the steps are played.
    delay: i64,
    wait: Option<Wait>,
    /// The recorded winner of the latest election, unless it has failed to win.
    winner: Option<NodeNumber>,
    /// When the player passed the latest election.
    elected_at: Nanos,
    has_missed: bool,
    translator: Translator,
    /// Whether the run was saved before 0.8.0.
    has_old_commands: bool,
}

impl Player {
    pub(super) fn exact(script: Script, until: Nanos) -> Player {
        Player {
            steps: script.0.into(),
            until,
            mode: Mode::Exact,
            delay: 0,
            wait: None,
            winner: None,
            elected_at: 0,
            has_missed: false,
            translator: Translator::default(),
            has_old_commands: false,
        }
    }

    pub(super) fn new(saved: &Experiment, notes: &[Note], mode: Mode) -> Player {
        let mut script = Script::merge(&saved.actions, notes);
        script.0.retain(|it| mode == Mode::Exact || !matches!(it.step, Step::Steer(_)));
        let has_old_commands = !saved.has_milestones();
        let translator = Translator::new(has_old_commands);
        Player { mode, translator, has_old_commands, ..Player::exact(script, saved.until) }
    }

    /// Plays `saved` on a cluster that a script has prepared, without the saved run's own first
    /// actions, which are that script's. It never steers, so the saved run cannot choose a winner.
    /// Returns `None` if the saved run has fewer actions than the cluster's.
    pub fn after_setup(saved: &Experiment, simulation: &Simulation) -> Option<Player> {
        let setup = simulation.recording.script().actions();
        let mut player = Player::new(saved, &saved.notes, Mode::Patient);
        for (at, _) in &setup {
            let index = player.steps.iter().position(|it| matches!(it.step, Step::Act(_)))?;
            let recorded = player.steps.drain(..=index).next_back()?.at;
            player.delay = at.checked_signed_diff(recorded)?;
        }
        while player.steps.front().is_some_and(|it| {
            !matches!(it.step, Step::Act(_)) && player.delayed(it.at) <= simulation.now()
        }) {
            player.steps.pop_front();
        }
        player.elected_at = setup.last().map_or(0, |(at, _)| *at);
        Some(player)
    }

    /// The actions that are still to be played.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().filter_map(|it| match &it.step {
            Step::Act(action) => Some(action),
            _ => None,
        })
    }

    fn delayed(&self, recorded: Nanos) -> Nanos {
        recorded.saturating_add_signed(self.delay)
    }

    /// When [`Player::poll`] must be called next.
    pub fn due(&self) -> Nanos {
        let recorded = self.steps.front().map_or(self.until, |it| it.at);
        self.wait.map_or(self.delayed(recorded), |wait| wait.next_poll)
    }

    /// When the run ends, unless a milestone is late.
    pub fn end(&self) -> Nanos {
        self.delayed(self.until)
    }

    pub fn is_finished(&self, now: Nanos) -> bool {
        self.steps.is_empty() && now >= self.end()
    }

    pub(super) fn is_exact(&self) -> bool {
        self.mode == Mode::Exact
    }

    /// Whether a milestone was not reached.
    pub(super) fn has_missed(&self) -> bool {
        self.has_missed
    }

    /// Whether an exact replay has left the recorded course.
    pub(super) fn has_diverged(&self) -> bool {
        self.is_exact() && self.has_missed
    }

    /// The action or intervention that is due now, if any.
    pub fn poll(&mut self, simulation: &Simulation) -> Option<Step> {
        let now = simulation.now();
        loop {
            let candidate = self.candidate(simulation);
            if candidate != simulation.cluster.only_candidate() {
                return Some(Step::Steer(candidate.map_or(Steering::Release, Steering::Only)));
            }
            if now < self.due() {
                return None;
            }
            if let Step::Reached(milestone) = self.steps.front()?.step {
                let is_reached = self.is_reached(milestone, simulation);
                if !is_reached && !self.is_exact() && self.wait.is_none_or(|it| now < it.deadline) {
                    return self.keep_waiting(milestone, simulation).map(Step::Steer);
                }
                self.has_missed |= !is_reached;
                if let Milestone::Elected(node) = milestone {
                    (self.winner, self.elected_at) = (is_reached.then_some(node), now);
                }
            }
            let TimedStep { at, step } = self.steps.pop_front()?;
            self.delay = self.delay.max(now.checked_signed_diff(at).unwrap_or(self.delay));
            self.wait = None;
            match step {
                Step::Reached(_) => {}
                Step::Act(mut action) => {
                    self.translator.translate(&mut action, simulation, self.delay);
                    if self.has_old_commands {
                        let extra = old_commands::migrate(&mut action, simulation);
                        self.delay = self.delay.saturating_add_unsigned(extra);
                    }
                    return Some(Step::Act(action));
                }
                step @ Step::Steer(_) => return Some(step),
            }
        }
    }

    /// The only node that may campaign now, or `None` if all may.
    fn candidate(&self, simulation: &Simulation) -> Option<NodeNumber> {
        match self.mode {
            _ if self.is_finished(simulation.now()) => return None,
            Mode::Exact | Mode::Patient => return simulation.cluster.only_candidate(),
            Mode::Steered | Mode::PartlySteered => {}
        }
        let mut next_action = None;
        for TimedStep { at, step } in &self.steps {
            match step {
                Step::Act(_) => next_action = next_action.or(Some(*at)),
                Step::Reached(Milestone::Elected(node)) => {
                    // The next winner waits for the actions that came before its campaign.
                    let campaign = ELECTION_DELAYS * simulation.network.links.delay(*node, *node);
                    let is_next =
                        next_action.is_none_or(|action| at.saturating_sub(action) <= campaign);
                    return if is_next { Some(*node) } else { self.winner.or(Some(*node)) };
                }
                _ => {}
            }
        }
        self.winner.filter(|_| self.mode == Mode::Steered)
    }

    fn is_reached(&mut self, milestone: Milestone, simulation: &Simulation) -> bool {
        match milestone {
            Milestone::Elected(node) => {
                let winners = simulation.recording.script().winners();
                let mut recent = winners.take_while(|(at, _)| *at >= self.elected_at);
                simulation.cluster.nodes.leader() == Some(node)
                    || recent.any(|(_, winner)| winner == node || self.mode == Mode::Patient)
            }
            Milestone::Exited(command) => !simulation.clients.terminal.process.is_running(command),
            Milestone::MembersSettled => simulation.membership.is_settled(),
            Milestone::InFlight { from, to, kind } => {
                let Some(Step::Act(Action::DropMessage(id) | Action::DelayMessage(id, _))) =
                    self.steps.get_mut(1).map(|it| &mut it.step)
                else {
                    return true;
                };
                let in_flight = simulation.network.packets_between(from, to);
                let similar = in_flight.filter(|(_, it)| it.kind == kind);
                // The recorded ID is right in an exact replay.
                let found = similar.map(|(found, _)| found).min_by_key(|found| found != id);
                found.map(|found| *id = found).is_some()
            }
        }
    }

    /// Schedules the next poll. If another node leads, no follower campaigns, so it must transfer
    /// its leadership to the recorded winner.
    fn keep_waiting(&mut self, milestone: Milestone, simulation: &Simulation) -> Option<Steering> {
        let now = simulation.now();
        let timeout = Nanos::from(simulation.cluster.settings().election_ms) * MILLISECOND;
        let deadline = now.saturating_add(WAIT_TIMEOUTS * timeout);
        let wait = self.wait.get_or_insert(Wait { deadline, next_poll: now, next_transfer: now });
        wait.next_poll = now.saturating_add(POLL_INTERVAL);
        let Milestone::Elected(node) = milestone else { return None };
        let can_transfer = simulation
            .cluster
            .nodes
            .leader()
            .is_some_and(|it| simulation.network.links.are_connected(it, node));
        if self.mode == Mode::Patient || !can_transfer || now < wait.next_transfer {
            return None;
        }
        wait.next_transfer = now.saturating_add(timeout);
        Some(Steering::TransferTo(node))
    }
}
