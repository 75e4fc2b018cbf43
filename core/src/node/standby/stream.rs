//! Copies revisions from watches of all keys.

use std::convert::Infallible;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use super::context::{Context, Problem};
use super::probe::Member;
use super::watch::{Source, Tail, Watch};
use crate::api::coraclepb::StandbyStop;
use crate::api::coraclepb::standby_command::Step;
use crate::api::etcdserverpb::WatchResponse;
use crate::notify::Notify;
use crate::standby::assembler::{Assembler, revision_of};
use crate::standby::continuity::{self, Overlap};
use crate::sync::Mutex;

/// The live watch is read ahead of the log by up to this much memory.
const BUFFER_BYTES: usize = 128 << 20;
/// etcd stops serving a watch from memory when it is not read. After this long, it is better
/// closed than left to reread its backlog.
const MAX_BLOCKED: Duration = Duration::from_secs(2);

/// Watches from the standby's last revision, which must be the primary's too, and applies the
/// revisions up to `until`. If the primary `is_compacted` at that last revision, it may have
/// dropped some of its events, so the keys are compared instead.
pub(super) async fn catch_up(
    context: &Context,
    term: u64,
    member: &Member<'_>,
    is_compacted: bool,
    until: i64,
) -> Result<(), Problem> {
    let (store, last, endpoint) = (&context.state.store, context.revision(), member.endpoint);
    if is_compacted {
        member.check_witnesses(last, &context.or_stop(continuity::witnesses(store))?).await?;
    }
    // The first revision has no events.
    let mut overlap = (!is_compacted && last > 1).then(|| Overlap::new(last));
    if overlap.is_none() && last >= until {
        return Ok(());
    }
    let mut watch = Watch::open(Source::new(member), Some(last)).await?;
    let mut assembler = Assembler::new(last, context.config.limits.step_keys, context.random());
    loop {
        let WatchResponse { mut events, fragment, .. } = watch.next(context).await?;
        let new = events.split_off(events.partition_point(|event| revision_of(event) <= last));
        if let Some(comparison) = overlap.as_mut().filter(|_| !events.is_empty() || !new.is_empty())
        {
            let is_last = !fragment || !new.is_empty();
            if !context.or_stop(comparison.matches(store, &events, is_last))? {
                return Err(match endpoint.compaction_after(last - 1).await? {
                    Some(_) => Problem::Restart("the primary has compacted the overlap"),
                    None => Problem::Diverged(StandbyStop::other_history(last)),
                });
            }
            overlap.take_if(|_| is_last);
        }
        assembler.push(new, fragment)?;
        while let Some(step) = assembler.next_step() {
            context.propose(term, step).await?;
        }
        if overlap.is_none() && !fragment && context.revision() >= until {
            return Ok(());
        }
    }
}

/// A watch from the primary's current revision, with the events that wait to be proposed.
pub(super) struct LiveWatch<'a> {
    context: &'a Context,
    /// The watch is closed if it lags by more revisions.
    pub max_backlog: AtomicI64,
    buffer: Mutex<Buffer>,
    has_events: Notify,
    has_room: Notify,
}

struct Buffer {
    /// The revision after which the watch began.
    start: i64,
    assembler: Assembler,
    received_at: Duration,
    /// Why the watch has ended.
    end: Option<Problem>,
}

impl<'a> LiveWatch<'a> {
    pub(super) fn new(context: &'a Context, max_backlog: i64) -> LiveWatch<'a> {
        let buffer = Mutex::new(Buffer::new(context, 0));
        let (has_events, has_room) = Default::default();
        LiveWatch { context, max_backlog: max_backlog.into(), buffer, has_events, has_room }
    }

    pub(super) async fn open<'m>(&self, member: &Member<'m>) -> Result<Tail<'m>, Problem> {
        let watch = Tail::open(Source::new(member)).await?;
        *self.buffer.lock() = Buffer::new(self.context, watch.revision());
        Ok(watch)
    }

    pub(super) fn start(&self) -> i64 {
        self.buffer.lock().start
    }

    /// For how long nothing has been received, although there was room.
    pub(super) fn silence(&self) -> Duration {
        let buffer = self.buffer.lock();
        match buffer.assembler.buffered_bytes() < BUFFER_BYTES {
            true => self.context.clock.since(buffer.received_at),
            false => Duration::ZERO,
        }
    }

    /// Counts the silence from now on. The primary had no newer revisions until shortly before.
    pub(super) fn expect_events(&self) {
        self.buffer.lock().received_at = self.context.clock.now();
    }

    /// Fills the buffer until the watch ends.
    pub(super) async fn receive(&self, mut watch: Tail<'_>) {
        let end = loop {
            if let Err(end) = self.receive_next(&mut watch).await {
                break end;
            }
        };
        self.buffer.lock().end = Some(end);
        self.has_events.notify();
    }

    async fn receive_next(&self, watch: &mut Tail<'_>) -> Result<(), Problem> {
        let WatchResponse { header, events, fragment, .. } = watch.next(self.context).await?;
        let current = header.unwrap_or_default().revision;
        let (clock, is_full) =
            (&self.context.clock, || self.buffer.lock().assembler.buffered_bytes() >= BUFFER_BYTES);
        let received = {
            let mut buffer = self.buffer.lock();
            buffer.received_at = clock.now();
            buffer.assembler.push(events, fragment)?;
            buffer.assembler.received()
        };
        self.has_events.notify();
        let began = clock.now();
        while is_full() {
            self.has_room.notified().await;
        }
        // A large revision is read to its end, because the next session would have to start over.
        let max_backlog = self.max_backlog.load(Ordering::Relaxed);
        let is_cheap = fragment || max_backlog == i64::MAX;
        match is_cheap || (current - received <= max_backlog && clock.since(began) < MAX_BLOCKED) {
            true => Ok(()),
            false => Err(Problem::Restart("the watch lags so far that it would slow the primary")),
        }
    }

    /// Proposes the buffered revisions, one entry at a time, until the watch has ended.
    pub(super) async fn replicate(&self, term: u64) -> Result<Infallible, Problem> {
        let context = self.context;
        self.buffer.lock().assembler.skip_through(context.revision());
        loop {
            self.has_room.notify();
            let (step, end) = {
                let mut buffer = self.buffer.lock();
                let step = buffer.assembler.next_step();
                let end = buffer.end.take_if(|_| step.is_none());
                (step, end)
            };
            let Some(step) = step else {
                end.map_or(Ok(()), Err)?;
                self.has_events.notified().await;
                continue;
            };
            let (leases, is_staged) =
                (context.state.lessor.count(), matches!(step, Step::Stage(_)));
            context.propose(term, step).await?;
            if !is_staged && context.state.lessor.count() > leases {
                context.has_new_leases.notify();
            }
        }
    }
}

impl Buffer {
    fn new(context: &Context, start: i64) -> Buffer {
        let assembler = Assembler::new(start, context.config.limits.step_keys, context.random());
        Buffer { start, assembler, received_at: context.clock.now(), end: None }
    }
}
