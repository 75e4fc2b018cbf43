//! Has the cluster promote this member, once it has caught up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest, MemberPromoteRequest};
use coracle_core::auth::Caller;
use coracle_ctl::client::Client;
use futures_util::FutureExt;

use super::Obstacle;
use super::cluster_client::{ClusterClient, in_time, obstacle};
use crate::config::JoinConfig;
use crate::server::Server;
use crate::server::waiting::Waiting;

/// Returns when the member is a voter. One that is a voter already makes no call.
pub(in crate::server) async fn promote(server: &Server, join: &JoinConfig) {
    let id = server.member.member_id();
    let mut cluster = ClusterClient::new(&join.connection);
    let mut waiting = Waiting::new("waiting to become a voter");
    loop {
        let known = members(server, false).await.unwrap_or_default();
        if known.iter().any(|member| member.id == id && !member.is_learner) {
            return;
        }
        match attempt(server, &mut cluster, known).await {
            Ok(()) | Err(Obstacle::Usual) => waiting.pause_quietly().await,
            // The member stays useful as a learner, and an operator can promote it.
            Err(Obstacle::Passing(reason) | Obstacle::Final(reason)) => waiting.pause(reason).await,
        }
    }
}

async fn attempt(
    server: &Server,
    cluster: &mut ClusterClient<'_>,
    known: Vec<pb::Member>,
) -> Result<(), Obstacle> {
    let voters = known.into_iter().filter(|member| !member.is_learner);
    let urls = Vec::from_iter(voters.flat_map(|member| member.client_ur_ls));
    let reached = cluster.list(&urls).await.map_err(|unreached| unreached.obstacle)?;
    expect_current(server, server.restart.config.node.election_timeout).await?;
    if !server.member.is_learner() {
        return Ok(());
    }
    let request = MemberPromoteRequest { id: server.member.member_id() };
    let promoted = in_time(reached.client.member_promote(request)).await;
    promoted.map_err(|error| obstacle("member promote", &error))?;
    tracing::info!("the cluster has promoted this member to a voter");
    Ok(())
}

/// Fails unless this member applies what is committed now within `limit`. The leader would accept
/// a learner with 90 % of its log, and writes may then have to wait for the rest.
async fn expect_current(server: &Server, limit: Duration) -> Result<(), Obstacle> {
    let began = Instant::now();
    match members(server, true).await {
        Some(_) if began.elapsed() <= limit && server.member.refusal().is_none() => Ok(()),
        _ => Err(Obstacle::Passing("this member has not caught up with the leader yet".to_owned())),
    }
}

async fn members(server: &Server, linearizable: bool) -> Option<Vec<pb::Member>> {
    let member = Arc::clone(&server.member);
    let request = MemberListRequest { linearizable };
    let list = async move { member.member_list(&Caller::Internal, request).await };
    Some(server.node.handle.spawn(list.boxed()).await.ok()?.ok()?.members)
}
