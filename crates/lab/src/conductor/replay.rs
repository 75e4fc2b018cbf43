//! Repeats a run: begins with the same disks and seed, and carries out its actions at the same
//! times.
//!
//! Requests that change the run wait until the repetition has ended. The terminal shows the
//! repeated commands and their output.

use std::collections::VecDeque;

use super::Conductor;
use super::experiment::Experiment;
use super::outcome::Awaiting;
use crate::protocol::{
    Action, Answer, CLIENT, Nanos, OtherCourse, Outcome, Report, Request, Speed, What,
};

/// The first number of repeated commands. The page numbers its own commands from 1.
pub(super) const REPEATED: u64 = 1 << 40;

/// A repetition that has not ended yet.
pub(super) struct Replay {
    request: u64,
    actions: VecDeque<(Nanos, Action)>,
    pub(super) until: Nanos,
    /// The hash of the original trace, or the beginning of the hash; none if the original went on.
    trace_hash: Option<String>,
    /// The digest of the original's outcome, if that has one.
    outcome: Option<String>,
    /// How many actions could not be repeated.
    impossible: usize,
}

impl Replay {
    /// The time of the next action, or the end.
    pub(super) fn limit(&self) -> Nanos {
        self.actions.front().map_or(self.until, |(at, _)| *at)
    }

    pub(super) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }
}

/// Whether a request can be carried out before the end of a repetition.
fn goes_before_the_end(request: &Request) -> bool {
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
    /// Removes and returns the next request that can be carried out now.
    pub(super) fn next_request(&mut self) -> Option<Request> {
        match self.replay {
            None => {
                let is_catch_up = matches!(self.requests.front(), Some(Request::CatchUp));
                let must_wait = self.pace.catch_up(is_catch_up, self.now);
                self.requests.pop_front_if(|_| !must_wait)
            }
            Some(_) => {
                let place = self.requests.iter().position(goes_before_the_end)?;
                self.requests.remove(place)
            }
        }
    }

    pub(super) fn load(&mut self, id: u64, text: &str) {
        let parsed = Experiment::parse(text).and_then(|saved| Ok((saved.boot()?, saved)));
        match parsed {
            Err(sentence) => self.answer(id, Err(sentence)),
            Ok((boot, saved)) => {
                self.start_over(boot, Speed::Paused);
                self.replay = Some(Replay {
                    request: id,
                    actions: saved.actions.into(),
                    until: saved.until,
                    trace_hash: Some(saved.trace_hash).filter(|hash| !hash.is_empty()),
                    outcome: saved.outcome,
                    impossible: 0,
                });
            }
        }
    }

    /// Repeats the present run up to an earlier moment.
    pub(super) fn go_back(&mut self, id: u64, until: Nanos) {
        if until > self.now || self.replay.is_some() {
            return self.answer(id, Err("that moment is still in the future".to_owned()));
        }
        let actions = self.actions.iter().filter(|(at, _)| *at <= until).cloned().collect();
        self.start_over(self.boot.clone(), Speed::Paused);
        self.replay = Some(Replay {
            request: id,
            actions,
            until,
            trace_hash: None,
            outcome: None,
            impossible: 0,
        });
    }

    /// Repeats the next recorded action, if its time has come.
    pub(super) fn replay_an_action(&mut self) -> bool {
        let Some(replay) = &mut self.replay else { return false };
        if replay.actions.front().is_none_or(|(at, _)| *at > self.now) {
            return false;
        }
        let Some((_, action)) = replay.actions.pop_front() else { return false };
        // The node or message of an action can be missing if the repetition differs from the
        // original.
        if let (Err(reason), Some(replay)) = (self.check(&action), &mut self.replay) {
            replay.impossible += 1;
            self.record(CLIENT, What::Failed(reason));
            return true;
        }
        match &action {
            Action::Burst(actions) => actions.iter().for_each(|action| self.show(action)),
            action => self.show(action),
        }
        // The effects of an action at the end of the run are still to be seen.
        if self.replay.as_ref().is_some_and(|replay| replay.until == self.now) {
            self.slow_down_for(&action);
        }
        // An action that fails after the check failed in the original run too.
        let _ = self.act(action);
        true
    }

    /// Makes the terminal show a repeated command or input.
    fn show(&mut self, action: &Action) {
        let report = match action {
            Action::Exec { id, line, node, .. } => {
                self.next_command = id + 1;
                self.commands.insert(*id, REPEATED + id);
                Report::Began { id: REPEATED + id, line: line.clone(), node: *node }
            }
            Action::Input { id, line } => {
                let text = line.as_ref().map_or("^D\n".to_owned(), |line| format!("{line}\n"));
                Report::Typed { id: REPEATED + id, text }
            }
            Action::Interrupt { id } => {
                Report::Typed { id: REPEATED + id, text: "^C\n".to_owned() }
            }
            _ => return,
        };
        self.reports.push(report);
    }

    /// Answers the request to load the experiment.
    pub(super) fn end_replay(&mut self) {
        let Some(replay) = self.replay.take() else { return };
        let hash = self.trace.hash();
        let is_same = match &replay.trace_hash {
            Some(saved) => hash.starts_with(saved),
            None => replay.impossible == 0,
        };
        if is_same {
            return self.answer(replay.request, Ok(Answer::Text(hash)));
        }
        let left_out = replay.impossible;
        if let Some(saved) = replay.outcome {
            let comparison = Awaiting::Comparison { saved, left_out };
            return self.answer_with_outcome(replay.request, comparison);
        }
        // In another trace, the number of a message may belong to another message.
        let names_message = self
            .actions
            .iter()
            .any(|(_, action)| matches!(action, Action::DropMessage(_) | Action::DelayMessage(..)));
        let is_doubtful = left_out > 0 || names_message;
        let outcome = if is_doubtful { Outcome::Doubtful } else { Outcome::ProbablySame };
        self.answer(replay.request, Ok(Answer::OtherCourse(OtherCourse { outcome, left_out })));
    }
}
