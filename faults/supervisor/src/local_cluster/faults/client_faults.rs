//! Faults that affect clients: their connections, responses, leases and watches.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::{self as pb, DeleteRangeResponse, PutResponse};
use coracle_api::go::quote;
use coracle_ctl::findings::display::plural;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector, rejection_error};
use crate::local_cluster::clients::disconnect;
use crate::local_cluster::members::Member;
use crate::local_cluster::settle::CHECK_INTERVAL;
use crate::local_cluster::traffic::{MAX_ARMED_LOSSES, ResponseLoss};

/// The longest lease TTL for which a fault waits until the lease expires.
pub(crate) const MAX_LEASE_TTL: Duration = Duration::from_mins(10);
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// A key that is written and deleted, so that the compaction revision is ahead of every watch.
const COMPACTION_KEY: &str = "coracle-test/compaction";

pub(super) fn untriggered_loss_warning(loss: &ResponseLoss) -> String {
    format!("lose-response has not fired: there was no {}", describe_matching_write(loss))
}

fn describe_matching_write(ResponseLoss { copy, prefix }: &ResponseLoss) -> String {
    let by = copy.map(|copy| format!(" by copy {}", copy + 1)).unwrap_or_default();
    let under = if prefix.is_empty() { String::new() } else { format!(" under {}", quote(prefix)) };
    format!("write{by}{under}")
}

impl FaultInjector {
    pub(super) async fn disconnect(
        &self,
        member: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let (copy, member) =
            (self.cluster.copy_index(copy)?, self.cluster.resolve_optional(member).await?);
        let closed = disconnect(self.cluster.clients()?.relays(copy, member)).await;
        Ok(FaultEffect::new(format!("closed {}", plural(closed as u64, "connection")), member))
    }

    pub(super) async fn isolate_clients(
        &self,
        member: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let (copy, member) =
            (self.cluster.copy_index(copy)?, self.cluster.resolve_optional(member).await?);
        let relays = self.cluster.clients()?.relays(copy, member);
        relays.for_each(|relay| relay.update_link(|path| path.is_isolated = true));
        let who = copy.map_or("the clients".to_owned(), |copy| format!("copy {}", copy + 1));
        let from = member.map_or("all members".to_owned(), |member| self.cluster.names([member]));
        Ok(FaultEffect::new(format!("cut {who} off from {from}"), member))
    }

    pub(super) fn lose_response(
        &self,
        prefix: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let loss = ResponseLoss {
            copy: self.cluster.copy_index(copy)?,
            prefix: prefix.unwrap_or_default().into(),
        };
        let message = format!("the next {} will lose its response", describe_matching_write(&loss));
        if !self.cluster.clients()?.traffic.arm(loss) {
            return Err(rejection_error(format!(
                "{MAX_ARMED_LOSSES} losses have not fired yet; run `heal`"
            )));
        }
        Ok(FaultEffect::new(message, []))
    }

    /// Open streams outlive their token, as in etcd.
    pub(super) async fn expire_tokens(&self) -> Result<FaultEffect> {
        self.cluster.clients()?;
        if self.cluster.members[0].arguments.iter().any(|flag| flag.starts_with("--auth-token=jwt"))
        {
            return Err(rejection_error(
                "a JWT cannot expire early; give --auth-token a short ttl",
            ));
        }
        for member in self.cluster.members.iter().filter(|member| member.is_up()) {
            member.expire_tokens().await?;
        }
        Ok(FaultEffect::new("expired all tokens".to_owned(), []))
    }

