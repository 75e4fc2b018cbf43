//! Handles the web UI's requests, between two rounds.

use super::Conductor;
use super::outbox::FrameRequest;
use super::queries::DigestPurpose;
use super::saving::{self, SaveAs};
use crate::experiment::BootConfig;
use crate::pace::RequestedRun;
use crate::protocol::queries::Condition;
use crate::protocol::{Action, LabResponse, MILLISECOND, Nanos, Report, Request, Speed};
use crate::replay::Replayer;

impl Conductor {
    /// Removes and returns the next request that can be handled now.
    pub(super) fn next_request(&mut self) -> Option<Request> {
        if self.is_replaying() {
            let index = self.requests.iter().position(is_allowed_during_replay)?;
            return self.requests.remove(index);
        }
        let is_catch_up = matches!(self.requests.front(), Some(Request::CatchUp));
        let must_wait = self.pacer.skip_slow_motion(is_catch_up, self.now());
        self.requests.pop_front_if(|_| !must_wait)
    }

    pub(super) fn handle(&mut self, request: Request) {
        let (now, playback) = (self.now(), self.playback());
        match request {
            Request::Start { settings } => {
                let boot = BootConfig { settings, ..BootConfig::default() };
                self.restart(boot, self.pacer.speed(), Replayer::default());
            }
            Request::Act { id, action } => {
                self.expect_effects(&action);
                let result = if is_user_action(&action) {
                    self.act(action).map(|()| LabResponse::Nothing)
                } else {
                    Err("`act` does not accept this action".to_owned())
                };
                self.outbox.respond(id, result);
            }
            first @ Request::Exec { .. } => self.exec_burst(first),
            Request::Input { id, line } => {
                self.pacer.expect_request(now);
                self.act_on_command(id, |id| Action::Input { id, line });
            }
            Request::Interrupt { id } => self.act_on_command(id, |id| Action::Interrupt { id }),
            Request::Run { id, millis } => self.run(id, millis, RunMode::FullSpeed),
            Request::Show { id, millis, speed } => self.run(id, millis, RunMode::Paced(speed)),
            Request::Until { id, condition, limit_ms } => match Condition::parse(&condition) {
                Ok(condition) => self.run(id, limit_ms, RunMode::Until(condition)),
                Err(message) => self.outbox.respond(id, Err(message)),
            },
            Request::Speed(speed) => {
                self.pacer.set_speed(speed, now);
                self.outbox.invalidate_frame();
            }
            Request::SlowMotion(mode) => self.pacer.set_slow_motion(mode),
            Request::Lesson(mode) => {
                self.pacer.set_lesson(mode);
                self.simulation.clients.terminal.set_reports_packets(self.pacer.is_in_lesson());
            }
            Request::Step(unit) => self.pacer.begin_step(unit, now),
            Request::Visible(visible) => self.pacer.set_visible(visible, now),
            Request::Hurry => self.pacer.fast_forward(now),
            Request::ShowSpeed(speed) => self.pacer.set_paced_speed(speed, now),
            Request::Frame { id } => {
                self.outbox.request_frame(FrameRequest { id, time: self.time_limit() })
            }
            Request::State { id } => {
                self.queries.await_hashes(id);
                self.simulation.cluster.nodes.request_hashes(now);
                self.respond_to_hash_requests();
            }
            Request::Query { id, query } => {
                let answer = self.queries.query(id, query, &mut self.simulation, playback);
                self.on_answer(answer);
            }
            Request::Holds { id, condition } => {
                let evaluate = |it| self.queries.evaluate(id, &it, &mut self.simulation, playback);
                if let Some(result) = Condition::parse(&condition).map(evaluate).transpose() {
                    self.outbox.respond(id, result.map(LabResponse::Holds));
                }
            }
            Request::TraceHash { id } => {
                self.outbox
                    .respond(id, Ok(LabResponse::Text(self.simulation.recording.trace_hash())));
            }
            Request::Save { id } => self.save(id, SaveAs::File, None),
            Request::Link { id, until } => self.save(id, SaveAs::Link, until),
            Request::Past { id, until } => {
                self.outbox.respond(id, saving::past_run(&self.simulation, until))
            }
            Request::GoBack { id, until } => self.rewind(id, until),
            Request::Load { id, experiment } => self.load(id, &experiment),
            // `next_request` has held back the first until the slow-motion messages arrived, and
            // the host handles the second itself.
            Request::CatchUp | Request::TakeOver => {}
        }
    }

