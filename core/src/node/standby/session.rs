//! Follows one member of the primary until a call fails.
//!
//! A session first opens a watch at the primary's current revision, which etcd serves from memory.
//! It buffers that watch while it fills the distance, from a second watch or from a snapshot. A
//! single watch from the standby's revision would get only 1,000 revisions per 100 ms, and so would
//! never reach a busy primary.
//!
//! Compactions, leases and users are copied only after the history has been checked, and from the
//! same member. Otherwise a wiped primary could, for example, disable authentication here.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, select, select_all};

use super::context::{Context, POLL_INTERVAL, Problem};
use super::probe::Member;
use super::stream::{self, LiveWatch};
use super::watch::ETCD_BATCH;
use super::{accounts, lead, leases, seeding};
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{PrimaryPosition, StagedPublication};
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::standby::{StandbyRole, continuity, fence};

/// etcd rereads a lagging watcher's whole backlog for each 1,000 revisions that it sends, and
/// blocks writes meanwhile. Beyond these sizes, a snapshot hurts it less.
const MAX_BACKLOG_REVISIONS: i64 = 20_000;
const MAX_BACKLOG_BYTES: i64 = 64 << 20;
/// How long the live watch may be silent although the primary has newer revisions.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(context: &Context, term: u64) -> Result<Infallible, Problem> {
    // The lease clock may run from before the cluster became a standby. It restarts at a promotion.
    context.state.lessor.record_elected(term, context.clock.now());
    if context.record().staged_attempt != 0 {
        context.propose(term, Step::Discard(true)).await?;
    }
    let began = context.clock.now();
    let mut member = lead::find_primary(context, term).await?;
    context.record_sighting(member.revision(), began);
    context.progress.lock().version = member.product();
    let live = &LiveWatch::new(context, max_backlog(context, &member));
    let watch = live.open(&member).await?;
    let endpoint = member.endpoint;
    let follow = async {
        catch_up(context, term, &mut member, live).await?;
        check_fences(context, &member).await?;
        let _verified = Verified::new(context, &member);
        let tasks = [
            live.replicate(term).boxed(),
            poll(context, term, member, live).boxed(),
            leases::run(context, term, endpoint).boxed(),
            accounts::run(context, term, endpoint).boxed(),
            accounts::refresh_passwords(context, term, endpoint).boxed(),
            accounts::revoke_doubtful_tokens(context, term).boxed(),
        ];
        select_all(tasks).await.0
    };
    match select(pin!(follow), pin!(live.receive(watch))).await {
        Either::Left((ended, _)) => ended,
        // The session still applies what it has received.
        Either::Right(((), follow)) => follow.await,
    }
}

/// Publishes the session's endpoint for as long as the session lasts.
struct Verified<'a>(&'a Context);

impl<'a> Verified<'a> {
    fn new(context: &'a Context, member: &Member<'_>) -> Verified<'a> {
        let (endpoint, revision) = (member.endpoint, context.revision());
        crate::log!(info, endpoint = endpoint.url(), revision, "following the primary");
        let mut progress = context.progress.lock();
        (progress.endpoint, progress.verified) = (Some(endpoint.index), Some(endpoint.index));
        Verified(context)
    }
}

impl Drop for Verified<'_> {
    fn drop(&mut self) {
        self.0.progress.lock().verified = None;
    }
}

/// The most revisions that the standby reads from a watch that lags.
fn max_backlog(context: &Context, member: &Member<'_>) -> i64 {
    if member.coracle.is_some() {
        return i64::MAX;
    }
    if member.status.db_size_in_use <= MAX_BACKLOG_BYTES {
        return MAX_BACKLOG_REVISIONS;
    }
    let store = &context.state.store;
    let changes = member.revision() - store.compact_revision() + store.key_count() as i64;
    let change_bytes = member.status.db_size_in_use / changes.max(1);
    (MAX_BACKLOG_BYTES / change_bytes.max(1)).clamp(ETCD_BATCH, MAX_BACKLOG_REVISIONS)
}

