//! Executes the steps of the [`schedule`], on the one thread that blocks on log uploads.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use coracle_core::api::coraclepb::BackupMark;

use super::claim::Claimant;
use super::flush::flush;
use super::maintenance::{Maintenance, backoff_deadline};
use super::other_generations::{OtherGenerations, ReportedGenerations};
use super::schedule::{
    self, AttemptTimes, Compatibility, Role, Step, check_compatibility, mark_layers,
};
use super::session::{MarkerName, WriterSession};
use super::{TICK_INTERVAL, Writer};
use crate::format::Generation;

pub(super) struct Uploader {
    writer: Arc<Writer>,
    claimant: Claimant,
    session: Option<WriterSession>,
    pub(super) maintenance: Maintenance,
    attempts: AttemptTimes,
    marker_name: MarkerName,
    other_generations: OtherGenerations,
    /// This cluster's generation at the time when `other_generations` was last reset.
    monitored_generation: Option<Generation>,
    /// The generation of the last mark that had a saved position.
    saved_generation: Option<Generation>,
}

impl Uploader {
    pub(super) fn new(writer: Arc<Writer>) -> Uploader {
        Uploader {
            claimant: Claimant::new(writer.clone()),
            maintenance: Maintenance::new(writer.clone()),
            writer,
            session: None,
            attempts: AttemptTimes::default(),
            marker_name: MarkerName::new(),
            other_generations: OtherGenerations::default(),
            monitored_generation: None,
            saved_generation: None,
        }
    }

    pub(super) fn run(mut self) {
        while !self.writer.is_stopping() {
            self.tick();
            thread::sleep(TICK_INTERVAL);
        }
        let flushed = self.flush();
        self.writer.finish_flush(flushed);
        self.maintenance.join();
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        flush(&self.writer, &mut self.claimant, &self.marker_name.name)
    }

    pub(super) fn tick(&mut self) {
        let writer = self.writer.clone();
        // A generation must begin at the raised revision, and its links depend on the raise.
        if writer.source.is_recovering() {
            return;
        }
        let mark = writer.source.mark().unwrap_or_default();
        let generation = Generation(mark.generation);
        if !writer.is_writer()
            || self.session.as_ref().is_some_and(|it| it.generation != generation)
        {
            self.session = None;
            self.maintenance.abandon();
        }
        let own = writer.is_writer().then_some(generation);
        if std::mem::replace(&mut self.monitored_generation, own) != own {
            self.other_generations = OtherGenerations::default();
            writer.state().other_generations = ReportedGenerations::default();
        }
        if let Some(session) = &mut self.session {
            self.maintenance.update(session);
        }
        // Probe a new generation as soon as it has files.
        if mark.saved.is_some() && self.saved_generation.replace(generation) != Some(generation) {
            self.attempts.last_attempt_at =
                self.attempts.last_attempt_at.filter(|_| self.session.is_some());
        }
        let now = writer.source.monotonic_now();
        let state = self.schedule_input();
        let step = schedule::next_step(writer.options, state, now, || self.would_leave_gap());
        self.execute(step, generation);
        if state.role == Role::Standby && state.lag < writer.options.upload_interval() {
            let is_rejected = check_compatibility(writer.source.mark(), &writer.encoding)
                == Compatibility::Reject;
            writer.state().errors.upload.take_if(|_| !is_rejected);
        }
        // Run maintenance even after a failure, because a full destination needs the deletions.
        if let Some(session) =
            self.session.as_ref().filter(|session| !session.end_marker.snapshots.is_empty())
        {
            self.maintenance.start_next_job(session);
            if self.monitored_generation == Some(session.generation) {
                self.other_generations.check(&writer, session.generation, &session.end_marker);
            }
        }
    }

    fn schedule_input(&self) -> schedule::ScheduleInput {
        let writer = &self.writer;
        let mark = writer.source.mark();
        let lag = writer.observe_lag();
        let role = match (&self.session, check_compatibility(mark, &writer.encoding)) {
            (Some(session), _) => Role::Writer {
                has_pending_changes: session.has_pending_changes(mark.unwrap_or_default()),
            },
            (None, Compatibility::Replace) => Role::StartingWriter,
            (None, Compatibility::NoGeneration) if writer.source.is_leader() => {
                Role::StartingWriter
            }
            (None, _) if writer.is_writer() => Role::StartingWriter,
            (None, _) => Role::Standby,
        };
        // While files are lost, nothing counts as saved until the next snapshot and the lag only
        // grows, so schedule by the time since the last attempt instead.
        let age = match &self.session {
            Some(session) if session.is_broken => self.since_last_attempt(),
            _ => lag.age,
        };
        schedule::ScheduleInput {
            role,
            lag: age,
            since_last_mark: lag.since_last_mark,
            attempts: self.attempts,
        }
    }

