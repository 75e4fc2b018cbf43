//! Claims the backup, finds where its files end, and continues them.

use std::iter::once;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use coracle_core::api::coraclepb::BackupMark;
use coracle_core::apply::decode;

use super::upkeep::{IDLE_PERIODS, Upkeep, backoff};
use super::{TICK, Writer};
use crate::catalog::Ends;
use crate::format::{End, FORKED, History, Position, Snapshot, Span};

/// The least time that a writer has to replicate a mark before other members claim the backup.
const GRACE: Duration = Duration::from_millis(1_500);

pub(super) struct Uploader {
    writer: Arc<Writer>,
    /// The name of this process's end marker. It is random, because a copied disk has the same IDs.
    name: String,
    turn: Option<Turn>,
    upkeep: Upkeep,
    /// No upload is tried before this, after a failure.
    next_attempt: Instant,
}

/// The time during which this member writes the backup.
struct Turn {
    history: History,
    /// The next end marker, and the last one that this member has stored.
    end: End,
    stored: Option<End>,
    /// The names of the known end markers, and when they were last listed.
    markers: Vec<String>,
    listed: Instant,
}

impl Uploader {
    pub(super) fn new(writer: Arc<Writer>) -> Uploader {
        let (name, upkeep) =
            (format!("{:016x}", rand::random::<u64>()), Upkeep::new(writer.clone()));
        Uploader { writer, name, turn: None, upkeep, next_attempt: Instant::now() }
    }

    pub(super) fn run(mut self) {
        while !self.writer.is_stopping() {
            self.tick();
            thread::sleep(TICK);
        }
        if self.turn.is_some()
            && let Err(error) = self.upload()
        {
            tracing::warn!(error = format!("{error:#}"), "could not back up the last writes");
        }
        self.upkeep.join();
    }

    fn tick(&mut self) {
        if !self.writer.is_writer() {
            self.turn = None;
            self.upkeep.abandon();
        }
        if Instant::now() < self.next_attempt {
            return;
        }
        if let Some(turn) = &mut self.turn {
            self.upkeep.update(&mut turn.end);
        }
        if self.is_due() {
            self.writer.state().progressed = Instant::now();
            let error = self.upload().err().map(|error| self.writer.failed(&error));
            if error.is_some() {
                self.next_attempt =
                    self.next_attempt.max(Instant::now() + self.writer.options.period());
            }
            self.writer.state().upload_error = error;
        }
        // Also after a failure, because a full destination needs the deletions.
        if let Some(turn) = self.turn.as_ref().filter(|turn| !turn.end.snapshots.is_empty()) {
            self.upkeep.start(turn.history, &turn.end);
        }
    }

    fn is_due(&self) -> bool {
        let (source, options) = (&self.writer.source, self.writer.options);
        let mut state = self.writer.observe();
        match &self.turn {
            Some(turn) => {
                // While clients write, a change of the marker waits for the next log.
                let is_idle = state.lag.age().is_zero();
                let is_changed = |stored: &End| {
                    (is_idle && *stored != turn.end) || stored.snapshots != turn.end.snapshots
                };
                turn.stored.as_ref().is_none_or(is_changed)
                    || state.lag.age() >= options.period()
                    || turn.listed.elapsed() >= options.period() * IDLE_PERIODS
            }
            None if self.writer.is_writer() || (source.mark().is_none() && source.is_leader()) => {
                true
            }
            None => {
                if state.lag.age() < options.period() {
                    state.upload_error = None;
                }
                let silence = state.lag.silence();
                drop(state);
                let patience = options.max_lag / 2 + GRACE.max(options.max_lag * 3 / 20);
                // A member whose log would leave a gap lets the others claim first.
                let saved = source.mark().and_then(|mark| mark.saved);
                silence >= patience + GRACE
                    || (silence >= patience
                        && saved.is_none_or(|it| self.writer.has_log_after(it.index)))
            }
        }
    }