/// Checks the history, and brings the standby to the revision at which `live` begins.
async fn catch_up(
    context: &Context,
    term: u64,
    member: &mut Member<'_>,
    live: &LiveWatch<'_>,
) -> Result<(), Problem> {
    if context.standby().role() == StandbyRole::Seeding {
        return seeding::run(context, term, member).await;
    }
    let (after, own_compaction) = (context.revision(), context.state.store.compact_revision());
    let compaction =
        member.endpoint.compaction_after(own_compaction).await?.unwrap_or(own_compaction);
    let promotion = member.coracle.as_ref().and_then(continuity::promotion_of);
    if promotion.is_some_and(|it| it.revision == after && it.raised_revision == compaction)
        && compaction > after
    {
        // A failover has skipped these revisions, so there is nothing to copy.
        let (revision, compact_revision) = (compaction, compaction);
        let skip = StagedPublication { after, revision, compact_revision, ..<_>::default() };
        context.propose(term, Step::Publish(skip)).await?;
    }
    let revision = context.revision();
    let is_far_behind =
        compaction > revision || live.start() - revision > max_backlog(context, member);
    if is_far_behind || context.progress.lock().needs_snapshot {
        seeding::run(context, term, member).await?;
        context.progress.lock().needs_snapshot = false;
        return Ok(());
    }
    stream::catch_up(context, term, member, compaction == revision, live.start()).await
}

/// Records the primary's position, copies its compactions, and disarms abandoned fences.
async fn poll(
    context: &Context,
    term: u64,
    mut member: Member<'_>,
    live: &LiveWatch<'_>,
) -> Result<Infallible, Problem> {
    let store = &context.state.store;
    let mut pending_compaction = None;
    loop {
        let (known, began) = (context.known_history(), context.clock.now());
        if member.seen.position.is_standby {
            member.coracle = member.endpoint.standby_status().await?;
        }
        member.refresh().await?;
        member.check(context, &known).await?;
        context.record_sighting(member.revision(), began);
        live.max_backlog.store(max_backlog(context, &member), Ordering::Relaxed);
        if member.revision() <= context.revision() {
            live.expect_events();
        } else if live.silence() > STALL_TIMEOUT {
            let url = member.endpoint.url();
            return Err(Problem::Retry(format!("the watch at {url} no longer sends events")));
        }
        let position = member.seen.position;
        // An idle primary's index rises with each poll, which is not worth an entry.
        let essence = |it: PrimaryPosition| PrimaryPosition { index: 0, ..it };
        if known.position.map(essence) != Some(essence(position)) {
            context.propose(term, Step::Position(position)).await?;
        }
        // A standby that lags keeps a compaction until it has reached it, because the primary's
        // newest one may always be ahead.
        if pending_compaction.is_none() {
            pending_compaction = member.endpoint.compaction_after(store.compact_revision()).await?;
        }
        if let Some(revision) = pending_compaction.take_if(|it| *it <= context.revision()) {
            context.propose(term, Step::Compact(revision)).await?;
        }
        check_fences(context, &member).await?;
        context.runtime.sleep(POLL_INTERVAL).await;
    }
}

async fn check_fences(context: &Context, member: &Member<'_>) -> Result<(), Problem> {
    let (alarms, record) = (member.corrupt_alarms().await?, context.record());
    let mut problem = String::new();
    for id in alarms.into_iter().filter(|id| fence::is_fence(*id) && *id != record.fence) {
        if record.abandoned_fences.contains(&id) {
            member.endpoint.corrupt_alarm(AlarmAction::Deactivate, id).await?;
            crate::log!(
                info,
                fence = format!("{id:x}"),
                "lifted the fence of an aborted switchover"
            );
        } else if fence::belongs_to(id, record.id) {
            problem = "this standby, or a copy of it, has fenced the primary and may have been \
                       promoted; continue from it with `coracle ctl standby failover`"
                .to_owned();
        } else {
            problem = "another standby has fenced the primary; restart the members with that \
                       cluster's client URLs in --standby-of"
                .to_owned();
        }
    }
    {
        let mut progress = context.progress.lock();
        progress.has_foreign_fence = !problem.is_empty();
        progress.checked_at.take_if(|_| !problem.is_empty());
    }
    context.report(problem);
    Ok(())
}
