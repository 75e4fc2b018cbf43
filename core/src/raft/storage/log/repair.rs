//! Finds damage in the log, and fits the log to a state that a repair has fetched.

use std::sync::Arc;

use super::check::{log_is_empty, log_is_foreign};
use super::end_file::{End, EndFile};
use super::metrics::Counters;
use super::record::LogBase;
use super::replay::{self, Replay};
use super::writer::{Request, Writer};
use super::{LogOwner, LogStore};
use crate::api::coraclepb as pb;
use crate::error::{Damage, Fatal};
use crate::platform::{Clock, Disk, on_worker};
use crate::raft::types::{LogId, NO_MEMBER, Vote};
use crate::set_aside::SetAside;
use crate::wal::{self, Segments, Wal, WalOptions};

impl LogStore {
    /// Keeps the [`EndFile`] from now on.
    pub(crate) fn keep_end_file(&self) -> Result<(), Fatal> {
        let file = EndFile::new(self.shared.host.disk.clone(), self.shared.options.owner);
        let mut writer = self.shared.writer.lock();

        writer.end_file = Some(file);
        writer.record_end(true)
    }

    /// Waits until the log's worker has nothing to do. A failed log refuses a flush, but may still
    /// be writing.
    pub(crate) async fn wait_until_idle(&self) {
        // If the worker is gone, it is idle too.
        let _ = on_worker(&self.shared.host.worker, || Ok(())).await;
    }

    pub(crate) fn segments(&self) -> Segments {
        self.shared.segments.clone()
    }

    /// Begins a new segment; returns the number of the former one.
    pub(crate) async fn rotate(&self) -> Option<u64> {
        let former = self.shared.segments.newest();
        self.submit_and_wait(|_| Ok(Request::Rotate)).await.ok().map(|()| former)
    }

    /// Writes the [`EndFile`] again when the log is next idle, in case it is damaged or deleted.
    pub(crate) fn renew_end_file(&self) {
        let shared = self.shared.clone();
        self.shared.host.worker.submit(Box::new(move || {
            let mut writer = shared.writer.lock();
            if let Err(fatal) = writer.record_end(true) {
                shared.fail(fatal);
            }
        }));
    }
}

/// The log of a member whose Raft does not run.
#[derive(Clone)]
pub(crate) struct StoppedLog {
    pub disk: Arc<dyn Disk>,
    pub options: WalOptions,
    pub owner: LogOwner,
}

#[derive(Clone, Copy)]
pub(crate) struct IntactLog {
    /// The index of the oldest state that the log continues.
    pub oldest_state: u64,
    /// The last entry that is known to be committed.
    pub committed: Option<pb::LogId>,
}

impl StoppedLog {
    /// Makes a start fail until the log is [replaced](StoppedLog::replace).
    pub(crate) fn invalidate(&self) -> Result<(), Fatal> {
        self.end_file().invalidate_log()
    }

    /// Fails if all segments are gone from a folder that is still the log's.
    pub(crate) fn check_exists(&self) -> Result<(), Fatal> {
        if wal::is_on(&*self.disk)? { Ok(()) } else { self.end_file().check(End::default()) }
    }

    /// `None` if the log is damaged or lacks entries.
    pub(crate) fn intact(&self) -> Result<Option<IntactLog>, Fatal> {
        let opened = self.open().and_then(|(wal, replay)| {
            self.end_file().check(End::of(&wal, &replay.base)).map(|()| replay.base)
        });
        let index = |id: Option<LogId>| id.map(|id| id.index);
        match opened {
            Ok(base) if base.owner.or(self.owner) != self.owner => Err(log_is_foreign(&*self.disk)),
            Ok(base) if base.vote.is_none() || index(base.committed) > index(base.last) => Ok(None),
            Ok(base) => Ok(Some(IntactLog {
                oldest_state: index(base.purged).unwrap_or(0),
                committed: base.committed.or(base.purged).map(Into::into),
            })),
            Err(fatal) if fatal.damage() == Some(Damage::Log) => Ok(None),
            Err(fatal) => Err(fatal),
        }
    }

    /// Makes an intact log continue the state at `applied`. Returns false if it has another entry
    /// there, from a deposed leader.
    pub(crate) fn fit(&self, applied: pb::LogId) -> Result<bool, Fatal> {
        let ((wal, Replay { base, index, highest, .. }), applied) =
            (self.open()?, LogId::from(applied));
        if base.last.is_some_and(|last| last.index >= applied.index) {
            return Ok(index.log_id(applied.index).or(base.purged) == Some(applied));
        }
        if base.vote.is_none_or(|vote| vote.leader_id.term < applied.leader_id.term) {
            let vote = [Request::Vote(abstention(applied))];
            Writer::new(wal, base, highest).write(
                vote.iter(),
                None,
                &Clock::stopped(),
                &Counters::default(),
            )?;
        }
        // At its start, openraft purges a log that ends before the state.
        Ok(base.last < Some(applied))
    }

    /// Replaces the log by an empty one after `applied`, once `install` has stored that state.
    /// After a crash in between, the next start finds the log damaged again.
    pub(crate) fn replace(
        &self,
        applied: pb::LogId,
        set: SetAside,
        install: impl FnOnce() -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        self.invalidate()?;
        install()?;
        wal::set_aside(&*self.disk, set)?;
        let (vote, last) = (Some(abstention(applied.into())), Some(applied.into()));
        let base = LogBase { vote, purged: last, last, committed: last, owner: self.owner };
        let wal =
            Wal::open(self.disk.clone(), self.options.clone(), &base.encode(), &mut |_| Ok(()))?;
        self.end_file().record(End::of(&wal, &base), true)
    }

    fn open(&self) -> Result<(Wal, Replay), Fatal> {
        self.check_exists()?;
        if !wal::is_on(&*self.disk)? {
            return Err(Fatal::Incomplete(log_is_empty(&*self.disk).to_string()));
        }
        replay::open(self.disk.clone(), self.options.clone(), self.owner)
    }

    fn end_file(&self) -> EndFile {
        EndFile::new(self.disk.clone(), self.owner)
    }
}

/// The member may already have voted in the term of `applied`, so it votes for no member in it.
fn abstention(applied: LogId) -> Vote {
    Vote::new(applied.leader_id.term, NO_MEMBER)
}
