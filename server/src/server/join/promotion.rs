//! Requests this learner's promotion to a voter, once it has caught up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest, MemberPromoteRequest};
use coracle_core::auth::Caller;
use coracle_ctl::client::Client;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::cluster_client::{ClusterClient, is_auth_rejection, with_timeout};
use crate::config::JoinConfig;
use crate::join_policy::{BlockedReason, ClientProbeResult, ctl_command, has_scheme_of};
use crate::server::Server;
use crate::server::wait_status::{WaitReporter, WaitStatus};

/// Returns once the member is a voter. If it already is, no request is sent.
pub(in crate::server) async fn promote(server: &Server, join: &JoinConfig) {
    let id = server.member.member_id();
    let cluster = ClusterClient::new(&join.connection, &[]);
    let mut waiting = WaitReporter::new(WaitStatus::default());
    loop {
        let known = list_members(server, false).await.unwrap_or_default();
        if known.iter().any(|member| member.id == id && !member.is_learner) {
            return;
        }
        // Keep retrying on failure: the member stays useful as a learner, and an operator can
        // promote it.
        if let Err(reason) = try_promote(server, join, &cluster, &known).await {
            waiting.report("waiting to become a voter", &reason);
        }
        waiting.back_off().await;
    }
}

async fn try_promote(
    server: &Server,
    join: &JoinConfig,
    cluster: &ClusterClient,
    known: &[pb::Member],
) -> Result<(), String> {
    let url = find_quorum_url(server, join, cluster, known).await?;
    if !is_caught_up(server, server.restart.config.node.election_timeout).await {
        let diagnose = ctl_command("diagnose", &url);
        return Err(format!(
            "it has not caught up with the leader. If this persists, run `{diagnose}`"
        ));
    }
    if !server.member.reporter().is_learner() {
        return Ok(());
    }
    let id = server.member.member_id();
    let request = MemberPromoteRequest { id };
    let promoted =
        async { with_timeout(cluster.client(&url).await?.member_promote(request)).await };
    promoted.await.map_err(|error| match format!("member promote: {error}") {
        text if is_auth_rejection(&error) => BlockedReason::AuthRejected(text).to_string(),
        text => {
            format!(
                "{text}. If this persists, run `{}`",
                ctl_command(&format!("member promote {id:x}"), &url)
            )
        }
    })?;
    tracing::info!("the cluster has promoted this member to a voter");
    Ok(())
}

/// The first client URL at which this member's cluster responds with a quorum.
async fn find_quorum_url(
    server: &Server,
    join: &JoinConfig,
    cluster: &ClusterClient,
    known: &[pb::Member],
) -> Result<String, String> {
    let given = &join.connection.endpoints;
    let voters = known.iter().filter(|member| !member.is_learner);
    let named = voters.flat_map(|member| &member.client_ur_ls);
    let mut replies = FuturesUnordered::new();
    for url in BTreeSet::from_iter(given.iter().chain(named.filter(|it| has_scheme_of(given, it))))
    {
        replies.push(async move { (url, cluster.probe(url).await) });
    }
    let (mut causes, mut rejection) = (Vec::new(), None);
    while let Some((url, reply)) = replies.next().await {
        causes.push(match reply {
            ClientProbeResult::Quorum { table, .. } => {
                if table.response.members.iter().any(|it| it.id == server.member.member_id()) {
                    return Ok(url.clone());
                }
                format!("{url}: that cluster does not list this member")
            }
            ClientProbeResult::AuthRejected(cause) => {
                rejection = Some(BlockedReason::AuthRejected(cause));
                continue;
            }
            ClientProbeResult::NoQuorum { cause, .. }
            | ClientProbeResult::Inconclusive(cause)
            | ClientProbeResult::NoListener(cause) => cause,
        });
    }
    let silence = || BlockedReason::NoQuorumResponse(causes.into_iter().min().unwrap_or_default());
    Err(rejection.unwrap_or_else(silence).to_string())
}

/// Whether this member applies all currently committed entries within `limit`. This is stricter
/// than the leader, which would promote a learner that has 90 % of its log, so that writes might
/// stall until it has the rest.
async fn is_caught_up(server: &Server, limit: Duration) -> bool {
    let began = Instant::now();
    list_members(server, true).await.is_some()
        && began.elapsed() <= limit
        && server.member.client_rejection().is_none()
}

async fn list_members(server: &Server, linearizable: bool) -> Option<Vec<pb::Member>> {
    let member = Arc::clone(&server.member);
    let request = MemberListRequest { linearizable };
    let list = async move { member.member_list(&Caller::Internal, request).await };
    Some(server.node.handle.spawn(list.boxed()).await.ok()?.ok()?.members)
}