    /// Starts all commands at the head of the queue at the same virtual time. Commands that a
    /// script starts together thus do not wait for each other.
    fn exec_burst(&mut self, first: Request) {
        self.requests.push_front(first);
        let mut burst = Vec::new();
        while let Some(Request::Exec { id: ui_id, line, node, input, advance }) =
            self.requests.pop_front_if(|request| matches!(request, Request::Exec { .. }))
        {
            let id = self.simulation.clients.terminal.next_command();
            let action = Action::Exec { id, line, node, input };
            if let Err(message) = self.simulation.check(&action) {
                self.outbox.reject_command(ui_id, &message);
                continue;
            }
            self.simulation.clients.terminal.add_command(ui_id);
            self.pacer.on_command_start(id, advance, self.now());
            burst.push(action);
        }
        let action = match burst.len() {
            0 => return,
            1 => burst.remove(0),
            _ => Action::Burst(burst),
        };
        self.outbox.push(Report::CommandsAt(self.now()));
        // Each command has already been checked.
        let _ = self.act(action);
    }

    fn act_on_command(&mut self, ui_id: u64, make: impl FnOnce(u64) -> Action) {
        if let Some(id) = self.simulation.clients.terminal.running_command(ui_id) {
            // The action targets a command and not a node, so it cannot fail.
            let _ = self.act(make(id));
        }
    }

    /// Advances time by `millis`, and then responds to the request `id`.
    fn run(&mut self, id: u64, millis: f64, mode: RunMode) {
        if !(0.0..=1e12).contains(&millis) {
            let message = format!("{millis} is not a valid number of milliseconds");
            return self.outbox.respond(id, Err(message));
        }
        let now = self.now();
        let end = now + (millis * MILLISECOND as f64).round() as Nanos;
        self.queries.cancel_stop_condition();
        if let Some(replaced) = self.pacer.begin_run(RequestedRun { id, end }, now) {
            self.outbox.respond(replaced, Err("another run has replaced this one".to_owned()));
        }
        match mode {
            RunMode::FullSpeed => {}
            RunMode::Paced(speed) => self.pacer.pace_run(speed, now),
            RunMode::Until(condition) => {
                self.queries.set_stop_condition(id, condition, now, millis)
            }
        }
    }

    /// Responds to the request `id` with the run up to now, or up to `until`.
    fn save(&mut self, id: u64, form: SaveAs, until: Option<Nanos>) {
        let response =
            match (until.filter(|until| *until < self.now()), self.replayer.unreproduced()) {
                (Some(past), _) => {
                    form.serialize(&saving::experiment_until(&self.simulation, past))
                }
                (None, Some(loaded)) => form.serialize(loaded),
                (None, None) => {
                    let experiment = Box::new(saving::experiment(&self.simulation));
                    let purpose = DigestPurpose::Save { id, form, experiment };
                    let answer = self.queries.read_keys(purpose, &mut self.simulation.cluster);
                    return self.on_answer(answer);
                }
            };
        self.outbox.respond(id, response);
    }

    fn load(&mut self, id: u64, text: &str) {
        match Replayer::load(id, text) {
            Ok((replayer, boot)) => {
                self.restart(boot, Speed::Paused, replayer);
                // An earlier replay's commands have the same IDs.
                self.outbox.push(Report::ReplayRestarted);
            }
            Err(message) => self.outbox.respond(id, Err(message)),
        }
    }

    /// Rewinds the current run by replaying it up to an earlier time.
    fn rewind(&mut self, id: u64, until: Nanos) {
        if until > self.now() || self.is_replaying() {
            return self.outbox.respond(id, Err("that moment is still in the future".to_owned()));
        }
        let replayer = Replayer::rewind(id, self.simulation.recording.script(), until);
        self.restart(self.simulation.cluster.boot().clone(), Speed::Paused, replayer);
    }
}

/// How a request advances time.
enum RunMode {
    FullSpeed,
    Paced(Speed),
    /// At full speed, but only until the condition holds.
    Until(Condition),
}

/// Whether [`Request::Act`] accepts the action. The conductor creates the others itself.
fn is_user_action(action: &Action) -> bool {
    !matches!(
        action,
        Action::Exec { .. }
            | Action::Burst(_)
            | Action::Input { .. }
            | Action::Interrupt { .. }
            | Action::Failed { .. }
    )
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
