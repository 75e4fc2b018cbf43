//! Tests when the backend quota blocks writes (`NOSPACE`) and how space is reclaimed, compared with
//! etcd.

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::alarm_request::AlarmAction;
use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::{KvClient, MaintenanceClient};
use coracle_tests::http::HttpClient;
use coracle_tests::wait::eventually_async;
use tonic::transport::Channel;

const QUOTA_BYTES: i64 = 2 << 20;
/// After writing this many bytes of values, the test waits until the member reports its new size.
/// The reported size lags by 100 ms, during which the quota could be exceeded.
const SIZE_CHECK_BYTES: usize = 64 << 10;
/// Workloads as (value size in bytes, puts per transaction).
const WORKLOADS: [(usize, usize); 3] = [(100, 100), (1_000, 10), (10_000, 1)];

struct MemberClient {
    kv: KvClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl MemberClient {
    async fn connect(cluster: &Cluster) -> Result<MemberClient> {
        let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
        let maintenance = MaintenanceClient::new(channel.clone());
        Ok(MemberClient { kv: KvClient::new(channel), maintenance })
    }

    /// Returns the database's total size and its size in use.
    async fn db_sizes(&mut self) -> Result<(i64, i64)> {
        let status = self.maintenance.status(StatusRequest {}).await?.into_inner();
        Ok((status.db_size, status.db_size_in_use))
    }

    /// Puts new keys until the server rejects them; returns how many it accepted.
    async fn fill_quota(&mut self, (value, puts): (usize, usize)) -> Result<usize> {
        let (mut in_use, mut step) = (self.db_sizes().await?.1, 0);
        for txn in 0.. {
            let put = |n| PutRequest {
                key: format!("key{:09}", txn * puts + n).into(),
                value: vec![b'v'; value].into(),
                ..Default::default()
            };
            let op = |n| RequestOp { request: Some(OpRequest::RequestPut(put(n))) };
            let request = TxnRequest { success: (0..puts).map(op).collect(), ..Default::default() };
            if let Err(status) = self.kv.txn(request).await {
                ensure!(status.message().ends_with("database space exceeded"), "{status}");
                return Ok(txn * puts);
            }
            step += value * puts;
            if step >= SIZE_CHECK_BYTES {
                in_use = eventually_async("a new size", async || {
                    Ok(Some(self.db_sizes().await?.1).filter(|size| *size != in_use))
                })
                .await?;
                step = 0;
            }
        }
        unreachable!("the quota is finite")
    }

    /// Frees space as etcd's documentation describes: compact, defragment, disarm the alarm.
    async fn reclaim_space(&mut self) -> Result<()> {
        let mut revision = 0;
        // Delete in two steps, because compaction keeps the tombstones at the compaction revision:
        // the second, small deletion lets it remove those of the first.
        for from in ["key000000001", "key"] {
            let (key, range_end) = (from.into(), "z".into());
            let delete = DeleteRangeRequest { key, range_end, ..Default::default() };
            let deleted = self.kv.delete_range(delete).await?.into_inner();
            revision = deleted.header.context("a header")?.revision;
        }
        self.kv.compact(CompactionRequest { revision, physical: true }).await?;
        let (full, _) = self.db_sizes().await?;
        ensure!(full > QUOTA_BYTES * 9 / 10, "{full}");
        self.maintenance.defragment(DefragmentRequest {}).await?;
        let (size, _) = self.db_sizes().await?;
        ensure!(size < QUOTA_BYTES / 20, "{size}");
        let get = AlarmRequest { action: AlarmAction::Get as i32, ..Default::default() };
        for AlarmMember { member_id, alarm } in
            self.maintenance.alarm(get).await?.into_inner().alarms
        {
            let action = AlarmAction::Deactivate as i32;
            self.maintenance.alarm(AlarmRequest { action, member_id, alarm }).await?;
        }
        Ok(())
    }
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_02_writes_stop_at_the_same_size_as_with_etcd() -> Result<()> {
    let mut accepted = Vec::new();
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let quota = format!("--quota-backend-bytes={QUOTA_BYTES}");
        let cluster = Cluster::start_with(kind, 1, &[&quota, "--unsafe-no-fsync"])?;
        let mut member = MemberClient::connect(&cluster).await?;
        let mut counts = Vec::new();
        for workload in WORKLOADS {
            counts.push(member.fill_quota(workload).await?);
            member.reclaim_space().await?;
        }
        accepted.push(counts);
    }
    let near = |(etcd, own): (&usize, &usize)| own.abs_diff(*etcd) * 10 <= *etcd;
    ensure!(accepted[0].iter().zip(&accepted[1]).all(near), "{accepted:?} puts were taken");
    Ok(())
}

/// The alert `etcdDatabaseQuotaLowSpace` divides by the quota, which must not be 0.
#[tokio::test]
#[ignore = "needs etcd"]
async fn met_01_without_a_quota_no_alert_fires() -> Result<()> {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = Cluster::start_with(kind, 1, &["--quota-backend-bytes=-1"])?;
        let page = HttpClient::new(&cluster.client_address(0)).get("/metrics").await?.text();
        let value = |name: &str| -> Result<f64> {
            let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            Ok(value.with_context(|| name.to_owned())?.parse()?)
        };
        let size = value("etcd_mvcc_db_total_size_in_bytes")?;
        let quota = value("etcd_server_quota_backend_bytes")?;
        ensure!(size / quota * 100.0 <= 95.0, "{kind:?}: {size} of {quota}");
    }
    Ok(())
}
