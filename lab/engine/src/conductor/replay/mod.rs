//! Replays a stored run, so that it ends as it did when it was saved.
//!
//! The release that saved a run reproduces it exactly. Any other release reproduces its meaning:
//! every action, and the [outcome](super::outcome). A replay therefore starts over until it
//! matches:
//!
//! | run | attempts |
//! |---|---|
//! | with milestones | an exact one; then one that waits and steers elections ([`player`]) |
//! | saved before 0.8.0 | the winners that its seed had ([`old_seeds`]); then others ([`search`]) |
//!
//! Commands whose defaults have changed since the run was saved get flags ([`old_commands`]).
//!
//! Requests that change the run wait until the replay has ended. The terminal shows the replayed
//! commands and their output.

mod ids;
mod old_commands;
mod old_seeds;
mod player;
mod search;

pub(super) use self::ids::IssuedIds;
pub use self::old_seeds::with_seeded_leaders;
use self::player::Mode;
pub use self::player::Player;
use self::search::Search;
use super::experiment::Experiment;
use super::outcome::{DigestRequest, NO_LEADER};
use super::script::Step;
use super::{BootConfig, Conductor};
use crate::protocol::{
    Action, CLIENT, LabResponse, Nanos, NodeNumber, REPLAYED_ID_BASE, ReplayDivergence,
    ReplayOutcome, Report, Request, Speed, TraceEventKind,
};

/// One attempt at a replay.
pub(super) struct Replay {
    pub(super) request: u64,
    pub(super) player: Player,
    /// How many actions were impossible.
    skipped_actions: usize,
    /// How many of those drop or delay a message.
    skipped_message_actions: usize,
    /// The further attempts, for a run without milestones.
    search: Option<Search>,
}

impl Replay {
    fn new(request: u64, player: Player, search: Option<Search>) -> Replay {
        Replay { request, player, skipped_actions: 0, skipped_message_actions: 0, search }
    }
}

/// Whether a request can be handled while a replay is in progress.
fn is_allowed_during_replay(request: &Request) -> bool {
    !matches!(
        request,
        Request::Act { .. }
            | Request::Exec { .. }
            | Request::Input { .. }
            | Request::Interrupt { .. }
            | Request::Run { .. }
            | Request::Until { .. }
            | Request::Show { .. }
            | Request::Step(_)
            | Request::Frame { .. }
    )
}

impl Conductor {
    /// Removes and returns the next request that can be handled now.
    pub(super) fn next_request(&mut self) -> Option<Request> {
        match self.replay {
            None => {
                let is_catch_up = matches!(self.requests.front(), Some(Request::CatchUp));
                let must_wait = self.pacer.skip_slow_motion(is_catch_up, self.now);
                self.requests.pop_front_if(|_| !must_wait)
            }
            Some(_) => {
                let index = self.requests.iter().position(is_allowed_during_replay)?;
                self.requests.remove(index)
            }
        }
    }

    pub(super) fn load(&mut self, id: u64, text: &str) {
        let parsed = Experiment::parse(text).and_then(|saved| Ok((saved.boot_config()?, saved)));
        match parsed {
            Err(message) => self.respond(id, Err(message)),
            Ok((mut boot, saved)) => {
                let (player, search) = match saved.has_milestones() {
                    true => (Player::new(&saved, &saved.notes, Mode::Exact), None),
                    false => {
                        boot.settings = old_seeds::migrate_settings(&boot);
                        (Player::new(&saved, &[], Mode::Patient), Some(Search::default()))
                    }
                };
                self.start_replay(boot, Speed::Paused, Replay::new(id, player, search));
                self.unreproduced = Some(Box::new(saved));
                // An earlier replay's commands have the same IDs.
                self.reports.push(Report::ReplayRestarted);
            }
        }
    }

    /// Rewinds the current run by replaying it up to an earlier time.
    pub(super) fn rewind(&mut self, id: u64, until: Nanos) {
        if until > self.now || self.replay.is_some() {
            return self.respond(id, Err("that moment is still in the future".to_owned()));
        }
        let replay = Replay::new(id, Player::exact(self.script.until(until), until), None);
        self.start_replay(self.boot.clone(), Speed::Paused, replay);
    }

    fn start_replay(&mut self, boot: BootConfig, speed: Speed, replay: Replay) {
        self.restart_experiment(boot, speed);
        self.replay = Some(replay);
    }

    /// Discards the current attempt, and starts the next.
    fn retry(&mut self, replay: Replay) {
        let loaded = self.unreproduced.take();
        self.start_replay(self.boot.clone(), self.pacer.speed, replay);
        self.unreproduced = loaded;
        self.reports.retain(|report| match report {
            Report::Began { id, .. }
            | Report::Typed { id, .. }
            | Report::Output { id, .. }
            | Report::Packet { id, .. }
            | Report::File { id, .. }
            | Report::Exit { id, .. } => *id < REPLAYED_ID_BASE,
            _ => true,
        });
        self.reports.push(Report::ReplayRestarted);
    }

    /// Takes the next step of the replay, or ends it. Returns false if nothing is due.
    pub(super) fn replay_next_step(&mut self) -> bool {
        let Some(mut replay) = self.replay.take() else { return false };
        let step = replay.player.poll(self);
        if replay.player.has_diverged() && self.unreproduced.is_some() {
            self.retry_with_steering(replay.request);
            return true;
        }
        if step.is_none() && replay.player.is_finished(self.now) {
            self.end_attempt(replay);
            return true;
        }
        self.replay = Some(replay);
        match step {
            Some(Step::Act(action)) => self.replay_action(action),
            Some(Step::Steer(steering)) => self.steer(steering),
            Some(Step::Reached(_)) | None => return false,
        }
        true
    }

