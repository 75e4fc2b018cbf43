//! Faults that affect clients: their connections, responses, leases and watches.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::{self as pb, DeleteRangeResponse, PutResponse, RangeResponse};
use coracle_api::go::quote;
use coracle_ctl::findings::display::plural;
use coracle_ctl::prefix_range;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, rejection_error};
use crate::local_cluster::clients::{ClientRelays, disconnect};
use crate::local_cluster::members::Member;
use crate::local_cluster::settle::CHECK_INTERVAL;
use crate::local_cluster::traffic::{MAX_ARMED_LOSSES, ResponseLoss};
use crate::local_cluster::{LocalCluster, POLL_INTERVAL};

/// The longest lease TTL for which a fault waits until the lease expires.
pub(crate) const MAX_LEASE_TTL: Duration = Duration::from_mins(10);
/// How late a lease may expire, for example after a leader change.
const EXPIRY_MARGIN: Duration = Duration::from_secs(15);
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

impl LocalCluster {
    pub(crate) fn clients(&self) -> Result<&ClientRelays> {
        self.clients.as_ref().ok_or_else(|| {
            rejection_error(
                "the demo has only the members' faults; use `coracle test` for this one",
            )
        })
    }

    /// Converts the 1-based number of a program copy to its index.
    pub(super) fn copy_index(&self, number: Option<usize>) -> Result<Option<usize>> {
        let copies = self.clients()?.copy_count;
        match number {
            Some(number) if !(1..=copies).contains(&number) => Err(rejection_error(format!(
                "there is no copy {number}; this run has --copies={copies}, numbered from 1"
            ))),
            _ => Ok(number.map(|number| number - 1)),
        }
    }

    pub(super) async fn disconnect(
        &self,
        member: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let (copy, member) = (self.copy_index(copy)?, self.resolve_optional(member).await?);
        let closed = disconnect(self.clients()?.relays(copy, member)).await;
        Ok(FaultEffect::new(format!("closed {}", plural(closed as u64, "connection")), member))
    }

    pub(super) async fn isolate_clients(
        &self,
        member: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let (copy, member) = (self.copy_index(copy)?, self.resolve_optional(member).await?);
        let relays = self.clients()?.relays(copy, member);
        relays.for_each(|relay| relay.update_link(|path| path.is_isolated = true));
        let who = copy.map_or("the clients".to_owned(), |copy| format!("copy {}", copy + 1));
        let from = member.map_or("all members".to_owned(), |member| self.names([member]));
        Ok(FaultEffect::new(format!("cut {who} off from {from}"), member))
    }

    pub(super) fn lose_response(
        &self,
        prefix: Option<String>,
        copy: Option<usize>,
    ) -> Result<FaultEffect> {
        let loss = ResponseLoss {
            copy: self.copy_index(copy)?,
            prefix: prefix.unwrap_or_default().into(),
        };
        let message = format!("the next {} will lose its response", describe_matching_write(&loss));
        if !self.clients()?.traffic.arm(loss) {
            return Err(rejection_error(format!(
                "{MAX_ARMED_LOSSES} losses have not fired yet; run `heal`"
            )));
        }
        Ok(FaultEffect::new(message, []))
    }