    fn since_last_attempt(&self) -> Duration {
        self.writer
            .source
            .monotonic_now()
            .saturating_sub(self.attempts.last_attempt_at.unwrap_or_default())
    }

    fn would_leave_gap(&self) -> bool {
        let writer = &self.writer;
        let mark = writer.source.mark();
        let end = match &self.session {
            Some(session) => {
                session.end_marker.snapshots.first().map(|_| session.end_marker.position.index)
            }
            None => mark.and_then(|mark| mark.saved).map(|saved| saved.index),
        };
        check_compatibility(mark, &writer.encoding) == Compatibility::Continue
            && writer.source.has_peers()
            && end.is_some_and(|index| writer.lacks_log_after(index))
    }

    fn execute(&mut self, step: Step, generation: Generation) {
        let writer = self.writer.clone();
        let now = writer.source.monotonic_now();
        let former = writer.source.mark();
        let since = self.attempts.yielding_since.take();
        let result = match step {
            Step::Wait => return,
            Step::KeepYielding => {
                self.attempts.yielding_since = since;
                return;
            }
            Step::Probe => self.probe(generation),
            Step::YieldToPeers => {
                // Stop renewing the mark, so that a peer can claim the backup.
                writer.state().last_progress_at = None;
                let probed = self.claimant.probe(generation);
                self.attempts.yielding_since = since.or(Some(now)).filter(|_| probed.is_ok());
                probed
            }
            Step::Upload => {
                writer.state().last_progress_at = Some(now);
                self.upload()
            }
        };
        let now = writer.source.monotonic_now();
        self.attempts.last_attempt_at = Some(now);
        let error = result.err().map(|error| writer.record_failure(&error));
        if error.is_some() {
            let delays_others =
                writer.source.has_peers() && writer.is_writer() && writer.source.mark() != former;
            let pause = schedule::retry_delay(writer.options, delays_others);
            self.attempts.not_before = self.attempts.not_before.max(now + pause);
        }
        writer.state().errors.upload = error;
    }

    /// A standby member's periodic check of its encoding flags and the destination.
    fn probe(&mut self, generation: Generation) -> Result<()> {
        let Some(mark) = self.writer.source.mark() else { return Ok(()) };
        if check_compatibility(Some(mark), &self.writer.encoding) == Compatibility::Reject {
            return Err(self.claimant.encoding_mismatch(generation, mark_layers(mark)));
        }
        if mark.saved.is_some() && !self.claimant.has_seen_files(generation) {
            return self.claimant.probe(generation);
        }
        Ok(())
    }

    fn upload(&mut self) -> Result<()> {
        let writer = self.writer.clone();
        // Data from before 0.3.0 has no position until a command is applied, which may never happen
        // in an idle cluster.
        if writer.source.position().is_none() {
            writer.source.write_no_op()?;
        }
        // Clear the mark's saved position before any request to the destination, so that the lag
        // shows the lost files even if the requests fail.
        let is_saved = writer.source.mark().is_some_and(|mark| mark.saved.is_some());
        if is_saved && self.session.as_ref().is_some_and(|session| session.is_broken) {
            writer.renew_mark(|mark| BackupMark { saved: None, ..mark });
        }
        if let Some(session) = &self.session
            && !session.is_destination_unchanged(&writer)?
        {
            if session.has_stored_marker() {
                self.maintenance.abandon();
            }
            self.session = None;
        }
        if self.session.is_none() {
            self.session = self.claimant.claim()?;
        }
        let Some(session) = &mut self.session else { return Ok(()) };
        if session.end_marker.snapshots.is_empty() {
            self.claimant.probe(session.generation)?;
            writer.destination.create(&session.generation.to_string())?;
            self.claimant.link_earlier_generations(session)?;
        }
        if session.needs_snapshot(&writer) {
            let began = writer.source.monotonic_now();
            session.put_snapshot(&writer).inspect_err(|_| {
                self.attempts.not_before =
                    backoff_deadline(&writer, writer.source.monotonic_now() - began);
            })?;
        } else {
            session.put_log(&writer)?;
        }
        let generation = session.generation;
        let is_first = !session.has_stored_marker();
        session.store_progress(&writer, &mut self.marker_name)?;
        if is_first {
            self.claimant.probe(generation)?;
        }
        Ok(())
    }
}