    fn replay_action(&mut self, action: Action) {
        // The action's node or message may not exist if the replay has diverged from the original.
        if let (Err(reason), Some(replay)) = (self.check(&action), &mut self.replay) {
            replay.skipped_actions += 1;
            replay.skipped_message_actions += usize::from(names_message(&action));
            self.record(CLIENT, TraceEventKind::Failed(reason));
            self.record_action(&action);
            // Reserve the IDs of skipped commands too, because they stay in the script.
            self.next_command = self.next_command.max(next_command_id(&action));
            return;
        }
        match &action {
            Action::Burst(actions) => {
                actions.iter().for_each(|action| self.echo_in_terminal(action))
            }
            action => self.echo_in_terminal(action),
        }
        // Use slow motion for an action at the very end of the replay, because the user watches its
        // effects live.
        if self.replay.as_ref().is_some_and(|replay| replay.player.end() == self.now) {
            self.slow_down_for(&action);
        }
        // Ignore the error: an action that passes the check and then fails also failed in the
        // original run.
        let _ = self.act(action);
    }

    /// Makes the terminal show a replayed command or input.
    fn echo_in_terminal(&mut self, action: &Action) {
        let report = match action {
            Action::Exec { id, line, node, .. } => {
                self.next_command = id + 1;
                self.command_ids.insert(*id, REPLAYED_ID_BASE + id);
                Report::Began { id: REPLAYED_ID_BASE + id, line: line.clone(), node: *node }
            }
            Action::Input { id, line } => {
                let text = line.as_ref().map_or("^D\n".to_owned(), |line| format!("{line}\n"));
                Report::Typed { id: REPLAYED_ID_BASE + id, text }
            }
            Action::Interrupt { id } => {
                Report::Typed { id: REPLAYED_ID_BASE + id, text: "^C\n".to_owned() }
            }
            _ => return,
        };
        self.reports.extend([report, Report::CommandsAt(self.now)]);
    }

    fn retry_with_steering(&mut self, request: u64) {
        if let Some(saved) = &self.unreproduced {
            let player = Player::new(saved, &saved.notes, Mode::Steered);
            self.retry(Replay::new(request, player, None));
        }
    }

    /// Compares the finished attempt with the saved run.
    fn end_attempt(&mut self, mut replay: Replay) {
        let (hash, request) = (self.trace.hash(), replay.request);
        let Some(saved) = &self.unreproduced else {
            return self.respond(request, Ok(LabResponse::Text(hash)));
        };
        let is_exact = match saved.trace_hash.as_str() {
            "" => replay.player.is_exact() && replay.skipped_actions == 0,
            saved => hash.starts_with(saved),
        };
        if is_exact {
            self.unreproduced = None;
            return self.respond(request, Ok(LabResponse::Text(hash)));
        }
        if let Some(saved) = saved.outcome.clone() {
            let comparison = DigestRequest::CompareReplay { saved, replay: Box::new(replay) };
            return self.respond_with_outcome(request, comparison);
        }
        if replay.skipped_actions > replay.skipped_message_actions
            && self.retry_search(&mut replay, None)
        {
            return;
        }
        // Without a milestone, a recorded message ID may refer to a different message.
        let has_stale_ids = self.unreproduced.as_ref().is_some_and(|saved| {
            !saved.has_milestones() && saved.actions.iter().any(|(_, it)| names_message(it))
        });
        let is_doubtful = replay.skipped_actions > 0 || replay.player.has_missed() || has_stale_ids;
        let outcome =
            if is_doubtful { ReplayOutcome::Doubtful } else { ReplayOutcome::ProbablySame };
        self.end_replay(&replay, outcome);
    }

    /// Continues after an attempt's outcome was compared with the saved digest. `leader` is the
    /// leader with which the two would be equal, or `None` if anything else differs.
    pub(super) fn on_outcome_compared(&mut self, mut replay: Replay, leader: Option<NodeNumber>) {
        if leader == Some(self.leader().unwrap_or(NO_LEADER)) {
            self.end_replay(&replay, ReplayOutcome::Same);
        } else if replay.player.is_exact() {
            self.retry_with_steering(replay.request);
        } else if !self.retry_search(&mut replay, leader) {
            self.end_replay(&replay, ReplayOutcome::Changed);
        }
    }

    /// Starts the next attempt of the search. Returns false if there is none.
    fn retry_search(&mut self, failed: &mut Replay, leader: Option<NodeNumber>) -> bool {
        let (Some(mut search), Some(saved)) = (failed.search.take(), &self.unreproduced) else {
            return false;
        };
        let Some(player) = search.next_attempt(saved, self, leader) else { return false };
        self.retry(Replay::new(failed.request, player, Some(search)));
        true
    }

    fn end_replay(&mut self, replay: &Replay, outcome: ReplayOutcome) {
        if matches!(outcome, ReplayOutcome::Same | ReplayOutcome::ProbablySame) {
            self.unreproduced = None;
        }
        let divergence = ReplayDivergence { outcome, skipped_actions: replay.skipped_actions };
        self.respond(replay.request, Ok(LabResponse::Diverged(divergence)));
    }
}

fn names_message(action: &Action) -> bool {
    matches!(action, Action::DropMessage(_) | Action::DelayMessage(..))
}

/// The lowest command ID above that of `action`.
fn next_command_id(action: &Action) -> u64 {
    if let Action::Exec { id, .. } = action { id + 1 } else { 0 }
}
