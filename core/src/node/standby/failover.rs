//! Promotes a standby whose primary is lost.

use coracle_api::standby::{StandbyControlRequest, StandbyControlResponse};
use futures_util::future::join_all;

use super::client::Endpoint;
use super::context::{Context, Problem};
use super::probe::Member;
use crate::api::coraclepb::StandbyPromote;
use crate::api::coraclepb::standby_command::Step;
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
    if record.role() == StandbyRole::Stopped {
        let text = "the cluster at the primary's address has another history, and is not fenced";
        response.warnings.push(text.to_owned());
    }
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

/// Why the member at `endpoint` rules a failover out; `None` if it is lost, or is no longer the
/// primary.
async fn obstacle_at(context: &Context, endpoint: Endpoint<'_>) -> Option<String> {
    let url = endpoint.url();
    if let Err(failure) = endpoint.read_revision(0).await
        && failure.is_denied()
    {
        return Some(format!(
            "a cluster responds at {url}, but rejects the standby's user, so it may be the working \
             primary; correct the credentials, or stop it, or pass --force"
        ));
    }
    let known = context.known_history();
    let witnesses = context.or_stop(continuity::witnesses(&context.state.store)).ok()?;
    let is_unchanged = context.revision() == known.revision;
    let mut member = Member::probe(endpoint).await.ok()?;
    if member
        .coracle
        .as_ref()
        .is_some_and(|it| it.primary_cluster_id == known.cluster_id && it.promotion.is_some())
    {
        return Some(format!(
            "the standby at {url} has taken over from the primary; use that cluster"
        ));
    }
    member.check(context, &known).await.ok()?;
    if is_unchanged {
        member.check_witnesses(known.revision, &witnesses).await.ok()?;
    }
    let record = context.record();
    let mut fences = member.corrupt_alarms().await.ok()?;
    fences.retain(|id| fence::is_fence(*id) && !record.abandoned_fences.contains(id));
    match &fences[..] {
        // It has compacted what would show its other history.
        [] if record.role() == StandbyRole::Stopped => None,
        [] => Some(format!(
            "the primary at {url} works, and continues this standby's history; use `coracle ctl \
             standby switchover`, which loses nothing"
        )),
        _ if fences.iter().all(|id| fence::belongs_to(*id, record.id)) => None,
        _ => Some(format!("another standby has fenced the primary at {url}; use that cluster")),
    }
}
