//! The leader's work, which depends on the role: joining a primary, following it, or fencing it.

use std::time::Duration;

use coracle_api::standby::StandbyStatus;
use futures_util::future::join3;

use super::client::Endpoint;
use super::context::{Context, POLL_INTERVAL, Problem};
use super::probe::{Member, choose, probe_all};
use super::verify::Comparison;
use super::{fencing, files, session, switchover, verify};
use crate::api::coraclepb::StandbyBegin;
use crate::api::coraclepb::standby_begin::Data;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::standby_stop::Cause;
use crate::protocol;
use crate::standby::{StandbyRole, continuity, fence};

/// The first delay between attempts. It doubles up to [`POLL_INTERVAL`].
const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Bound the delay after a snapshot that was downloaded in vain, which doubles too.
const MIN_SEED_DELAY: Duration = Duration::from_millis(250);
const MAX_SEED_DELAY: Duration = Duration::from_mins(10);
/// The longest chain of standbys that is checked for a loop.
const MAX_UPSTREAM: usize = 8;

/// Runs until the node stops.
pub(super) async fn run(context: &Context) {
    files::remove_leftovers(context).await;
    loop {
        let changed = context.leader_state.changed();
        let role = context.leader_state.role();
        if !role.is_leader {
            changed.await;
            continue;
        }
        drop(changed);
        let work = async {
            context.consensus.wait_applied_after(role.term - 1).await;
            let term = role.term;
            let verify = async {
                loop {
                    handle(context, term, Problem::Diverged(verify::run(context, term).await))
                        .await;
                }
            };
            join3(lead(context, term), switchover::abort_orphans(context, term), verify).await
        };
        context.leader.while_leading(role.term, work).await;
    }
}

async fn lead(context: &Context, term: u64) {
    let (mut delay, mut proofs) = (MIN_RETRY_DELAY, verify::Backoff::default());
    let standby = context.standby();
    loop {
        let (role, began) = (standby.role(), context.clock.now());
        // A recovered standby first clears its mark, and a promoted one raises its revision.
        if role != StandbyRole::Joining && context.state.recoveries.is_pending() {
            context.runtime.sleep(MIN_RETRY_DELAY).await;
            continue;
        }
        let earlier_seeds = context.progress.lock().failed_seeds;
        let is_over = || match (role, standby.role()) {
            (StandbyRole::Seeding | StandbyRole::Following | StandbyRole::Switching, now) => {
                matches!(now, StandbyRole::Stopped | StandbyRole::Promoted)
            }
            (_, now) => now != role,
        };
        let work = async {
            match role {
                StandbyRole::None | StandbyRole::Promoted => fencing::run(context, term).await,
                StandbyRole::Joining => join_primary(context, term, &mut proofs).await,
                StandbyRole::Stopped => resume(context, term, &mut proofs).await,
                _ => session::run(context, term).await.map(|never| match never {}),
            }
        };
        let problem = match context.unless(is_over, work).await {
            None | Some(Ok(())) => {
                context.report(String::new());
                (delay, proofs) = (MIN_RETRY_DELAY, verify::Backoff::default());
                continue;
            }
            Some(Err(problem)) => problem,
        };
        handle(context, term, problem).await;
        let has_worked = context.clock.since(began) > POLL_INTERVAL * 5;
        delay = if has_worked { MIN_RETRY_DELAY } else { (delay * 2).min(POLL_INTERVAL) };
        let failed_seeds = context.progress.lock().failed_seeds;
        let pause = match failed_seeds > earlier_seeds {
            true => (MIN_SEED_DELAY * (1 << failed_seeds.min(16))).min(MAX_SEED_DELAY),
            false => delay,
        };
        context.unless(is_over, context.runtime.sleep(pause)).await;
    }
}

