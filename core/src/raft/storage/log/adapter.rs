//! Implements openraft's storage traits, which depend on the runtime's type, for [`LogStore`].

use std::fmt::Debug;
use std::io;
use std::marker::PhantomData;
use std::ops::{Deref, RangeBounds};

use futures_util::stream::Stream;
use openraft::storage::{IOFlushed, LeaderBoundedStreamResult, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use super::{LogStore, read};
use crate::raft::types::{AsyncRuntime, Entry, LeaderId, LogId, TypeConfig, Vote};
use crate::trace::Event;

/// The log store as openraft sees it. Clones share one log, and each is also a reader.
pub struct RaftLog<R> {
    store: LogStore,
    runtime: PhantomData<fn() -> R>,
}

impl<R> RaftLog<R> {
    pub fn new(store: LogStore) -> RaftLog<R> {
        RaftLog { store, runtime: PhantomData }
    }
}

impl<R> Clone for RaftLog<R> {
    fn clone(&self) -> Self {
        RaftLog::new(self.store.clone())
    }
}

impl<R> Deref for RaftLog<R> {
    type Target = LogStore;

    fn deref(&self) -> &LogStore {
        &self.store
    }
}

impl<R: AsyncRuntime> RaftLogReader<TypeConfig<R>> for RaftLog<R> {
    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderId,
        range: RB,
    ) -> impl Stream<Item = LeaderBoundedStreamResult<TypeConfig<R>>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        read::leader_bounded_stream::<R>(self.store.clone(), leader, range)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        read::entries_stream(self, read::bounds(&range))
    }

    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.reader().read(range, usize::MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.state.lock().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.reader().read_for_replication(start..end).await
    }
}

impl<R: AsyncRuntime> RaftLogStorage<TypeConfig<R>> for RaftLog<R> {
    type LogReader = RaftLog<R>;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<R>>> {
        let state = self.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.index.purged(), last_log_id: state.index.last() })
    }

    async fn get_log_reader(&mut self) -> RaftLog<R> {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.store_vote(*vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        if state.committed != committed && committed.is_some() && !state.lacks_entries() {
            state.committed = committed;
            state.is_committed_dirty = true;
            let index = committed.map_or(0, |log_id| log_id.index);
            self.shared.host.trace.emit(|| Event::Committed { index });
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.shared.only_voter.record_append(&entries);
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            self.shared.host.trace.emit(|| Event::Appended {
                first: first.log_id.index,
                last: last.log_id.index,
                term: last.log_id.leader_id.term,
            });
            self.tracer().appended(&entries);
        }
        self.submit(Box::new(|result| callback.io_completed(result)), |state| state.append(entries))
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let after = last_log_id.map_or(0, |log_id| log_id.index);
        self.shared.host.trace.emit(|| Event::Truncated { after });
        self.submit_and_wait(|state| Ok(state.truncate(last_log_id))).await
    }

    /// Purges the log up to `log_id`. The purge becomes durable with the next batch. If there is a
    /// crash before that, openraft purges again.
    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.shared.host.trace.emit(|| Event::Purged { upto: log_id.index });
        self.submit(Box::new(drop), |state| Ok(state.purge(log_id)))
    }
}
