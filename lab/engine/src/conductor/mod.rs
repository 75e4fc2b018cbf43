//! The conductor: drives a [`Simulation`] at the pace that the web UI asks for, and answers its
//! requests.
//!
//! Its host (a Web Worker, or a native test) requests [`Task`]s, executes them, and reports the
//! results.

mod outbox;
mod queries;
mod requests;
mod resolve;
mod saving;

use std::collections::VecDeque;

use self::outbox::Outbox;
use self::queries::{Answer, DigestPurpose, PendingQueries};
use crate::experiment::BootConfig;
use crate::pace::Pacer;
use crate::protocol::queries::QueryResult;
use crate::protocol::{
    Action, Frame, Lab, LabResponse, MILLISECOND, Nanos, NodeNumber, Report, Request, Speed,
    StepOutput, Task,
};
use crate::replay::{Player, ReplayStep, Replayer, outcome_digest};
use crate::simulation::{Playback, Round, Simulation};

/// A running experiment.
pub struct Conductor {
    simulation: Simulation,
    /// The round whose steps the host is running.
    round: Option<Round>,
    pacer: Pacer,
    replayer: Replayer,
    queries: PendingQueries,
    requests: VecDeque<Request>,
    outbox: Outbox,
}

impl Conductor {
    /// A new experiment at virtual time zero, at the speed of real time.
    pub fn new(boot: BootConfig) -> Conductor {
        Conductor {
            simulation: Simulation::new(boot),
            round: None,
            pacer: Pacer::new(Speed::Rate(1.0)),
            replayer: Replayer::default(),
            queries: PendingQueries::default(),
            requests: VecDeque::new(),
            outbox: Outbox::default(),
        }
    }

    /// Enables recording of the data for the web UI's diagrams: labels, and `Query::Activity`.
    #[must_use]
    pub fn with_pictures(mut self) -> Conductor {
        self.simulation.observer.enable_pictures();
        self
    }

    /// Fast-forwards virtual time by the `real_ms` that the user has already waited for startup, at
    /// most until the first election. This does not change the run.
    #[must_use]
    pub fn with_head_start(mut self, real_ms: f64) -> Conductor {
        self.pacer.set_head_start(real_ms);
        self
    }

    /// Executes a queued [`Request::Start`] immediately, and returns false if there is none. Call
    /// this only before taking the first tasks; the previous experiment's nodes are then never
    /// spawned.
    pub fn skip_to_start(&mut self) -> bool {
        let index = self.requests.iter().position(|it| matches!(it, Request::Start { .. }));
        let Some(start) = index.and_then(|at| self.requests.remove(at)) else { return false };
        self.handle(start);
        true
    }

    /// Queues a request from the web UI. The conductor handles it between two rounds.
    pub fn request(&mut self, request: Request) {
        self.requests.push_back(request);
    }

    /// Sets the real time, in milliseconds.
    pub fn tick(&mut self, real_ms: f64) {
        self.pacer.tick(real_ms, self.now());
    }

    /// Whether virtual time can advance without waiting for real time.
    pub fn is_busy(&self) -> bool {
        self.is_replaying() || self.pacer.is_busy() || !self.requests.is_empty()
    }

    /// Whether time runs at full speed without a known end.
    pub fn is_free_running(&self) -> bool {
        self.pacer.is_free_running()
    }

    /// Whether a run is being replayed.
    pub fn is_replaying(&self) -> bool {
        self.replayer.player().is_some()
    }

    /// The virtual time.
    pub fn now(&self) -> Nanos {
        self.simulation.now()
    }

    /// The current run, whose parts can be inspected.
    pub fn simulation(&self) -> &Simulation {
        &self.simulation
    }

    /// The current state of the laboratory, without the hashes of the stores.
    pub fn lab(&self) -> Lab {
        self.simulation.lab(self.playback())
    }

    /// Returns the next tasks for the host, which may run steps of different nodes in parallel.
    /// After reporting all results, the host must call this function again. If the list is empty,
    /// the host must wait for the next tick or request.
    pub fn next_tasks(&mut self) -> Vec<Task> {
        while self.round.is_none() {
            if self.simulation.cluster.has_tasks() {
                return self.simulation.cluster.take_tasks();
            }
            // Handle all events at the current time before the user's next action. These include
            // the immediate effects of the previous action.
            if self.simulation.is_idle() && self.serve_next() {
                continue;
            }
            let limit = self.time_limit();
            if self.simulation.apply_next_deferred(limit) {
                self.simulation.snapshot_for_diagram(true, self.playback());
                continue;
            }
            match self.simulation.begin_round(limit, self.pacer.is_stepping()) {
                Some((round, steps)) if steps.is_empty() => self.finish_round(round),
                Some((round, steps)) => {
                    self.forward_terminal_reports();
                    self.round = Some(round);
                    return steps;
                }
                None if self.advance_to(limit) => {}
                None => break,
            }
        }
        Vec::new()
    }