async fn handle(context: &Context, term: u64, problem: Problem) {
    match (problem, context.standby().role()) {
        (Problem::Restart(reason), _) => crate::log!(info, reason, "the standby starts over"),
        (Problem::Diverged(stop), StandbyRole::Following | StandbyRole::Switching) => {
            let reason = stop.describe();
            // Requests must not go to that cluster while the stop is being committed.
            context.progress.lock().checked_at = None;
            if context.propose(term, Step::Stop(stop)).await.is_ok() {
                crate::log!(error, reason, "the standby has stopped following its primary");
            }
        }
        // The stop's first evidence stays, unless it was only a wrong address.
        (Problem::Diverged(stop), StandbyRole::Stopped) => {
            let is_address = |cause| cause == Cause::OtherCluster;
            if context.record().stop.is_some_and(|it| is_address(it.cause()))
                && !is_address(stop.cause())
            {
                _ = context.propose(term, Step::Stop(stop)).await;
            }
        }
        // There is no copy to keep.
        (Problem::Diverged(stop), _) => {
            context.report(format!("the primary's history is inconsistent ({})", stop.detail));
        }
        (problem, _) => context.report(problem.to_string()),
    }
}

/// Probes a member of the primary, and checks that a standby can follow its cluster.
pub(super) async fn probe_source<'a>(
    context: &'a Context,
    endpoint: Endpoint<'a>,
) -> Result<Member<'a>, Problem> {
    let url = endpoint.url();
    // A former standby with `--standby-of` reports itself as joining from the moment it is fenced.
    // After an aborted switchover it is still the primary, and only a session lifts that fence.
    let is_fenced_primary = |status: &StandbyStatus| {
        status.role() == StandbyRole::Joining
            && fence::belongs_to(status.fenced_by, context.record().id)
    };
    if let Some(status) = endpoint.standby_status().await?.filter(|it| !is_fenced_primary(it)) {
        let mut upstream = [&[status.cluster_id][..], &status.upstream].concat();
        upstream.truncate(MAX_UPSTREAM);
        let is_loop = upstream.contains(&context.identity.cluster_id);
        if is_loop && context.standby().fenced_by().is_some() {
            return Err(Problem::Retry(format!("the standby at {url} has not taken over yet")));
        }
        context.progress.lock().upstream = upstream;
        if is_loop {
            return Err(Problem::Retry(format!(
                "{url} is this cluster, or follows it; set --standby-of to the primary's client \
                 URLs"
            )));
        }
        if matches!(
            status.role(),
            StandbyRole::Joining | StandbyRole::Seeding | StandbyRole::Stopped
        ) {
            return Err(Problem::Retry(format!(
                "the primary at {url} is itself a standby that does not follow its primary; run \
                 `coracle ctl standby status` there"
            )));
        }
    }
    let member = Member::probe(endpoint).await?;
    if member.coracle.is_none() {
        context.progress.lock().upstream = vec![member.seen.cluster_id];
    }
    Ok(member)
}

/// The best member of the primary that continues the standby's history.
pub(super) async fn find_primary(context: &Context, term: u64) -> Result<Member<'_>, Problem> {
    let known = &context.known_history();
    let probe = async |endpoint| {
        let mut member = probe_source(context, endpoint).await?;
        let is_successor =
            member.coracle.as_ref().is_some_and(|it| continuity::succeeds(known, it));
        // A standby without data has nothing to lose.
        if !is_successor && context.standby().role() != StandbyRole::Seeding {
            member.check(context, known).await?;
        }
        Ok(member)
    };
    let member = choose(probe_all(context, probe).await)?;
    if member.seen.cluster_id != known.cluster_id {
        let is_empty = context.standby().role() == StandbyRole::Seeding;
        begin(context, term, &member, if is_empty { Data::Empty } else { Data::Prefix }).await?;
    }
    Ok(member)
}

