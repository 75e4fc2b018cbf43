//! The requests between the members of a standby, and the operator's commands, which the leader
//! executes.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_api::standby::{
    StandbyAction, StandbyControlRequest, StandbyControlResponse, StandbyStatus,
};
use futures_channel::oneshot;
use futures_util::future::select;
use prost::Message;

use super::context::{Context, POLL_INTERVAL, Problem, Sighting};
use super::direct_clients::MAX_OBSERVATION;
use super::{accounts, failover, fencing, switchover};
use crate::api::coraclepb::standby_peer_request::Request;
use crate::api::coraclepb::{
    AccountSync, StandbyPeerRequest, StandbyPeerResponse, peer_request, peer_response,
};
use crate::error::{Code, Error};
use crate::node::request_path::router::decode_response;
use crate::standby::{Fencing, StandbyRole};

/// Bounds a command whose leader hangs.
const COMMAND_TIMEOUT: Duration = MAX_OBSERVATION.saturating_mul(2);
/// How long the outcome of an interrupted command is awaited.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);

fn unavailable(text: impl ToString) -> Error {
    Error::Other(Code::Unavailable, text.to_string())
}

pub(super) async fn call_member(
    context: &Context,
    id: u64,
    request: Request,
) -> Result<StandbyPeerResponse, Error> {
    let is_command = matches!(request, Request::Control(_));
    let timeout = if is_command { COMMAND_TIMEOUT } else { context.config.request_timeout() };
    let request = peer_request::Request::Standby(StandbyPeerRequest { request: Some(request) });
    match context.peers.call_peer(id, request, timeout).await.map_err(|_| Error::LeaderChanged)? {
        peer_response::Response::Standby(response) => Ok(*response),
        peer_response::Response::Error(status) => {
            Err(Error::from_wire(status.code, status.message))
        }
        _ => Err(unavailable("unexpected response from the leader")),
    }
}

/// Has the leader, which may be this member, handle `request`. Fails if the leader changes.
async fn call_leader(
    context: &Arc<Context>,
    request: Request,
) -> Result<StandbyPeerResponse, Error> {
    let former = context.leader_state.role();
    match context.leader.live_leader().ok_or(Error::NoLeader)? {
        leader if leader == context.identity.member_id => handle(context, request).await,
        leader => {
            let is_replaced = async {
                while let changed = context.leader_state.changed()
                    && context.leader_state.role() == former
                {
                    changed.await;
                }
                Err(Error::LeaderChanged)
            };
            let call = pin!(call_member(context, leader, request));
            select(call, pin!(is_replaced)).await.factor_first().0
        }
    }
}

pub(super) async fn handle_peer(
    context: &Arc<Context>,
    request: StandbyPeerRequest,
) -> Result<StandbyPeerResponse, Error> {
    handle(context, request.request.ok_or_else(|| unavailable("an empty request"))?).await
}

async fn handle(context: &Arc<Context>, request: Request) -> Result<StandbyPeerResponse, Error> {
    let (role, mut response) = (context.leader_state.role(), StandbyPeerResponse::default());
    match request {
        Request::ForwardedAfter(revision) => {
            response.forwarded =
                Some(context.forwarded.lock().report(revision, context.clock.now()));
        }
        _ if !role.is_leader => return Err(Error::NotLeader),
        Request::Status(_) => {
            let checked_at = context.progress.lock().checked_at;
            response.checked_millis_ago =
                checked_at.map(|at| context.clock.since(at).as_millis() as u64);
            response.message = context.status().encode_to_vec().into();
        }
        Request::Control(request) => {
            let executed = execute_detached(context, role.term, decode_response(request)?).await?;
            response.message = executed.encode_to_vec().into();
        }
        Request::SyncAccounts(AccountSync { logged_out }) => {
            let endpoint = context.progress.lock().verified.ok_or(Error::NoLeader)?;
            let copied =
                accounts::copy(context, role.term, context.client.at(endpoint), logged_out);
            copied.await.map_err(unavailable)?;
        }
    }
    response.account_changes = context.record().account_changes;
    Ok(response)
}

/// Returns when this member has the primary's current permissions.
pub(super) async fn sync_accounts(
    context: &Arc<Context>,
    logged_out: Vec<String>,
) -> Result<(), Error> {
    call_leader(context, Request::SyncAccounts(AccountSync { logged_out })).await?;
    context.read_index.linearize().await
}

/// On a follower, keeps the member's view of the primary equal to its leader's.
pub(super) async fn poll_leader(context: &Arc<Context>) {
    loop {
        if !context.leader_state.role().is_leader {
            let asked_at = context.clock.now();
            let polled = call_leader(context, Request::Status(true));
            if let Ok(Ok(response)) = context.runtime.timeout(POLL_INTERVAL * 2, polled).await {
                copy_progress(context, asked_at, response).await;
            }
        }
        let is_waiting = context.standby().role().is_standby() && !context.is_connected();
        context.runtime.sleep(POLL_INTERVAL / if is_waiting { 10 } else { 2 }).await;
    }
}