    /// Takes the output of a node's step, or the reason why its process failed outside the
    /// experiment.
    pub fn on_step(&mut self, node: NodeNumber, result: Result<StepOutput, String>) {
        let Some(round) = &mut self.round else { return };
        round.on_step(node, result);
        if let Some(round) = self.round.take_if(|round| round.is_complete()) {
            self.finish_round(round);
        }
    }

    /// Handles a node's result for a query.
    pub fn on_query_result(&mut self, node: NodeNumber, result: Result<QueryResult, String>) {
        let answer = self.queries.on_result(node, result);
        self.on_answer(answer);
    }

    /// Returns the reports since the last call; with `frame`, also the state of the whole
    /// laboratory.
    pub fn reports(&mut self, frame: bool) -> Vec<Report> {
        if frame {
            let (records, omitted) = self.simulation.recording.take_frame_records();
            let messages = self.simulation.observer.take_messages();
            let frame = Frame {
                lab: self.simulation.labelled_lab(self.playback()),
                slow_rate: self.pacer.slow_rate(self.now()),
                is_waiting: self.lesson_pause_time() == Some(self.now()),
                is_hurried: false,
                sent: messages.sent.into(),
                lost: messages.lost,
                delayed: messages.delayed,
                records,
                omitted,
            };
            self.outbox.push_frame(frame, self.reached_time());
        }
        self.outbox.take()
    }

    /// Whether the next reports must include a UI frame, even if one was sent very recently.
    pub fn needs_frame(&self) -> bool {
        // A lesson checks a command against the state that the web UI has when the command exits,
        // so that state must be up to date.
        let has_lesson_exit = self.pacer.is_in_lesson() && self.outbox.has_command_exit();
        has_lesson_exit || self.outbox.needs_frame(self.reached_time())
    }

    /// The time up to which all events have been handled, or `None` while some are in progress. At
    /// the time limit, all later times count as reached.
    fn reached_time(&self) -> Option<Nanos> {
        let is_quiet = self.round.is_none()
            && self.simulation.is_idle()
            && !self.simulation.cluster.has_tasks();
        is_quiet.then(|| if self.now() < self.time_limit() { self.now() } else { Nanos::MAX })
    }

    fn playback(&self) -> Playback {
        Playback { speed: self.pacer.speed(), replay_end: self.replayer.player().map(Player::end) }
    }

    /// The time up to which virtual time may advance.
    fn time_limit(&self) -> Nanos {
        match self.replayer.player() {
            Some(player) => player.due().max(self.now()),
            None => {
                self.pacer.limit(self.now()).min(self.lesson_pause_time().unwrap_or(Nanos::MAX))
            }
        }
    }

    /// The virtual time at which a lesson pauses to wait for the student, if it does.
    fn lesson_pause_time(&self) -> Option<Nanos> {
        let at = self.pacer.lesson_pause_time()?;
        (!self.simulation.clients.terminal.awaits_response()).then(|| at.max(self.now()))
    }

    /// Serves the stop condition, or else the next request, or else the replay. Returns false if
    /// none of them has anything to do now.
    fn serve_next(&mut self) -> bool {
        let (end, playback) = (self.pacer.run().map_or(Nanos::MAX, |run| run.end), self.playback());
        let answer = self.queries.check_stop_condition(end, &mut self.simulation, playback);
        if answer.is_some() || self.simulation.cluster.has_tasks() {
            self.on_answer(answer);
        } else if let Some(request) = self.next_request() {
            self.handle(request);
        } else if let Some(step) = self.replayer.poll(&mut self.simulation) {
            self.on_replay_step(step);
        } else {
            return false;
        }
        true
    }

    /// Advances virtual time to the limit, for use when no event is scheduled before it. Returns
    /// whether there is more work to do.
    fn advance_to(&mut self, limit: Nanos) -> bool {
        if limit != Nanos::MAX {
            self.simulation.advance_to(limit);
        }
        if self.is_replaying() {
            return true;
        }
        if self.pacer.run().is_some_and(|run| self.now() < run.end) {
            return false;
        }
        if let Some(id) = self.pacer.end_run(self.now()) {
            let timeout = self.queries.cancel_stop_condition();
            self.outbox.respond(id, timeout.map_or(Ok(LabResponse::Nothing), Err));
            return true;
        }
        // No event is scheduled, so cancel the single step. Otherwise the step request or a command
        // would wait forever.
        self.pacer.cancel_step();
        false
    }

    fn finish_round(&mut self, round: Round) {
        let is_watched = self.simulation.observer.has_pictures() && !self.pacer.is_free_running();
        let summary = self.simulation.finish_round(round, is_watched);
        let now = self.now();
        for transit in &summary.transits {
            self.pacer.slow_down_for(transit, now);
        }
        if summary.has_node_event {
            self.queries.request_recheck();
        }
        for (node, reason) in summary.failed_nodes {
            // This cannot fail: the node exists, because it has just run.
            let _ = self.act(Action::Failed { node, reason });
        }
        for command in self.simulation.finish_client_tasks(summary.finished_tasks) {
            self.pacer.on_command_exit(command, now);
        }
        self.forward_terminal_reports();
        self.simulation.snapshot_for_diagram(false, self.playback());
        self.respond_to_hash_requests();
        self.pacer.on_round_end(summary.has_delivered_packet);
    }