/// Makes this cluster a standby, if it is empty or its data comes from the primary's history.
async fn join_primary(
    context: &Context,
    term: u64,
    proofs: &mut verify::Backoff,
) -> Result<(), Problem> {
    let state = &context.state;
    let probed = probe_all(context, |endpoint| probe_source(context, endpoint)).await;
    let members = Vec::from_iter(probed.iter().flatten());
    if let Some(other) = members.iter().find(|it| it.seen.cluster_id != members[0].seen.cluster_id)
    {
        let mut urls = [members[0].endpoint.url(), other.endpoint.url()];
        urls.sort_unstable();
        return Err(Problem::Retry(format!(
            "{} belong to different clusters; list only the primary's members in --standby-of",
            urls.join(" and ")
        )));
    }
    let member = choose(probed)?;
    // The members of a new cluster first agree on their protocol.
    while !state.members.protocol.is_at_least(protocol::STANDBY) {
        if context.peers.local_uptime() > POLL_INTERVAL * 5 {
            let text = "not all members of this cluster run this release; start or upgrade them";
            return Err(Problem::Retry(text.to_owned()));
        }
        context.runtime.sleep(MIN_RETRY_DELAY).await;
    }
    let (fenced_by, revision) = (state.standby.fenced_by(), context.revision());
    let is_empty = revision == 1 && state.lessor.count() == 0 && state.auth.users().is_empty();
    let related = member.coracle.as_ref();
    let data =
        match related.and_then(|it| continuity::relation_to_successor(fenced_by, revision, it)) {
            Some(data) => data,
            None if is_empty && fenced_by.is_none() => Data::Empty,
            None if fenced_by.is_none()
                && revision > 1
                && is_prefix(context, &member, proofs).await? =>
            {
                Data::Prefix
            }
            None => {
                return Err(Problem::Retry(format!(
                    "this cluster has data that the primary at {} is not known to continue; remove \
                 --standby-of to keep it, or start the standby with empty data directories",
                    member.endpoint.url()
                )));
            }
        };
    begin(context, term, &member, data).await
}

async fn begin(
    context: &Context,
    term: u64,
    member: &Member<'_>,
    data: Data,
) -> Result<(), Problem> {
    let revision = context.revision();
    let saved_copy = match data {
        Data::Diverged => Some(files::save_copy(context, files::CopyKind::Diverged).await?),
        Data::Empty | Data::Prefix => context.record().saved_copy,
    };
    let (id, primary_cluster_id) = (context.random(), member.seen.cluster_id);
    let begin = StandbyBegin { id, primary_cluster_id, revision, data: data.into(), saved_copy };
    let primary = format!("{primary_cluster_id:x}");
    crate::log!(info, primary, revision, endpoint = member.endpoint.url(), "becoming a standby");
    context.propose(term, Step::Begin(begin)).await
}

/// Whether the primary's hash proves that it has all of this cluster's history.
async fn is_prefix(
    context: &Context,
    member: &Member<'_>,
    proofs: &mut verify::Backoff,
) -> Result<bool, Problem> {
    let revision = context.revision();
    if member.revision() < revision {
        return Ok(false);
    }
    let witnesses = context.or_stop(continuity::witnesses(&context.state.store))?;
    match member.check_witnesses(revision, &witnesses).await {
        Err(Problem::Diverged(_)) => return Ok(false),
        checked => _ = checked?,
    }
    if !proofs.is_due(context.clock.now()) {
        return Ok(false);
    }
    let compared = verify::compare(context, member.endpoint, revision).await?;
    proofs.record_failure(context.clock.now());
    Ok(compared == Comparison::Equal { revision })
}

/// Follows again if the right primary is back. One that has had another history must prove by its
/// hash that it is the right one: a wiped cluster passes all other checks once it has written and
/// compacted enough.
async fn resume(context: &Context, term: u64, proofs: &mut verify::Backoff) -> Result<(), Problem> {
    let was_other_cluster =
        context.record().stop.is_some_and(|it| it.cause() == Cause::OtherCluster);
    let member = find_primary(context, term).await?;
    if !was_other_cluster && !is_prefix(context, &member, proofs).await? {
        return Err(Problem::Retry(String::new()));
    }
    crate::log!(info, endpoint = member.endpoint.url(), "the primary continues the history again");
    context.propose(term, Step::Resume(context.revision())).await
}
