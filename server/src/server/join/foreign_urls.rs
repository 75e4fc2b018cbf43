//! Reports the URLs of `--join` that lead to another cluster than that of this member's data.

use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{MemberListRequest, StatusRequest};
use coracle_core::auth::Caller;
use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{Node, REFUSAL};
use coracle_ctl::client::{Client, RpcError};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::cluster_client::{ClusterClient, in_time, is_refusal};
use crate::config::JoinConfig;
use crate::console::Reporter;
use crate::trust::{Introduction, Reason, leads_elsewhere};

/// A URL is asked again after a tenth of the time since the start, within these limits.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

const UNCHECKED: &str = "cannot check which cluster --join points to";

struct Check<'a> {
    member: &'a Node,
    reporter: &'a Reporter,
    cluster: ClusterClient,
}

/// Asks each URL until it has led to this member's cluster.
pub(super) async fn check_all(join: &JoinConfig, member: &Node, reporter: &Reporter) {
    let check = Check { member, reporter, cluster: ClusterClient::new(&join.connection, &[]) };
    join_all(join.connection.endpoints.iter().map(|url| check.follow(url))).await;
}

impl Check<'_> {
    async fn follow(&self, url: &str) {
        let began = Instant::now();
        loop {
            match self.ask(url).await {
                Ok(Some(false)) => return self.report(url, false),
                Ok(is_foreign) => self.report(url, is_foreign == Some(true)),
                Err(error) if is_refusal(&error) => {
                    let reason = Reason::Refused(format!("{url}: {error}")).to_string();
                    return tracing::warn!(reason, "{UNCHECKED}");
                }
                Err(_) => self.report(url, false),
            }
            sleep((began.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        }
    }

    async fn ask(&self, url: &str) -> Result<Option<bool>, RpcError> {
        let client = self.cluster.client(url).await?;
        let applied_before = self.member.progress().applied;
        let status = in_time(client.status(StatusRequest {})).await?;
        let applied = status.raft_applied_index;
        let own_applied = applied_before..=self.member.progress().applied;
        let list = in_time(client.member_list(MemberListRequest::default())).await?;
        let header = list.header.unwrap_or_default();
        let other = Introduction {
            ids: MemberIdentity { cluster_id: header.cluster_id, member_id: header.member_id },
            members: status.errors.iter().all(|error| error != REFUSAL).then_some(list.members),
            applied: applied..=applied,
        };
        let request = MemberListRequest { linearizable: true };
        let list = self.member.member_list(&Caller::Internal, request).await.ok();
        let (cluster_id, member_id) = (self.member.cluster_id(), self.member.member_id());
        let own = Introduction {
            ids: MemberIdentity { cluster_id, member_id },
            members: list.filter(|_| self.member.refusal().is_none()).map(|list| list.members),
            applied: own_applied,
        };
        Ok(leads_elsewhere(&own, &other))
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