    /// Open streams outlive their token, as in etcd.
    pub(super) async fn expire_tokens(&self) -> Result<FaultEffect> {
        self.clients()?;
        if self.members[0].arguments.iter().any(|flag| flag.starts_with("--auth-token=jwt")) {
            return Err(rejection_error(
                "a JWT cannot expire early; give --auth-token a short ttl",
            ));
        }
        for member in self.members.iter().filter(|member| member.is_up()) {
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
        let copy = self.copy_index(copy)?;
        let leader = self.leader().await.map_err(|error| rejection_error(error.to_string()))?;
        let leases = match (prefix, lease) {
            (Some(_), Some(_)) => {
                return Err(rejection_error("give a key prefix or a lease, not both"));
            }
            (Some(prefix), None) => vec![self.oldest_lease(leader, &prefix, copy).await?],
            (None, Some(id)) => vec![u64::from_str_radix(&id, 16).map_err(|_| {
                rejection_error(format!("{id:?} is not a lease ID; write it in hexadecimal"))
            })? as i64],
            (None, None) => {
                // Skip the leases of clients that bypass the relays and connect to the members
                // directly.
                let (mut leases, traffic) = (self.leases_of(copy).await?, &self.clients()?.traffic);
                leases.retain(|lease| traffic.lease_owner(*lease).is_some());
                leases
            }
        };
        if leases.is_empty() {
            return Err(rejection_error("there is no lease to expire"));
        }
        let longest = self.longest_ttl(&leases).await?;
        let _held = self.clients()?.traffic.hold_renewals(&leases);
        self.await_expiry(&leases, longest).await?;
        let ids = Vec::from_iter(leases.iter().take(10).map(|lease| format!("{lease:016x}")));
        let more = if leases.len() > ids.len() { ", …" } else { "" };
        let expired = plural(leases.len() as u64, "lease");
        Ok(FaultEffect::new(format!("let {expired} expire: {}{more}", ids.join(", ")), []))
    }

    /// The lease of the oldest leased key under `prefix`. If `prefix` names a lock, this is the
    /// lock holder's lease.
    pub(super) async fn oldest_lease(
        &self,
        leader: &Member,
        prefix: &str,
        copy: Option<usize>,
    ) -> Result<i64> {
        let (key, range_end) = prefix_range(prefix.as_bytes());
        let request = pb::RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            sort_target: SortTarget::Create.into(),
            sort_order: SortOrder::Ascend.into(),
            ..pb::RangeRequest::default()
        };
        let keys = leader.call::<RangeResponse>("Range", &request).await?.kvs;
        let mut leases = keys.iter().map(|kv| kv.lease).filter(|lease| *lease != 0);
        leases.find(|lease| self.copy_owns_lease(copy, *lease)).ok_or_else(|| {
            let of = copy.map(|copy| format!(" of copy {}", copy + 1)).unwrap_or_default();
            rejection_error(format!("no key under {} has a lease{of}", quote(prefix.as_bytes())))
        })
    }

    fn copy_owns_lease(&self, copy: Option<usize>, lease: i64) -> bool {
        copy.is_none() || self.clients.as_ref().and_then(|it| it.traffic.lease_owner(lease)) == copy
    }

    /// The current leases of `copy`, or all leases if it is `None`.
    pub(crate) async fn leases_of(&self, copy: Option<usize>) -> Result<Vec<i64>> {
        let leader = self.leader().await?;
        let listed: pb::LeaseLeasesResponse = leader.call("LeaseLeases", &()).await?;
        let leases = listed.leases.iter().map(|lease| lease.id);
        Ok(leases.filter(|lease| self.copy_owns_lease(copy, *lease)).collect())
    }

    /// The TTL with which a lease was granted; `None` if it does not exist.
    pub(crate) async fn granted_ttl(&self, id: i64) -> Result<Option<Duration>> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let lease: pb::LeaseTimeToLiveResponse =
            self.leader().await?.call("LeaseTimeToLive", &request).await?;
        Ok((lease.granted_ttl > 0).then(|| Duration::from_secs(lease.granted_ttl.unsigned_abs())))
    }

    async fn longest_ttl(&self, leases: &[i64]) -> Result<Duration> {
        let mut longest = None;
        for &lease in leases {
            let ttl = self.granted_ttl(lease).await?;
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

    /// Waits until `leases` and their keys have been deleted on all members. The leases must no
    /// longer be renewed, and `longest` is their maximum TTL.
    pub(crate) async fn await_expiry(&self, leases: &[i64], longest: Duration) -> Result<()> {
        let deadline = Instant::now() + longest + EXPIRY_MARGIN;
        while let Some(left) = self.leases_of(None).await?.iter().find(|it| leases.contains(it)) {
            ensure!(Instant::now() < deadline, "lease {left:016x} has outlived its TTL");
            sleep(POLL_INTERVAL).await;
        }
        Ok(self.catch_up(self.leader().await?.index).await?)
    }

    /// Compacts the history past the clients' watches. A compaction never cancels a synced watcher,
    /// so the clients are disconnected meanwhile.
    pub(super) async fn compact(&self, copy: Option<usize>) -> Result<FaultEffect> {
        let relays = self.clients()?.relays(self.copy_index(copy)?, None);
        let leader = self.leader().await.map_err(|error| rejection_error(error.to_string()))?;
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
        for member in self.members.iter().filter(|it| self.are_connected(it.index, leader.index)) {
            while member.status().await.is_none_or(|status| status.compact_revision < revision) {
                ensure!(began.elapsed() < COMPACTION_TIMEOUT, "{} has not compacted", member.name);
                sleep(CHECK_INTERVAL).await;
            }
        }
        Ok(revision)
    }
}
