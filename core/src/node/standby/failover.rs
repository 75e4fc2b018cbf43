//! Promotes a standby whose primary is lost.

use coracle_api::standby::{StandbyControlRequest, StandbyControlResponse, StandbyStatus};
use futures_util::future::join_all;

use super::client::Endpoint;
use super::context::{Context, Problem};
use super::probe::Member;
use super::switchover;
use crate::api::coraclepb::StandbyPromote;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::standby_stop::Cause;
use crate::standby::{Passwords, StandbyRole, continuity, fence};

pub(super) async fn run(
    context: &Context,
    term: u64,
    request: StandbyControlRequest,
) -> Result<StandbyControlResponse, Problem> {
    let mut response = StandbyControlResponse::default();
    if !request.force {
        let checks = context.client.all().map(|endpoint| obstacle_at(context, endpoint));
        response.obstacles.extend(join_all(checks).await.into_iter().flatten().next());
    }
    let record = context.record();
    if record.passwords() != Passwords::Current {
        let text = "the last changes of passwords have not been copied; set those passwords again";
        response.warnings.push(text.to_owned());
    }
    if has_other_history(context) {
        let text = "the cluster at the primary's address has another history, and is not fenced";
        response.warnings.push(text.to_owned());
    }
    response.warnings.extend(switchover::own_quota_problem(context));
    if request.dry_run || !response.obstacles.is_empty() {
        return Ok(response);
    }
    let promote = StandbyPromote {
        fence: fence::new(record.id, context.random()),
        is_failover: true,
        primary_revision: context.status().primary_revision,
        unix_millis: context.cluster_clock.cluster_time(),
        leases: None,
    };
    context.propose(term, Step::Promote(promote)).await.map(|()| response)
}

/// Whether the standby has stopped because the primary was replaced. If only their hashes differ,
/// the standby may be the one that is wrong.
fn has_other_history(context: &Context) -> bool {
    context.record().stop.is_some_and(|stop| stop.cause() != Cause::OtherHash)
}

/// Why the member at `endpoint` rules a failover out; `None` if it is lost, or is no longer the
/// primary.
async fn obstacle_at(context: &Context, endpoint: Endpoint<'_>) -> Option<String> {
    let reached = async {
        endpoint.standby_status().await?;
        endpoint.read_revision(0).await
    };
    let examined = match reached.await {
        Err(failure) if failure.is_unreachable() => return None,
        Err(failure) => Err(failure.into()),
        Ok(_) => examine(context, endpoint).await,
    };
    match examined {
        Ok(obstacle) => obstacle,
        Err(Problem::Diverged(_)) => None,
        Err(problem) => Some(format!(
            "a server responds at {}, and may be the working primary, but cannot be checked \
             ({problem}); correct that, stop it, or pass --force",
            endpoint.url()
        )),
    }
}

async fn examine(context: &Context, endpoint: Endpoint<'_>) -> Result<Option<String>, Problem> {
    let (url, known) = (endpoint.url(), context.known_history());
    let witnesses = context.or_stop(continuity::witnesses(&context.state.store))?;
    let is_unchanged = context.revision() == known.revision;
    let mut member = Member::probe(endpoint).await?;
    let is_successor =
        |it: &StandbyStatus| it.primary_cluster_id == known.cluster_id && it.promotion.is_some();
    if member.coracle.as_ref().is_some_and(is_successor) {
        let text =
            format!("the standby at {url} has taken over from the primary; use that cluster");
        return Ok(Some(text));
    }
    member.check(context, &known).await?;
    if is_unchanged {
        member.check_witnesses(known.revision, &witnesses).await?;
    }
    let record = context.record();
    let mut fences = member.corrupt_alarms().await?;
    fences.retain(|id| fence::is_fence(*id) && !record.abandoned_fences.contains(id));
    Ok(match &fences[..] {
        // It has compacted what would show its other history.
        [] if has_other_history(context) => None,
        [] if record.role() == StandbyRole::Stopped => Some(format!(
            "the primary at {url} works, and only its hash differs; if its data is the corrupt \
             one, pass --force"
        )),
        [] => Some(format!(
            "the primary at {url} works, and continues this standby's history; use `coracle ctl \
             standby switchover`, which loses nothing"
        )),
        _ if fences.iter().all(|id| fence::belongs_to(*id, record.id)) => None,
        _ => Some(format!("another standby has fenced the primary at {url}; use that cluster")),
    })
}