async fn copy_progress(context: &Context, asked_at: Duration, response: StandbyPeerResponse) {
    let Ok(status) = decode_response::<StandbyStatus>(response.message) else { return };
    let has_accounts = || context.record().account_changes >= response.account_changes;
    _ = context.runtime.timeout(POLL_INTERVAL / 2, context.wait_until(has_accounts)).await;
    let (has_accounts, mut progress) = (has_accounts(), context.progress.lock());
    let earlier = |millis| asked_at.checked_sub(Duration::from_millis(millis));
    if !status.is_connected && !status.problem.is_empty() {
        progress.checked_at = None;
    } else if has_accounts {
        // A new leader may not have checked yet.
        progress.checked_at =
            progress.checked_at.max(response.checked_millis_ago.and_then(earlier));
    }
    let missing_since = earlier(status.lag_millis).unwrap_or_default();
    progress.endpoint = context.client.endpoints.iter().position(|url| *url == status.endpoint);
    progress.primary_revision = status.primary_revision;
    progress.awaited = Some(Sighting { revision: status.primary_revision, at: missing_since });
    progress.caught_up_at = missing_since;
    progress.answers_reads = status.promotion.is_some_and(|it| it.answers_reads);
    (progress.version, progress.upstream) = (status.primary_version, status.upstream);
    progress.replace_problem(status.problem);
}

/// Executes an operator's command, and returns when this member has applied its result.
pub(super) async fn request(
    context: &Arc<Context>,
    request: StandbyControlRequest,
) -> Result<StandbyControlResponse, Error> {
    context.read_index.confirm_leader().await?;
    let was_standby = !context.is_promoted();
    let executed = call_leader(context, Request::Control(request.encode_to_vec().into())).await;
    let settle = async {
        // A failover changes the leader's term, and ends with the raise of the revision.
        while context.read_index.linearize().await.is_err()
            || context.standby().role() == StandbyRole::Switching
        {
            context.leader.wait_before_retry().await?;
        }
        Ok::<_, Error>(())
    };
    if context.standby().role() != StandbyRole::Joining {
        let unknown = |_| unavailable("the outcome is unknown; see `coracle ctl standby status`");
        context.runtime.timeout(OUTCOME_TIMEOUT, settle).await.map_err(unknown)??;
    }
    let response: StandbyControlResponse = match executed {
        Ok(executed) => decode_response(executed.message)?,
        Err(_) if was_standby && context.is_promoted() && !request.dry_run => <_>::default(),
        Err(Error::LeaderChanged | Error::NotLeader) => {
            return Err(unavailable("the standby's leader was lost before a promotion; retry"));
        }
        Err(error) => return Err(error),
    };
    Ok(StandbyControlResponse { status: context.status(), ..response })
}

/// Executes `request` in a task of its own, so that a client that disconnects does not interrupt
/// it.
async fn execute_detached(
    context: &Arc<Context>,
    term: u64,
    request: StandbyControlRequest,
) -> Result<StandbyControlResponse, Error> {
    let (sender, result) = oneshot::channel();
    context.spawner.spawn_on(context, |context| async move {
        _ = sender.send(context.leader.while_leading(term, execute(&context, term, request)).await);
    });
    let result = result.await.map_err(|_| Error::Stopped)?.ok_or(Error::LeaderChanged)?;
    result.map_err(unavailable)
}

async fn execute(
    context: &Context,
    term: u64,
    request: StandbyControlRequest,
) -> Result<StandbyControlResponse, Problem> {
    let refuse = |text: &str| {
        Ok(StandbyControlResponse { obstacles: vec![text.to_owned()], ..<_>::default() })
    };
    let done = Ok(StandbyControlResponse { was_done: true, ..<_>::default() });
    context.consensus.wait_applied_after(term - 1).await;
    let Some(_running) = context.command_lock.try_lock() else {
        return refuse("another switchover or failover is in progress; wait for it");
    };
    let has_ended =
        context.record().promotion.is_some_and(|it| it.fencing == i32::from(Fencing::Ended));
    match (StandbyAction::try_from(request.action), context.standby().role()) {
        (Err(_), _) => refuse("this member does not know the command; upgrade it"),
        (Ok(StandbyAction::StopFencing), StandbyRole::Promoted) if has_ended => done,
        (Ok(StandbyAction::StopFencing), StandbyRole::Promoted) => {
            fencing::end(context, term).await.map(|()| StandbyControlResponse::default())
        }
        (Ok(StandbyAction::StopFencing), _) => {
            refuse("this cluster is a standby, and fences nothing")
        }
        (_, StandbyRole::Promoted) => done,
        (_, StandbyRole::None | StandbyRole::Joining | StandbyRole::Seeding) => {
            refuse("the standby has no copy of its primary yet; see `coracle ctl standby status`")
        }
        (_, StandbyRole::Switching) => refuse("an earlier switchover is being undone; retry"),
        _ if context.state.recoveries.is_pending() => {
            refuse("the standby is being recovered; retry")
        }
        (Ok(StandbyAction::Switchover), _) => switchover::run(context, term, request).await,
        (Ok(StandbyAction::Failover), _) => failover::run(context, term, request).await,
    }
}