    /// Expires leases by holding back their keep-alives. Revoking them would be unrealistic,
    /// because the holder's own clock would still show time remaining.
    pub(super) async fn expire_lease(
        &self,
        prefix: Option<String>,
        lease: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let copy = self.cluster.copy_index(copy)?;
        let leader =
            self.cluster.leader().await.map_err(|error| rejection_error(error.to_string()))?;
        let leases = match (prefix, lease) {
            (Some(_), Some(_)) => {
                return Err(rejection_error("give a key prefix or a lease, not both"));
            }
            (Some(prefix), None) => vec![self.cluster.oldest_lease(leader, &prefix, copy).await?],
            (None, Some(id)) => vec![u64::from_str_radix(&id, 16).map_err(|_| {
                rejection_error(format!("{id:?} is not a lease ID; write it in hexadecimal"))
            })? as i64],
            (None, None) => {
                // Skip the leases of clients that bypass the relays and connect to the members
                // directly.
                let (mut leases, traffic) =
                    (self.cluster.leases_of(copy).await?, &self.cluster.clients()?.traffic);
                leases.retain(|lease| traffic.lease_owner(*lease).is_some());
                leases
            }
        };
        if leases.is_empty() {
            return Err(rejection_error("there is no lease to expire"));
        }
        let longest = self.longest_ttl(&leases).await?;
        let _held = self.cluster.clients()?.traffic.hold_renewals(&leases);
        self.cluster.await_expiry(&leases, longest).await?;
        let ids = Vec::from_iter(leases.iter().take(10).map(|lease| format!("{lease:016x}")));
        let more = if leases.len() > ids.len() { ", …" } else { "" };
        let expired = plural(leases.len() as u64, "lease");
        Ok(FaultEffect::new(format!("let {expired} expire: {}{more}", ids.join(", ")), []))
    }

    async fn longest_ttl(&self, leases: &[i64]) -> Result<Duration> {
        let mut longest = None;
        for &lease in leases {
            let ttl = self.cluster.granted_ttl(lease).await?;
            if let Some(ttl) = ttl.filter(|ttl| *ttl > MAX_LEASE_TTL) {
                return Err(rejection_error(format!(
                    "lease {lease:016x} would take {} s to expire, and the limit is {} s; choose \
                     another lease, or shorten its TTL",
                    ttl.as_secs(),
                    MAX_LEASE_TTL.as_secs()
                )));
            }
            longest = longest.max(ttl);
        }
        longest.ok_or_else(|| rejection_error("there is no such lease"))
    }

    /// Compacts the history past the clients' watches. A compaction never cancels a synced watcher,
    /// so the clients are disconnected meanwhile.
    pub(super) async fn compact(&self, copy: Option<usize>) -> Result<FaultEffect> {
        let relays = self.cluster.clients()?.relays(self.cluster.copy_index(copy)?, None);
        let leader =
            self.cluster.leader().await.map_err(|error| rejection_error(error.to_string()))?;
        relays.clone().for_each(|relay| relay.update_link(|path| path.is_suspended = true));
        let closed = plural(disconnect(relays.clone()).await as u64, "connection");
        let compacted = self.compact_ahead_of_watches(leader).await;
        relays.for_each(|relay| relay.update_link(|path| path.is_suspended = false));
        Ok(FaultEffect::new(format!("closed {closed} and compacted revision {}", compacted?), []))
    }

    /// Compacts past every watch's revision. Writes two revisions first, because a watch can still
    /// start at the compacted one.
    async fn compact_ahead_of_watches(&self, leader: &Member) -> Result<i64> {
        let key = Bytes::from(COMPACTION_KEY);
        let put = pb::PutRequest { key: key.clone(), ..pb::PutRequest::default() };
        leader.call::<PutResponse>("Put", &put).await.context("cannot write a new revision")?;
        let delete = pb::DeleteRangeRequest { key, ..pb::DeleteRangeRequest::default() };
        let deleted: DeleteRangeResponse = leader.call("DeleteRange", &delete).await?;
        let revision = deleted.header.unwrap_or_default().revision;
        let request = pb::CompactionRequest { revision, physical: false };
        let failure = leader.call::<pb::CompactionResponse>("Compact", &request).await.err();
        // A client may have compacted further meanwhile.
        if let Some(error) = failure.filter(|it| *it != coracle_core::error::Error::Compacted) {
            bail!("cannot compact: {error}");
        }
        let began = Instant::now();
        for member in self
            .cluster
            .members
            .iter()
            .filter(|it| self.cluster.are_connected(it.index, leader.index))
        {
            while member.status().await.is_none_or(|status| status.compact_revision < revision) {
                ensure!(began.elapsed() < COMPACTION_TIMEOUT, "{} has not compacted", member.name);
                sleep(CHECK_INTERVAL).await;
            }
        }
        Ok(revision)
    }
}
