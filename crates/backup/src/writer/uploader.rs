//! Carries out the steps of the [`schedule`], on the one thread that waits for uploads of logs.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use coracle_core::api::coraclepb::BackupMark;

use super::claim::Claimant;
use super::flush::flush;
use super::others::{Others, Reported};
use super::schedule::{self, Accord, Attempts, Role, Step, accord, layers_of};
use super::turn::{MarkerName, Turn};
use super::upkeep::{Upkeep, backoff};
use super::{TICK, Writer};
use crate::format::History;

pub(super) struct Uploader {
    writer: Arc<Writer>,
    claimant: Claimant,
    turn: Option<Turn>,
    pub(super) upkeep: Upkeep,
    attempts: Attempts,
    marker_name: MarkerName,
    others: Others,
    /// The history beside which `others` has watched.
    watched: Option<History>,
    /// The history of the last mark that had a saved position.
    saved_history: Option<History>,
}

impl Uploader {
    pub(super) fn new(writer: Arc<Writer>) -> Uploader {
        Uploader {
            claimant: Claimant::new(writer.clone()),
            upkeep: Upkeep::new(writer.clone()),
            writer,
            turn: None,
            attempts: Attempts::default(),
            marker_name: MarkerName::new(),
            others: Others::default(),
            watched: None,
            saved_history: None,
        }
    }

    pub(super) fn run(mut self) {
        while !self.writer.is_stopping() {
            self.tick();
            thread::sleep(TICK);
        }
        let flushed = self.flush();
        self.writer.end_flush(flushed);
        self.upkeep.join();
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        flush(&self.writer, &mut self.claimant, &self.marker_name.name)
    }

    pub(super) fn tick(&mut self) {
        let writer = self.writer.clone();
        let mark = writer.source.mark().unwrap_or_default();
        let history = History(mark.history);
        if !writer.is_writer() || self.turn.as_ref().is_some_and(|it| it.history != history) {
            self.turn = None;
            self.upkeep.abandon();
        }
        let own = writer.is_writer().then_some(history);
        if std::mem::replace(&mut self.watched, own) != own {
            self.others = Others::default();
            writer.state().others = Reported::default();
        }
        if let Some(turn) = &mut self.turn {
            self.upkeep.update(turn);
        }
        // A member looks at a history as soon as that has files.
        if mark.saved.is_some() && self.saved_history.replace(history) != Some(history) {
            self.attempts.last = self.attempts.last.filter(|_| self.turn.is_some());
        }
        let now = writer.source.monotonic();
        let state = self.state();
        let step = schedule::next(writer.options, state, now, || self.would_leave_gap());
        self.take(step, history);
        if state.role == Role::Reserve && state.lag < writer.options.period() {
            let is_refused = accord(writer.source.mark(), &writer.encoding) == Accord::Refuse;
            writer.state().errors.upload.take_if(|_| !is_refused);
        }
        // Also after a failure, because a full destination needs the deletions.
        if let Some(turn) = self.turn.as_ref().filter(|turn| !turn.end.snapshots.is_empty()) {
            self.upkeep.start(turn);
            if self.watched == Some(turn.history) {
                self.others.check(&writer, turn.history, &turn.end);
            }
        }
    }

    fn state(&self) -> schedule::State {
        let writer = &self.writer;
        let mark = writer.source.mark();
        let lag = writer.observe();
        let role = match (&self.turn, accord(mark, &writer.encoding)) {
            (Some(turn), _) => Role::Writer { has_news: turn.has_news(mark.unwrap_or_default()) },
            (None, Accord::Replace) => Role::Starter,
            (None, Accord::First) if writer.source.is_leader() => Role::Starter,
            (None, _) if writer.is_writer() => Role::Starter,
            (None, _) => Role::Reserve,
        };
        // Until a broken backup has its snapshot, nothing is saved and the lag only grows.
        let age = match &self.turn {
            Some(turn) if turn.is_broken => self.since_last_attempt(),
            _ => lag.age,
        };
        schedule::State { role, lag: age, silence: lag.silence, attempts: self.attempts }
    }

