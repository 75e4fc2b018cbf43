//! Promotes a standby without losing a write or failing a request.
//!
//! 1. The leader checks that nothing is in the way, and commits its intent. Members hold new writes
//!    from then on.
//! 2. It fences the primary. The primary's log orders each forwarded write before the fence, so
//!    that the standby receives it, or after it, so that it is rejected and its member holds it.
//! 3. It reads the final revision, leases and users, and applies up to there.
//! 4. It commits the promotion, after which the members execute the held writes themselves.
//!
//! After any failure, the leader or its successor commits an abort, and only then lifts the fence.

use std::time::Duration;

use coracle_api::standby::{StandbyControlRequest, StandbyControlResponse};
use futures_util::future::{select_ok, try_join3};

use super::client::Endpoint;
use super::context::{Context, POLL_INTERVAL, Problem};
use super::probe::Member;
use super::{accounts, direct_clients, leases};
use crate::api::coraclepb::StandbyPromote;
use crate::api::coraclepb::standby_command::Step;
use crate::api::etcdserverpb::AlarmType;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::standby::{Passwords, StandbyRole, fence};

/// The longest lag with which a switchover begins.
const MAX_LAG: Duration = Duration::from_secs(1);
/// How long writes are held before the switchover is aborted: less than clients' usual timeouts.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// How long the checks wait for a standby that is about to be ready.
const READINESS_TIMEOUT: Duration = Duration::from_secs(10);
/// The share of its quota above which a cluster counts as full, in percent.
const FULL_PERCENT: i64 = 90;

pub(super) async fn run(
    context: &Context,
    term: u64,
    request: StandbyControlRequest,
) -> Result<StandbyControlResponse, Problem> {
    let mut response = StandbyControlResponse::default();
    let Some(endpoint) = wait_until_ready(context, &mut response.obstacles).await else {
        return Ok(response);
    };
    let duration = Some(Duration::from_millis(request.observe_millis)).filter(|it| !it.is_zero());
    let findings = direct_clients::observe(context, term, endpoint, duration).await?;
    (response.obstacles, response.warnings) = (findings.obstacles, findings.warnings);
    let Some(endpoint) = wait_until_ready(context, &mut response.obstacles).await else {
        return Ok(response);
    };
    check_primary(context, &Member::probe(endpoint).await?, &mut response).await?;
    if request.dry_run || !response.obstacles.is_empty() {
        return Ok(response);
    }
    // Copy the new leases now, so that few are left for the pause.
    let listed = leases::list(endpoint).await?;
    leases::propose(context, term, leases::changes(context, endpoint, &listed, Vec::new()).await?)
        .await?;

    let (fence, began) = (fence::new(context.record().id, context.random()), context.clock.now());
    let switched = context.runtime.timeout(MAX_PAUSE, switch(context, term, endpoint, fence)).await;
    let too_slow = || Problem::Retry(format!("it took more than {}", humanize_duration(MAX_PAUSE)));
    if let Err(problem) = switched.unwrap_or_else(|_| Err(too_slow())) {
        // The abort follows the promotion in the log, if that was proposed.
        abort(context, term, fence).await;
        if !context.is_promoted() {
            return Err(Problem::Retry(format!("the switchover was undone, because {problem}")));
        }
    }
    response.pause_micros = context.clock.since(began).as_micros() as u64;
    Ok(response)
}

/// Waits briefly until the standby itself is ready, and adds what is still in the way to
/// `obstacles`. Returns the endpoint that it follows, if any.
async fn wait_until_ready<'a>(
    context: &'a Context,
    obstacles: &mut Vec<String>,
) -> Option<Endpoint<'a>> {
    let deadline = context.clock.now() + READINESS_TIMEOUT;
    let is_stopped = || {
        context.standby().role() == StandbyRole::Stopped
            || context.progress.lock().has_foreign_fence
    };
    while !own_obstacles(context).is_empty() && context.clock.now() < deadline && !is_stopped() {
        context.runtime.sleep(POLL_INTERVAL / 10).await;
    }
    let (found, endpoint) = (own_obstacles(context), context.progress.lock().verified);
    let is_ready = found.is_empty();
    obstacles.extend(found);
    endpoint.filter(|_| is_ready).map(|index| context.client.at(index))
}

fn own_obstacles(context: &Context) -> Vec<String> {
    let (status, mut obstacles) = (context.status(), Vec::new());
    if !status.is_connected || context.progress.lock().verified.is_none() {
        let cause = if status.problem.is_empty() { "it is catching up" } else { &status.problem };
        return vec![format!("the standby does not follow its primary: {cause}")];
    }
    let lag = Duration::from_millis(status.lag_millis);
    if lag > MAX_LAG {
        obstacles.push(format!(
            "the standby lags by {}; wait until it has caught up",
            humanize_duration(lag)
        ));
    }
    if status.verified.is_none() {
        obstacles.push(
            "the standby's hash has not been compared with the primary's yet; wait".to_owned(),
        );
    }
    if status.passwords() != Passwords::Current {
        obstacles.push("the primary's latest passwords have not been copied yet; wait".to_owned());
    }
    obstacles
}

fn is_full(size: i64, quota: i64) -> bool {
    size > quota / 100 * FULL_PERCENT
}

