//! Copies revisions from watches of all keys.

use std::convert::Infallible;
use std::time::Duration;

use super::client::{Endpoint, Responses};
use super::context::{Context, Problem};
use super::probe::Member;
use crate::api::coraclepb::StandbyStop;
use crate::api::coraclepb::standby_command::Step;
use crate::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::api::mvccpb::Event;
use crate::error::Code;
use crate::notify::Notify;
use crate::platform::yield_now;
use crate::standby::assembler::{Assembler, revision_of};
use crate::standby::continuity::{self, Overlap};
use crate::standby::fragments::Fragments;
use crate::sync::Mutex;

/// The live watch is read ahead of the log by up to this much memory.
const BUFFER_BYTES: usize = 128 << 20;
/// etcd stops serving a watch from memory when it is not read. After this long, it is better
/// closed than left to reread its backlog.
const MAX_BLOCKED: Duration = Duration::from_secs(2);
/// How long the primary may take for a response from its history. A large revision takes seconds.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// A timeout that never ends an idle watch.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// A watch of all keys.
pub(super) struct Watch<'a> {
    endpoint: Endpoint<'a>,
    responses: Responses<'a, WatchResponse>,
    fragments: Fragments,
    /// The primary's revision when the watch was created.
    created_at: i64,
}

impl<'a> Watch<'a> {
    /// Opens a watch whose next response may take `timeout`.
    async fn open(
        member: &Member<'a>,
        start_revision: i64,
        timeout: Duration,
    ) -> Result<Watch<'a>, Problem> {
        let (key, range_end, endpoint) = ("\0".into(), "\0".into(), member.endpoint);
        // etcd's fragments are too slow; see `Fragments`.
        let fragment = member.coracle.is_some();
        let create =
            WatchCreateRequest { key, range_end, start_revision, fragment, ..<_>::default() };
        let mut responses = endpoint.watch(create);
        let created = responses.expect_next().await?;
        endpoint.check_not_canceled(&created)?;
        responses.set_timeout(timeout);
        let created_at = created.header.unwrap_or_default().revision;
        Ok(Watch { endpoint, responses, fragments: Fragments::default(), created_at })
    }

    async fn next(&mut self, context: &Context) -> Result<WatchResponse, Problem> {
        if self.fragments.is_empty() {
            self.fragments = match self.responses.expect_encoded().await {
                Err(failure) if failure.has_code(Code::OutOfRange) => {
                    context.progress.lock().needs_snapshot = true;
                    return Err(Problem::Restart("a watch response exceeds its bound"));
                }
                response => Fragments::new(response?),
            };
        } else {
            yield_now().await;
        }
        let invalid = |error| Problem::Retry(format!("the primary's watch is invalid: {error}"));
        let response = self.fragments.next().map_err(invalid)?;
        self.endpoint.check_not_canceled(&response).map(|()| response)
    }
}

/// Fails if an old etcd may have left deletes out of `events`, which it has read from its history.
async fn check_not_compacted(endpoint: Endpoint<'_>, events: &[Event]) -> Result<(), Problem> {
    let Some(first) = events.first().map(revision_of) else { return Ok(()) };
    match endpoint.compaction_after(first - 1).await? {
        Some(_) => Err(Problem::Restart("the primary has compacted past the standby")),
        None => Ok(()),
    }
}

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
    let mut watch = Watch::open(member, last, HISTORY_TIMEOUT).await?;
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
        if member.drops_compacted_deletes() {
            check_not_compacted(endpoint, &new).await?;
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
    pub max_backlog: i64,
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
        LiveWatch { context, max_backlog, buffer, has_events, has_room }
    }

    pub(super) async fn open<'m>(&self, member: &Member<'m>) -> Result<Watch<'m>, Problem> {
        let watch = Watch::open(member, 0, IDLE_TIMEOUT).await?;
        *self.buffer.lock() = Buffer::new(self.context, watch.created_at);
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
    pub(super) async fn receive(&self, mut watch: Watch<'_>, drops_deletes: bool) {
        let end = loop {
            if let Err(end) = self.receive_next(&mut watch, drops_deletes).await {
                break end;
            }
        };
        self.buffer.lock().end = Some(end);
        self.has_events.notify();
    }

    async fn receive_next(
        &self,
        watch: &mut Watch<'_>,
        drops_deletes: bool,
    ) -> Result<(), Problem> {
        let WatchResponse { header, events, fragment, .. } = watch.next(self.context).await?;
        let current = header.unwrap_or_default().revision;
        if drops_deletes && events.first().is_some_and(|first| revision_of(first) < current) {
            check_not_compacted(watch.endpoint, &events).await?;
        }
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
        let is_cheap = fragment || self.max_backlog == i64::MAX;
        match is_cheap
            || (current - received <= self.max_backlog && clock.since(began) < MAX_BLOCKED)
        {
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