    fn upload(&mut self) -> Result<()> {
        let writer = self.writer.clone();
        if let Some(turn) = &mut self.turn {
            let names = Ends::names(&*writer.destination, turn.history)?;
            let is_lost = turn.stored.is_some() && !names.contains(&self.name);
            turn.listed = Instant::now();
            if is_lost || names.iter().any(|name| !turn.markers.contains(name)) {
                self.turn = None;
            }
        }
        if self.turn.is_none() {
            self.turn = self.claim()?;
        }
        let (Some(turn), Some(to)) = (&mut self.turn, writer.source.position()) else {
            return Ok(());
        };
        let (history, from) = (turn.history, turn.end.position);
        let is_first = turn.end.snapshots.is_empty();
        if is_first || (to.index > from.index && !writer.has_log_after(from.index)) {
            let (position, export) = writer.source.snapshot()?;
            // Without this mark the upload still succeeds, but may be followed by another gap.
            writer.renew(|mark| BackupMark { keep_from: position.index, ..mark });
            let began = Instant::now();
            let snapshot = writer.put_snapshot(history, position, export);
            let snapshot = snapshot
                .inspect_err(|_| self.next_attempt = Instant::now() + backoff(&writer, began))?;
            if !is_first {
                writer.state().counts.gaps += 1;
                tracing::warn!(%from, to = %position, "the backup has a gap");
            }
            turn.end.snapshots.push(Snapshot { gap_from: (!is_first).then_some(from), ..snapshot });
            turn.end.position = position;
        } else if to.index > from.index {
            writer.put_log(history, Span { from, to })?;
            turn.end.position = to;
        }
        turn.store(&writer, &self.name)
    }

    /// Makes this member the writer; `None` if another one was faster, or there is no leader.
    fn claim(&mut self) -> Result<Option<Turn>> {
        let (writer, seen) = (&*self.writer, self.writer.source.mark());
        let history = History(seen.map_or_else(rand::random, |mark| mark.history));
        // The markers are read before the claim, so that afterwards this member has applied every
        // entry that a marker of its own cluster names.
        let Ends { mut intact, names: mut markers, is_forked, .. } =
            Ends::read(&*writer.destination, history)?;
        let claim = |mark: BackupMark| {
            let is_own = mark.member == writer.source.member_id() && mark.history == history.0;
            (is_own || mark == seen.unwrap_or_default())
                .then_some(BackupMark { history: history.0, ..mark })
        };
        if !writer.propose(claim) {
            return Ok(None);
        }
        if is_forked || intact.iter().any(|end| self.is_foreign(end.position)) {
            let text = "Two clusters have continued this history. Each now has a new one.\n";
            writer.put(&history.end(FORKED), &mut once(Ok(text.into())))?;
            tracing::warn!(%history,
                "a copy of this cluster has written to its backup; beginning a new history");
            writer.renew(|mark| BackupMark { history: rand::random(), saved: None, ..mark });
            self.upkeep.abandon();
            return Ok(None);
        }
        let mut end = intact.pop().unwrap_or_default();
        // Another writer's later snapshots may follow a gap that only its marker knows.
        let first = end.snapshots.first().map_or(0, |snapshot| snapshot.position.index);
        let others = intact.into_iter().flat_map(|other| other.snapshots);
        end.snapshots.extend(others.filter(|snapshot| snapshot.position.index > first));
        end.snapshots.sort_by_key(|snapshot| snapshot.position);
        end.snapshots.dedup_by_key(|snapshot| snapshot.position);
        if end.snapshots.is_empty() && seen.is_some_and(|mark| mark.saved.is_some()) {
            tracing::warn!(%history,
                "this member sees no files of the backup; beginning with a new snapshot");
        }
        markers.push(self.name.clone());
        Ok(Some(Turn { history, end, stored: None, markers, listed: Instant::now() }))
    }

    /// Whether this cluster's log certainly never had `position`. Of two clusters that continue one
    /// history, the one that is behind always finds that.
    fn is_foreign(&self, position: Position) -> bool {
        let source = &self.writer.source;
        match source.commands(position.index..position.index + 1).pop() {
            Some(command) => !decode(command).is_ok_and(|command| command.id == position.command),
            None => source.position().is_some_and(|own| own.index < position.index),
        }
    }
}

impl Turn {
    /// Writes the end marker under `name`, tells the other members, and deletes older markers.
    fn store(&mut self, writer: &Writer, name: &str) -> Result<()> {
        writer.source.describe(&mut self.end);
        if self.stored.as_ref() != Some(&self.end) {
            writer.put(&self.history.end(name), &mut once(self.end.encode()))?;
            if self.stored.replace(self.end.clone()).is_none() {
                let (history, destination) =
                    (self.history.to_string(), writer.destination.to_string());
                tracing::info!(history, destination, "this member writes the backup");
            }
        }
        let (saved, keep_from) = (Some(self.end.position.into()), self.end.position.index);
        let is_told = writer.source.mark().is_some_and(|mark| mark.saved == saved);
        if is_told
            || (!writer.is_stopping()
                && writer.renew(|mark| BackupMark { saved, keep_from, ..mark }))
        {
            for older in self.markers.iter().filter(|marker| *marker != name) {
                writer.destination.remove(&self.history.end(older))?;
            }
            self.markers = vec![name.to_owned()];
        }
        Ok(())
    }
}
