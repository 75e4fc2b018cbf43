//! After a promotion: keeps the former primary fenced, for as long as it exists.

use std::future::pending;

use futures_util::future::join_all;

use super::client::Endpoint;
use super::context::{Context, POLL_INTERVAL, Problem};
use super::probe::Member;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::standby_stop::Cause;
use crate::api::coraclepb::{FenceReport, StandbyStop};
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::standby::Fencing;

/// What is at one of the former primary's endpoints.
enum Finding<'a> {
    FormerPrimary(Box<Member<'a>>),
    /// The former primary, which follows this cluster now, or has taken over from it.
    Successor,
}

/// Runs on the leader of a promoted cluster. It never returns.
pub(super) async fn run(context: &Context, term: u64) -> Result<(), Problem> {
    context.primary_lessor.start_lease_clock(term);
    let has_ended = || {
        let fencing = context.record().promotion.map(|promotion| promotion.fencing);
        fencing.is_none_or(|fencing| fencing == i32::from(Fencing::Ended))
    };
    let keep_fenced = async {
        loop {
            let problem = round(context, term).await.err();
            context.progress.lock().problem = problem.map(|it| it.to_string()).unwrap_or_default();
            context.runtime.sleep(POLL_INTERVAL).await;
        }
    };
    context.unless(has_ended, keep_fenced).await;
    context.progress.lock().answers_reads = false;
    context.report(String::new());
    pending().await
}

async fn round(context: &Context, term: u64) -> Result<(), Problem> {
    let findings = join_all(context.client.all().map(|it| identify(context, it))).await;
    // Without a quorum, etcd still serves serializable reads, but renews no lease.
    let is_etcd =
        |it: &Result<_, _>| matches!(it, Ok(Finding::FormerPrimary(it)) if it.coracle.is_none());
    context.progress.lock().answers_reads = findings.iter().any(is_etcd);
    let is_silent = |it: &Result<_, Problem>| matches!(it, Err(it) if it.is_unconnected());
    let (is_reached, mut worst) = (!findings.iter().all(is_silent), None);
    for finding in findings {
        match finding {
            Ok(Finding::FormerPrimary(member)) => return renew(context, term, &member).await,
            Ok(Finding::Successor) => return end(context, term).await,
            Err(problem @ Problem::Diverged(_)) => worst = Some(problem),
            Err(problem) => _ = worst.get_or_insert(problem),
        }
    }
    if let Some(Problem::Diverged(stop)) = &worst
        && has_same_id(stop)
        && !context.record().stop.as_ref().is_some_and(has_same_id)
    {
        context.propose(term, Step::Stop(stop.clone())).await?;
    }
    Err(match worst {
        Some(Problem::Diverged(stop)) => Problem::Retry(format!(
            "the cluster at the former primary's address has another history ({}), and is not \
             fenced",
            stop.detail
        )),
        _ if !is_reached => Problem::Retry(
            "the former primary does not respond; if it is gone for good, run `coracle ctl \
             standby stop-fencing`"
                .to_owned(),
        ),
        other => other.unwrap_or(Problem::Restart("there is no endpoint")),
    })
}

/// Fails unless `endpoint` has the history that this cluster followed.
async fn identify<'a>(context: &Context, endpoint: Endpoint<'a>) -> Result<Finding<'a>, Problem> {
    let (known, own_id) = (context.known_history(), context.identity.cluster_id);
    if let Some(status) = endpoint.standby_status().await?
        && status.cluster_id == known.cluster_id
        && status.primary_cluster_id == own_id
        // After a drill, the former primary's record names this cluster from the start.
        && (status.role().is_standby() && status.promotion.is_none()
            || status.promotion.is_some_and(|it| Some(it.fence) == context.standby().fenced_by()))
    {
        return Ok(Finding::Successor);
    }
    let mut member = Member::probe(endpoint).await?;
    member.check(context, &known).await?;
    let record = context.record();
    let is_proved = member.check_witnesses(known.revision, &record.witnesses).await?;
    // A rebuilt cluster passes the other checks once it has written and compacted enough.
    match record.stop.filter(|stop| !is_proved && has_same_id(stop)) {
        Some(stop) => Err(Problem::Diverged(stop)),
        None => Ok(Finding::FormerPrimary(Box::new(member))),
    }
}

fn has_same_id(stop: &StandbyStop) -> bool {
    stop.cause() != Cause::OtherCluster
}

async fn renew(context: &Context, term: u64, member: &Member<'_>) -> Result<(), Problem> {
    let (record, endpoint) = (context.record(), member.endpoint);
    let promotion = record.promotion.unwrap_or_default();
    // Once a standby has fenced this cluster, that one decides.
    if context.standby().fenced_by().is_some() {
        return Ok(());
    }
    let alarms = member.corrupt_alarms().await?;
    let has_alarm = alarms.contains(&record.fence);
    // A former primary reports only one fence, and rejoins only if that is the promotion's.
    for id in alarms.into_iter().filter(|id| has_alarm && record.abandoned_fences.contains(id)) {
        endpoint.corrupt_alarm(AlarmAction::Deactivate, id).await?;
    }
    let is_open = !endpoint.is_fenced().await?;
    let mut former_revision = member.revision();
    if is_open || !has_alarm {
        if let Finding::Successor = identify(context, endpoint).await? {
            return end(context, term).await;
        }
        if is_open && has_alarm {
            // etcd 3.5 acts only on the first alarm of a kind.
            for id in endpoint.corrupt_alarm(AlarmAction::Get, 0).await? {
                endpoint.corrupt_alarm(AlarmAction::Deactivate, id).await?;
                endpoint.corrupt_alarm(AlarmAction::Activate, id).await?;
            }
        }
        endpoint.corrupt_alarm(AlarmAction::Activate, record.fence).await?;
        if !endpoint.is_fenced().await? {
            let url = endpoint.url();
            return Err(Problem::Retry(format!(
                "the former primary at {url} ignores its fence; stop it"
            )));
        }
        former_revision = endpoint.read_revision(0).await?.revision;
    }
    let was_fenced = promotion.fencing == i32::from(Fencing::Fenced);
    let was_lifted = was_fenced && (is_open || former_revision > promotion.former_revision);
    if !was_fenced || was_lifted {
        let (endpoint, lost) = (endpoint.url(), former_revision - promotion.revision);
        match was_lifted {
            true => crate::log!(
                error,
                endpoint,
                lost,
                "the former primary's fence was lifted, and is renewed"
            ),
            false => crate::log!(warn, endpoint, lost, "fenced the former primary"),
        }
        let fencing = Fencing::Fenced.into();
        let report = FenceReport { fence: record.fence, fencing, was_lifted, former_revision };
        context.propose(term, Step::FenceReport(report)).await?;
    }
    Ok(())
}

/// Ends the fencing for good. An alarm that is raised stays.
pub(super) async fn end(context: &Context, term: u64) -> Result<(), Problem> {
    let (fence, fencing) = (context.record().fence, Fencing::Ended.into());
    context.propose(term, Step::FenceReport(FenceReport { fence, fencing, ..<_>::default() })).await
}
