//! Replays a stored run, so that it ends as it did when it was saved.
//!
//! The release that saved a run reproduces it exactly. Any other release reproduces its meaning:
//! every action, and the outcome (`outcome.rs`). A replay therefore starts over until it
//! matches:
//!
//! | run | attempts |
//! |---|---|
//! | with milestones | an exact one; then one that waits and steers elections (`player`) |
//! | saved before 0.8.0 | the winners that its seed had (`old_seeds`); then others (`search`) |
//!
//! Commands whose defaults have changed since the run was saved get flags (`old_commands`).
//!
//! Requests that change the run wait until the replay has ended. The terminal shows the replayed
//! commands and their output.

mod ids;
mod old_commands;
mod old_seeds;
mod outcome;
mod player;
mod search;

pub use self::old_seeds::with_seeded_leaders;
pub(crate) use self::outcome::outcome_digest;
use self::outcome::{NO_LEADER, digest_with_leader};
use self::player::Mode;
pub use self::player::Player;
use self::search::Search;
use crate::experiment::{BootConfig, Experiment, Script, Step};
use crate::protocol::{
    Action, CLIENT, LabResponse, MAX_NODES, Nanos, NodeNumber, Record, ReplayDivergence,
    ReplayOutcome, TraceEventKind,
};
use crate::simulation::Simulation;

/// One attempt at a replay.
struct Attempt {
    request: u64,
    player: Player,
    /// How many actions were impossible.
    skipped_actions: usize,
    /// How many of those drop or delay a message.
    skipped_message_actions: usize,
    /// The further attempts, for a run without milestones.
    search: Option<Search>,
}

impl Attempt {
    fn new(request: u64, player: Player, search: Option<Search>) -> Attempt {
        Attempt { request, player, skipped_actions: 0, skipped_message_actions: 0, search }
    }

    /// Shows a recorded action in the terminal, or skips it if it is impossible.
    fn play(&mut self, action: Action, simulation: &mut Simulation) -> ReplayStep {
        let at = simulation.now();
        // The action's node or message may not exist if the replay has diverged from the original.
        let Err(reason) = simulation.check(&action) else {
            simulation.clients.terminal.echo(&action, at);
            return ReplayStep::Act(action);
        };
        self.skipped_actions += 1;
        self.skipped_message_actions += usize::from(names_message(&action));
        simulation.record(Record { at, node: CLIENT, what: TraceEventKind::Failed(reason) });
        simulation.recording.on_action(at, &action, &simulation.network);
        simulation.clients.terminal.skip(&action);
        ReplayStep::Continue
    }
}

/// Replays a run, attempt by attempt. The default value replays nothing.
#[derive(Default)]
pub(crate) struct Replayer {
    /// The attempt in progress, if any.
    attempt: Option<Attempt>,
    /// The loaded experiment, as long as its replay has not reproduced it and the user has not
    /// acted. It is saved instead of the replay, so that nothing in it is lost.
    unreproduced: Option<Box<Experiment>>,
}

/// What the conductor must do for a replay.
pub(crate) enum ReplayStep {
    /// Nothing: the replayer has changed the simulation itself.
    Continue,
    /// Execute the action, which has passed its check.
    Act(Action),
    /// Boot the run again, and continue with this replayer.
    Retry(Box<Replayer>),
    /// Read the hash of the keys, and pass it to [`Replayer::compare`].
    Compare(Box<Comparison>),
    /// Respond to the request that started the replay, which has ended.
    Respond { id: u64, response: LabResponse },
}

/// A finished attempt whose trace differs from the saved one.
pub(crate) struct Comparison {
    attempt: Attempt,
    /// The digest of the saved run.
    saved: String,
}

impl Replayer {
    /// Prepares to replay a saved experiment for the request `id`, on a run that it boots.
    pub(crate) fn load(id: u64, text: &str) -> Result<(Replayer, BootConfig), String> {
        let saved = Experiment::parse(text)?;
        let mut boot = saved.boot_config()?;
        let attempt = if saved.has_milestones() {
            Attempt::new(id, Player::new(&saved, &saved.notes, Mode::Exact), None)
        } else {
            boot.settings = old_seeds::migrate_settings(&boot);
            Attempt::new(id, Player::new(&saved, &[], Mode::Patient), Some(Search::default()))
        };
        Ok((Replayer { attempt: Some(attempt), unreproduced: Some(Box::new(saved)) }, boot))
    }

    /// Prepares to replay the current run up to an earlier time, for the request `id`.
    pub(crate) fn rewind(id: u64, script: &Script, until: Nanos) -> Replayer {
        let attempt = Attempt::new(id, Player::exact(script.until(until), until), None);
        Replayer { attempt: Some(attempt), unreproduced: None }
    }

    /// The player of the attempt in progress.
    pub(crate) fn player(&self) -> Option<&Player> {
        self.attempt.as_ref().map(|attempt| &attempt.player)
    }

    /// The request that waits for the attempt in progress.
    pub(crate) fn request(&self) -> Option<u64> {
        self.attempt.as_ref().map(|attempt| attempt.request)
    }