    fn since_last_attempt(&self) -> Duration {
        self.writer.source.monotonic().saturating_sub(self.attempts.last.unwrap_or_default())
    }

    fn would_leave_gap(&self) -> bool {
        let writer = &self.writer;
        let mark = writer.source.mark();
        let end = match &self.turn {
            Some(turn) => turn.end.snapshots.first().map(|_| turn.end.position.index),
            None => mark.and_then(|mark| mark.saved).map(|saved| saved.index),
        };
        accord(mark, &writer.encoding) == Accord::Continue
            && writer.source.has_peers()
            && end.is_some_and(|index| writer.lacks_log_after(index))
    }

    fn take(&mut self, step: Step, history: History) {
        let writer = self.writer.clone();
        let now = writer.source.monotonic();
        let former = writer.source.mark();
        let since = self.attempts.gives_way_since.take();
        let result = match step {
            Step::Wait => return,
            Step::KeepGivingWay => {
                self.attempts.gives_way_since = since;
                return;
            }
            Step::Look => self.look(history),
            Step::GiveWay => {
                // The mark is no longer renewed.
                writer.state().progressed = None;
                let looked = self.claimant.look(history);
                self.attempts.gives_way_since = since.or(Some(now)).filter(|_| looked.is_ok());
                looked
            }
            Step::Upload => {
                writer.state().progressed = Some(now);
                self.upload()
            }
        };
        let now = writer.source.monotonic();
        self.attempts.last = Some(now);
        let error = result.err().map(|error| writer.failed(&error));
        if error.is_some() {
            let delays_others =
                writer.source.has_peers() && writer.is_writer() && writer.source.mark() != former;
            let pause = schedule::pause_after_failure(writer.options, delays_others);
            self.attempts.not_before = self.attempts.not_before.max(now + pause);
        }
        writer.state().errors.upload = error;
    }

    /// What a member in reserve does now and then.
    fn look(&mut self, history: History) -> Result<()> {
        let Some(mark) = self.writer.source.mark() else { return Ok(()) };
        if accord(Some(mark), &self.writer.encoding) == Accord::Refuse {
            return Err(self.claimant.refusal(history, layers_of(mark)));
        }
        if mark.saved.is_some() && !self.claimant.knows(history) {
            return self.claimant.look(history);
        }
        Ok(())
    }

    fn upload(&mut self) -> Result<()> {
        let writer = self.writer.clone();
        // Data from before 0.3.0 has no position until a command is applied, which may never happen
        // in an idle cluster. Beginning a snapshot applies one.
        if writer.source.position().is_none() {
            drop(writer.source.snapshot()?);
        }
        // This precedes all requests, because the lag must show the loss even if they fail.
        let is_saved = writer.source.mark().is_some_and(|mark| mark.saved.is_some());
        if is_saved && self.turn.as_ref().is_some_and(|turn| turn.is_broken) {
            writer.renew(|mark| BackupMark { saved: None, ..mark });
        }
        if let Some(turn) = &self.turn
            && !turn.is_undisturbed(&writer)?
        {
            if turn.has_stored() {
                self.upkeep.abandon();
            }
            self.turn = None;
        }
        if self.turn.is_none() {
            self.turn = self.claimant.claim()?;
        }
        let Some(turn) = &mut self.turn else { return Ok(()) };
        if turn.end.snapshots.is_empty() {
            self.claimant.look(turn.history)?;
            writer.destination.create(&turn.history.to_string())?;
            self.claimant.note_earlier(turn)?;
        }
        if turn.needs_snapshot(&writer) {
            let began = writer.source.monotonic();
            turn.put_snapshot(&writer).inspect_err(|_| {
                self.attempts.not_before = backoff(&writer, writer.source.monotonic() - began);
            })?;
        } else {
            turn.put_log(&writer)?;
        }
        let history = turn.history;
        let is_first = !turn.has_stored();
        turn.store(&writer, &mut self.marker_name)?;
        if is_first {
            self.claimant.look(history)?;
        }
        Ok(())
    }
}