    fn forward_terminal_reports(&mut self) {
        for report in self.simulation.clients.terminal.take_reports() {
            if let Report::Packet { at, .. } = report {
                self.pacer.settle_after(at);
            }
            self.outbox.push(report);
        }
    }

    /// Responds to the pending hash requests once all hashes have arrived.
    fn respond_to_hash_requests(&mut self) {
        if self.simulation.cluster.nodes.awaits_hashes() {
            return;
        }
        let requests = self.queries.take_hash_requests();
        if requests.is_empty() {
            return;
        }
        let lab = self.simulation.labelled_lab(self.playback());
        for id in requests {
            self.outbox.respond(id, Ok(LabResponse::State(Box::new(lab.clone()))));
        }
        self.simulation.cluster.nodes.clear_hashes();
    }

    /// Executes an action at the current time, and records it.
    ///
    /// # Errors
    /// Fails if the action is impossible in the current state. It then has no effect.
    fn act(&mut self, action: Action) -> Result<(), String> {
        self.simulation.check(&action)?;
        self.replayer.on_action();
        self.pacer.settle_after(self.now());
        let result = self.simulation.act(action);
        self.simulation.snapshot_for_diagram(true, self.playback());
        result
    }

    /// Prepares to show the effects of an action in slow motion.
    fn expect_effects(&mut self, action: &Action) {
        let cluster = &self.simulation.cluster;
        let disables_leader = match action {
            Action::Crash(node) | Action::Pause(node) | Action::Isolate(node) => {
                cluster.nodes.leader() == Some(*node)
            }
            _ => false,
        };
        let timeout = Nanos::from(cluster.settings().election_ms) * MILLISECOND;
        self.pacer.expect_effects(disables_leader.then_some(timeout), self.now());
    }

    fn on_answer(&mut self, answer: Option<Answer>) {
        match answer {
            None => {}
            Some(Answer::Response { id, result }) => self.outbox.respond(id, result),
            Some(Answer::ConditionMet { id, started_at }) => {
                self.pacer.end_run(self.now());
                let took = (self.now() - started_at) as f64 / MILLISECOND as f64;
                self.outbox.respond(id, Ok(LabResponse::Took(took)));
            }
            Some(Answer::Keys { hash, purpose: DigestPurpose::Save { id, form, experiment } }) => {
                let digest = outcome_digest(&self.simulation, hash);
                self.outbox.respond(id, form.serialize(&experiment.with_outcome(digest)));
            }
            Some(Answer::Keys { hash, purpose: DigestPurpose::Compare(comparison) }) => {
                let step = self.replayer.compare(*comparison, hash, &self.simulation);
                self.on_replay_step(step);
            }
        }
    }

    fn on_replay_step(&mut self, step: ReplayStep) {
        match step {
            ReplayStep::Continue => {}
            ReplayStep::Act(action) => {
                self.forward_terminal_reports();
                // Use slow motion for an action at the very end of the replay, because the user
                // watches its effects live.
                if self.playback().replay_end == Some(self.now()) {
                    self.expect_effects(&action);
                }
                // Ignore the error: an action that passes the check and then fails also failed in
                // the original run.
                let _ = self.act(action);
            }
            ReplayStep::Retry(replayer) => {
                self.restart(self.simulation.cluster.boot().clone(), self.pacer.speed(), *replayer);
                self.outbox.discard_replayed_commands();
                self.outbox.push(Report::ReplayRestarted);
            }
            ReplayStep::Compare(comparison) => {
                let purpose = DigestPurpose::Compare(comparison);
                let answer = self.queries.read_keys(purpose, &mut self.simulation.cluster);
                self.on_answer(answer);
            }
            ReplayStep::Respond { id, response } => self.outbox.respond(id, Ok(response)),
        }
    }

    /// Ends the experiment, fails the requests that wait for it, and begins another one.
    fn restart(&mut self, boot: BootConfig, speed: Speed, replayer: Replayer) {
        let running = [self.pacer.run().map(|run| run.id), self.replayer.request()];
        for id in running.into_iter().flatten().chain(self.queries.take_hash_requests()) {
            self.outbox.respond(id, Err("another experiment began".to_owned()));
        }
        let previous = std::mem::replace(&mut self.simulation, Simulation::new(boot));
        for id in previous.clients.terminal.open_ui_ids() {
            self.outbox.push(Report::Exit { id, code: 130 });
        }
        self.outbox.on_restart();
        self.round = None;
        self.pacer = self.pacer.successor(speed);
        self.replayer = replayer;
        self.queries = PendingQueries::default();
        self.simulation.cluster.take_over_from(&previous.cluster);
        self.simulation.clients.terminal.set_reports_packets(self.pacer.is_in_lesson());
        if previous.observer.has_pictures() {
            self.simulation.observer.enable_pictures();
        }
    }
}
