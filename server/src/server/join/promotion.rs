//! Has the cluster promote this member, once it has caught up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest, MemberPromoteRequest};
use coracle_core::auth::Caller;
use coracle_ctl::client::Client;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::cluster_client::{ClusterClient, in_time, is_refusal};
use crate::config::JoinConfig;
use crate::server::Server;
use crate::server::waiting::{WaitStatus, Waiting};
use crate::trust::{ClientAnswer, Reason, ctl, has_scheme_of};

/// Returns when the member is a voter. One that is a voter already makes no call.
pub(in crate::server) async fn promote(server: &Server, join: &JoinConfig) {
    let id = server.member.member_id();
    let cluster = ClusterClient::new(&join.connection, &[]);
    let mut waiting = Waiting::new(WaitStatus::default());
    loop {
        let known = members(server, false).await.unwrap_or_default();
        if known.iter().any(|member| member.id == id && !member.is_learner) {
            return;
        }
        // The member stays useful as a learner, and an operator can promote it.
        if let Err(reason) = attempt(server, join, &cluster, &known).await {
            waiting.report("waiting to become a voter", &reason);
        }
        waiting.pause().await;
    }
}

async fn attempt(
    server: &Server,
    join: &JoinConfig,
    cluster: &ClusterClient,
    known: &[pb::Member],
) -> Result<(), String> {
    let url = find_majority(server, join, cluster, known).await?;
    if !is_current(server, server.restart.config.node.election_timeout).await {
        let diagnose = ctl("diagnose", &url);
        return Err(format!(
            "it has not caught up with the leader. If this persists, run `{diagnose}`"
        ));
    }
    if !server.member.reporter().is_learner() {
        return Ok(());
    }
    let id = server.member.member_id();
    let request = MemberPromoteRequest { id };
    let promoted = async { in_time(cluster.client(&url).await?.member_promote(request)).await };
    promoted.await.map_err(|error| match format!("member promote: {error}") {
        text if is_refusal(&error) => Reason::Refused(text).to_string(),
        text => {
            format!(
                "{text}. If this persists, run `{}`",
                ctl(&format!("member promote {id:x}"), &url)
            )
        }
    })?;
    tracing::info!("the cluster has promoted this member to a voter");
    Ok(())
}

/// The first client URL at which this member's cluster answers with a majority.
async fn find_majority(
    server: &Server,
    join: &JoinConfig,
    cluster: &ClusterClient,
    known: &[pb::Member],
) -> Result<String, String> {
    let given = &join.connection.endpoints;
    let voters = known.iter().filter(|member| !member.is_learner);
    let named = voters.flat_map(|member| &member.client_ur_ls);
    let mut answers = FuturesUnordered::new();
    for url in BTreeSet::from_iter(given.iter().chain(named.filter(|it| has_scheme_of(given, it))))
    {
        answers.push(async move { (url, cluster.ask(url).await) });
    }
    let (mut causes, mut refusal) = (Vec::new(), None);
    while let Some((url, answer)) = answers.next().await {
        causes.push(match answer {
            ClientAnswer::Majority { table, .. } => {
                if table.response.members.iter().any(|it| it.id == server.member.member_id()) {
                    return Ok(url.clone());
                }
                format!("{url}: that cluster does not list this member")
            }
            ClientAnswer::Refused(cause) => {
                refusal = Some(Reason::Refused(cause));
                continue;
            }
            ClientAnswer::Minority { cause, .. }
            | ClientAnswer::Unclear(cause)
            | ClientAnswer::Absent(cause) => cause,
        });
    }
    let silence = || Reason::NoMember(causes.into_iter().min().unwrap_or_default());
    Err(refusal.unwrap_or_else(silence).to_string())
}

/// Whether this member applies what is committed now within `limit`. The leader would accept a
/// learner with 90 % of its log, and writes may then have to wait for the rest.
async fn is_current(server: &Server, limit: Duration) -> bool {
    let began = Instant::now();
    members(server, true).await.is_some()
        && began.elapsed() <= limit
        && server.member.refusal().is_none()
}

async fn members(server: &Server, linearizable: bool) -> Option<Vec<pb::Member>> {
    let member = Arc::clone(&server.member);
    let request = MemberListRequest { linearizable };
    let list = async move { member.member_list(&Caller::Internal, request).await };
    Some(server.node.handle.spawn(list.boxed()).await.ok()?.ok()?.members)
}
