//! Replays a run from the same disks and seed, executing its actions at the recorded times.
//!
//! Requests that change the run wait until the replay has ended. The terminal shows the replayed
//! commands and their output.

use std::collections::VecDeque;

use super::Conductor;
use super::experiment::Experiment;
use super::outcome::DigestRequest;
use crate::protocol::{
    Action, CLIENT, LabResponse, Nanos, ReplayDivergence, ReplayOutcome, Report, Request, Speed,
    TraceEventKind,
};

/// The first ID for replayed commands. The web UI numbers its own commands from 1.
pub(super) const REPLAYED_ID_BASE: u64 = 1 << 40;

/// A replay in progress.
pub(super) struct Replay {
    request: u64,
    actions: VecDeque<(Nanos, Action)>,
    pub(super) until: Nanos,
    /// The hash of the original trace, or a prefix of it. `None` if the original run continued past
    /// `until`.
    trace_hash: Option<String>,
    /// The outcome digest of the original run, if it has one.
    outcome: Option<String>,
    /// How many actions could not be replayed.
    skipped_actions: usize,
}

impl Replay {
    /// The virtual time of the next recorded action, or the end of the replay if none remains.
    pub(super) fn time_limit(&self) -> Nanos {
        self.actions.front().map_or(self.until, |(at, _)| *at)
    }

    pub(super) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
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
            Ok((boot, saved)) => {
                self.restart_experiment(boot, Speed::Paused);
                self.replay = Some(Replay {
                    request: id,
                    actions: saved.actions.into(),
                    until: saved.until,
                    trace_hash: Some(saved.trace_hash).filter(|hash| !hash.is_empty()),
                    outcome: saved.outcome,
                    skipped_actions: 0,
                });
            }
        }
    }

    /// Rewinds the current run by replaying it up to an earlier time.
    pub(super) fn rewind(&mut self, id: u64, until: Nanos) {
        if until > self.now || self.replay.is_some() {
            return self.respond(id, Err("that moment is still in the future".to_owned()));
        }
        let actions = self.actions.iter().filter(|(at, _)| *at <= until).cloned().collect();
        self.restart_experiment(self.boot.clone(), Speed::Paused);
        self.replay = Some(Replay {
            request: id,
            actions,
            until,
            trace_hash: None,
            outcome: None,
            skipped_actions: 0,
        });
    }

    /// Replays the next recorded action, if it is due.
    pub(super) fn replay_next_action(&mut self) -> bool {
        let Some(replay) = &mut self.replay else { return false };
        if replay.actions.front().is_none_or(|(at, _)| *at > self.now) {
            return false;
        }
        let Some((_, action)) = replay.actions.pop_front() else { return false };
        // The action's node or message may not exist if the replay has diverged from the original.
        if let (Err(reason), Some(replay)) = (self.check(&action), &mut self.replay) {
            replay.skipped_actions += 1;
            self.record(CLIENT, TraceEventKind::Failed(reason));
            return true;
        }
        match &action {
            Action::Burst(actions) => {
                actions.iter().for_each(|action| self.echo_in_terminal(action))
            }
            action => self.echo_in_terminal(action),
        }
        // Use slow motion for an action at the very end of the replay, because the user watches its
        // effects live.
        if self.replay.as_ref().is_some_and(|replay| replay.until == self.now) {
            self.slow_down_for(&action);
        }
        // Ignore the error: an action that passes the check and then fails also failed in the
        // original run.
        let _ = self.act(action);
        true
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
        self.reports.push(report);
    }

    /// Ends the replay, and responds to the request that started it.
    pub(super) fn end_replay(&mut self) {
        let Some(replay) = self.replay.take() else { return };
        let hash = self.trace.hash();
        let is_same = match &replay.trace_hash {
            Some(saved) => hash.starts_with(saved),
            None => replay.skipped_actions == 0,
        };
        if is_same {
            return self.respond(replay.request, Ok(LabResponse::Text(hash)));
        }
        let skipped = replay.skipped_actions;
        if let Some(saved) = replay.outcome {
            let comparison = DigestRequest::CompareReplay { saved, skipped };
            return self.respond_with_outcome(replay.request, comparison);
        }
        // If the trace has diverged, a recorded message ID may refer to a different message.
        let names_message = self
            .actions
            .iter()
            .any(|(_, action)| matches!(action, Action::DropMessage(_) | Action::DelayMessage(..)));
        let is_doubtful = skipped > 0 || names_message;
        let outcome =
            if is_doubtful { ReplayOutcome::Doubtful } else { ReplayOutcome::ProbablySame };
        self.respond(
            replay.request,
            Ok(LabResponse::OtherCourse(ReplayDivergence { outcome, left_out: skipped })),
        );
    }
}