    pub(crate) fn unreproduced(&self) -> Option<&Experiment> {
        self.unreproduced.as_deref()
    }

    /// Notes an action. Outside of a replay, it makes the run differ from the loaded one.
    pub(crate) fn on_action(&mut self) {
        self.unreproduced.take_if(|_| self.attempt.is_none());
    }

    /// Takes the next step of the replay, or ends the attempt. Returns `None` if nothing is due.
    pub(crate) fn poll(&mut self, simulation: &mut Simulation) -> Option<ReplayStep> {
        let attempt = self.attempt.as_mut()?;
        let step = attempt.player.poll(simulation);
        if attempt.player.has_diverged() && self.unreproduced.is_some() {
            let request = self.attempt.take()?.request;
            return Some(self.retry_with_steering(request));
        }
        match step {
            Some(Step::Act(action)) => Some(attempt.play(action, simulation)),
            Some(Step::Steer(steering)) => {
                simulation.steer(steering);
                Some(ReplayStep::Continue)
            }
            None if attempt.player.is_finished(simulation.now()) => {
                let attempt = self.attempt.take()?;
                Some(self.end_attempt(attempt, simulation))
            }
            Some(Step::Reached(_)) | None => None,
        }
    }

    /// Compares the finished attempt with the saved run.
    fn end_attempt(&mut self, mut attempt: Attempt, simulation: &Simulation) -> ReplayStep {
        let hash = simulation.recording.trace_hash();
        self.unreproduced.take_if(|saved| match saved.trace_hash.as_str() {
            "" => attempt.player.is_exact() && attempt.skipped_actions == 0,
            saved => hash.starts_with(saved),
        });
        let Some(saved) = &self.unreproduced else {
            return ReplayStep::Respond { id: attempt.request, response: LabResponse::Text(hash) };
        };
        if let Some(saved) = saved.outcome.clone() {
            return ReplayStep::Compare(Box::new(Comparison { attempt, saved }));
        }
        // Without a milestone, a recorded message ID may refer to a different message.
        let has_stale_ids =
            !saved.has_milestones() && saved.actions.iter().any(|(_, it)| names_message(it));
        if attempt.skipped_actions > attempt.skipped_message_actions
            && let Some(retry) = self.retry_search(&mut attempt, simulation, None)
        {
            return retry;
        }
        let is_doubtful =
            attempt.skipped_actions > 0 || attempt.player.has_missed() || has_stale_ids;
        let outcome =
            if is_doubtful { ReplayOutcome::Doubtful } else { ReplayOutcome::ProbablySame };
        self.end_replay(&attempt, outcome)
    }

    /// Compares an attempt's outcome with the saved digest. `keys` is the hash of its keys.
    pub(crate) fn compare(
        &mut self,
        Comparison { mut attempt, saved }: Comparison,
        keys: Option<[u8; 32]>,
        simulation: &Simulation,
    ) -> ReplayStep {
        // The leader with which the two would be equal, unless anything else differs.
        let leader =
            (NO_LEADER..=MAX_NODES).find(|it| digest_with_leader(simulation, *it, keys) == saved);
        if leader == Some(simulation.cluster.nodes.leader().unwrap_or(NO_LEADER)) {
            self.end_replay(&attempt, ReplayOutcome::Same)
        } else if attempt.player.is_exact() {
            self.retry_with_steering(attempt.request)
        } else {
            let retry = self.retry_search(&mut attempt, simulation, leader);
            retry.unwrap_or_else(|| self.end_replay(&attempt, ReplayOutcome::Changed))
        }
    }

    fn retry_with_steering(&mut self, request: u64) -> ReplayStep {
        let Some(saved) = &self.unreproduced else { return ReplayStep::Continue };
        let player = Player::new(saved, &saved.notes, Mode::Steered);
        self.retry(Attempt::new(request, player, None))
    }

    /// The next attempt of the search, if there is one.
    fn retry_search(
        &mut self,
        failed: &mut Attempt,
        simulation: &Simulation,
        leader: Option<NodeNumber>,
    ) -> Option<ReplayStep> {
        let mut search = failed.search.take()?;
        let player = search.next_attempt(self.unreproduced.as_ref()?, simulation, leader)?;
        Some(self.retry(Attempt::new(failed.request, player, Some(search))))
    }

    fn retry(&mut self, attempt: Attempt) -> ReplayStep {
        let unreproduced = self.unreproduced.take();
        ReplayStep::Retry(Box::new(Replayer { attempt: Some(attempt), unreproduced }))
    }

    fn end_replay(&mut self, attempt: &Attempt, outcome: ReplayOutcome) -> ReplayStep {
        if matches!(outcome, ReplayOutcome::Same | ReplayOutcome::ProbablySame) {
            self.unreproduced = None;
        }
        let divergence = ReplayDivergence { outcome, skipped_actions: attempt.skipped_actions };
        ReplayStep::Respond { id: attempt.request, response: LabResponse::Diverged(divergence) }
    }
}

fn names_message(action: &Action) -> bool {
    matches!(action, Action::DropMessage(_) | Action::DelayMessage(..))
}
