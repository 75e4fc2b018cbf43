//! Looks up the cluster's leases, and waits for them to expire.

use std::time::Duration;

use anyhow::{Result, ensure};
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::{self as pb, RangeResponse};
use coracle_api::go::quote;
use coracle_ctl::prefix_range;
use tokio::time::{Instant, sleep};

use super::faults::rejection_error;
use super::members::Member;
use super::{LocalCluster, POLL_INTERVAL};

/// How late a lease may expire, for example after a leader change.
const EXPIRY_MARGIN: Duration = Duration::from_secs(15);

impl LocalCluster {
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
}