/// Why this cluster would reject writes after its promotion.
pub(super) fn own_quota_problem(context: &Context) -> Option<String> {
    let state = &context.state;
    let (size, quota) = (state.backend.size_in_use() as i64, state.quota.bytes());
    let has_alarm = !state.alarms.list(AlarmType::None).is_empty();
    let text = "the standby has an alarm or is near its own quota, and would reject writes; raise \
                --quota-backend-bytes, and see `coracle ctl alarm list`";
    (has_alarm || (quota > 0 && is_full(size, quota))).then(|| text.to_owned())
}

async fn check_primary(
    context: &Context,
    member: &Member<'_>,
    StandbyControlResponse { obstacles, warnings, .. }: &mut StandbyControlResponse,
) -> Result<(), Problem> {
    let status = &member.status;
    let near_quota = |adverb| {
        format!(
            "the primary, at {}, {adverb} near its quota, and NOSPACE can lift a fence; compact \
             and defragment it",
            humanize_bytes(status.db_size.unsigned_abs())
        )
    };
    if status.errors.iter().any(|it| it.contains("NOSPACE")) {
        let text = "the primary has the alarm NOSPACE, whose end can lift a fence; compact and \
                    defragment it, and disarm that alarm";
        obstacles.push(text.to_owned());
    } else if status.db_size_quota > 0 {
        obstacles.extend(is_full(status.db_size, status.db_size_quota).then(|| near_quota("is")));
    } else if status.db_size <= DEFAULT_QUOTA_BYTES && is_full(status.db_size, DEFAULT_QUOTA_BYTES)
    {
        // Before 3.6, etcd does not report its quota.
        warnings.push(near_quota("may be"));
    }
    obstacles.extend(own_quota_problem(context));
    if member.seen.position.is_standby {
        obstacles.push("the primary is itself a standby; switch that one over first".to_owned());
    }
    let abandoned = context.record().abandoned_fences;
    let alarms = member.corrupt_alarms().await?;
    obstacles.extend(alarms.into_iter().find(|id| !abandoned.contains(id)).map(describe_alarm));
    Ok(())
}

fn describe_alarm(id: u64) -> String {
    match fence::is_fence(id) {
        true => format!("another switchover has fenced the primary, with the alarm {id:x}"),
        false => {
            format!("the primary has a CORRUPT alarm for its member {id:x}; repair that first")
        }
    }
}

async fn switch(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
    fence: u64,
) -> Result<(), Problem> {
    context.propose(term, Step::Intend(fence)).await?;
    crate::log!(info, fence = format!("{fence:x}"), "fencing the primary for a switchover");
    endpoint.corrupt_alarm(AlarmAction::Activate, fence).await?;
    // Of two standbys that raise their alarms together, at least one sees the other's.
    let (alarms, is_fenced, header) = try_join3(
        endpoint.corrupt_alarm(AlarmAction::Get, 0),
        endpoint.is_fenced(),
        endpoint.read_revision(0),
    )
    .await?;
    let record = context.record();
    if let Some(id) =
        alarms.iter().find(|id| **id != fence && !record.abandoned_fences.contains(id))
    {
        return Err(Problem::Retry(describe_alarm(*id)));
    }
    if !is_fenced || !alarms.contains(&fence) || header.cluster_id != record.primary_cluster_id {
        return Err(Problem::Retry("the primary still accepts writes".to_owned()));
    }
    let final_leases = async {
        // The member has applied the fence, so its list is final. The leases are compared only
        // now, because the last revisions may name new ones.
        let listed = leases::list(endpoint).await?;
        context.wait_until(|| context.revision() >= header.revision).await;
        Ok(leases::changes(context, endpoint, &listed, Vec::new()).await?)
    };
    let compaction = endpoint.compaction_after(context.state.store.compact_revision());
    let (leases, (), compaction) =
        try_join3(final_leases, accounts::copy(context, term, endpoint, Vec::new()), compaction)
            .await?;
    if let Some(revision) = compaction {
        context.propose(term, Step::Compact(revision)).await?;
    }
    if context.record().passwords() != Passwords::Current {
        return Err(Problem::Retry(
            "users have changed at the primary meanwhile; retry".to_owned(),
        ));
    }
    let promote = StandbyPromote {
        fence,
        is_failover: false,
        primary_revision: header.revision,
        unix_millis: context.cluster_clock.cluster_time(),
        leases: Some(leases),
    };
    context.propose(term, Step::Promote(promote)).await
}

/// Aborts the switchover under `fence`, unless it is complete, and then lifts the fence. If that
/// fails, a later session does it.
async fn abort(context: &Context, term: u64, fence: u64) {
    while let Err(Problem::Retry(_)) = context.propose(term, Step::Abort(fence)).await {
        context.runtime.sleep(POLL_INTERVAL / 10).await;
    }
    if context.record().abandoned_fences.contains(&fence) {
        crate::log!(warn, fence = format!("{fence:x}"), "aborted a switchover");
        let disarms =
            context.client.all().map(|it| it.corrupt_alarm(AlarmAction::Deactivate, fence));
        _ = select_ok(Vec::from_iter(disarms.map(Box::pin))).await;
    }
}

/// Aborts each switchover that no command of this leader is running.
pub(super) async fn abort_orphans(context: &Context, term: u64) {
    let is_switching = || context.standby().role() == StandbyRole::Switching;
    loop {
        context.wait_until(is_switching).await;
        let idle = context.command_lock.lock().await;
        // A recovered state may lack the promotion; clearing its mark ends the switchover.
        if is_switching() && !context.state.recoveries.is_pending() {
            abort(context, term, context.record().fence).await;
        }
        drop(idle);
        context.runtime.sleep(POLL_INTERVAL / 10).await;
    }
}
