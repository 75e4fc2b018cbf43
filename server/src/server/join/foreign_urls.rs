//! Reports the `--join` URLs that point to a different cluster than the one this member's data
//! belongs to.

use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{MemberListRequest, StatusRequest};
use coracle_core::auth::Caller;
use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{DIVERGENCE_MESSAGE, Node};
use coracle_ctl::client::{Client, RpcError};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::cluster_client::{ClusterClient, is_auth_rejection, with_timeout};
use crate::config::JoinConfig;
use crate::console::MemberReporter;
use crate::join_policy::{BlockedReason, MemberSelfReport, is_foreign_member};

/// A URL is probed again after a tenth of the member's uptime, within these limits.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

const CHECK_FAILED_MESSAGE: &str = "cannot check which cluster --join points to";

struct JoinUrlCheck<'a> {
    member: &'a Node,
    reporter: &'a MemberReporter,
    cluster: ClusterClient,
}

/// Probes each `--join` URL until it is confirmed to point to this member's cluster.
pub(super) async fn check_all(join: &JoinConfig, member: &Node, reporter: &MemberReporter) {
    let check =
        JoinUrlCheck { member, reporter, cluster: ClusterClient::new(&join.connection, &[]) };
    join_all(join.connection.endpoints.iter().map(|url| check.monitor(url))).await;
}

impl JoinUrlCheck<'_> {
    async fn monitor(&self, url: &str) {
        let began = Instant::now();
        loop {
            match self.probe(url).await {
                Ok(Some(false)) => return self.report(url, false),
                Ok(is_foreign) => self.report(url, is_foreign == Some(true)),
                Err(error) if is_auth_rejection(&error) => {
                    let reason = BlockedReason::AuthRejected(format!("{url}: {error}")).to_string();
                    return tracing::warn!(reason, "{CHECK_FAILED_MESSAGE}");
                }
                Err(_) => self.report(url, false),
            }
            sleep((began.elapsed() / 10).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY)).await;
        }
    }

    async fn probe(&self, url: &str) -> Result<Option<bool>, RpcError> {
        let client = self.cluster.client(url).await?;
        let applied_before = self.member.progress().applied;
        let status = with_timeout(client.status(StatusRequest {})).await?;
        let applied = status.raft_applied_index;
        let own_applied = applied_before..=self.member.progress().applied;
        let list = with_timeout(client.member_list(MemberListRequest::default())).await?;
        let header = list.header.unwrap_or_default();
        let other = MemberSelfReport {
            ids: MemberIdentity { cluster_id: header.cluster_id, member_id: header.member_id },
            members: status
                .errors
                .iter()
                .all(|error| error != DIVERGENCE_MESSAGE)
                .then_some(list.members),
            applied: applied..=applied,
        };
        let request = MemberListRequest { linearizable: true };
        let list = self.member.member_list(&Caller::Internal, request).await.ok();
        let (cluster_id, member_id) = (self.member.cluster_id(), self.member.member_id());
        let own = MemberSelfReport {
            ids: MemberIdentity { cluster_id, member_id },
            members: list
                .filter(|_| self.member.client_rejection().is_none())
                .map(|list| list.members),
            applied: own_applied,
        };
        Ok(is_foreign_member(&own, &other))
    }

    fn report(&self, url: &str, is_foreign: bool) {
        let mut urls = self.reporter.foreign_join_urls.lock();
        if !is_foreign {
            urls.remove(url);
        } else if urls.insert(url.to_owned()) {
            tracing::warn!(
                url,
                local_member_cluster_id = format!("{:x}", self.member.cluster_id()),
                remedy = "if this member should be in that cluster, stop it, move its data \
                          directory aside, and start it again; otherwise correct --join",
                "--join leads to another cluster than that of this member's data"
            );
        }
    }
}
