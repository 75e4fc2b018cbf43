//! Resets a cluster to a healthy, empty state between tests.
//!
//! The revision is not reset, because a watch that is still open would then stall.

use anyhow::{Context, Result, anyhow};
use coracle_api::etcdserverpb::alarm_request::AlarmAction;
use coracle_api::etcdserverpb::{self as pb, AlarmMember, AlarmType};
use coracle_core::error::Error;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{FaultEffect, FaultInjector, MemberCondition};
use crate::local_cluster::clients::{ClientLink, disconnect};
use crate::local_cluster::members::Member;

const MAX_CONCURRENT_REVOCATIONS: usize = 128;
/// A reset compacts and defragments once the database uses 1/`QUOTA_DIVISOR` of the quota.
const QUOTA_DIVISOR: i64 = 4;

impl FaultInjector {
    pub(super) async fn reset(&self) -> Result<FaultEffect> {
        let clients = self.cluster.clients()?;
        // Traffic that a fault has held back belongs to the previous test, and must not reach the
        // next one.
        let leader = self.cluster.leader_with_quorum(&self.cluster.view().await);
        let faulty = clients.relays(None, None).filter(|relay| {
            leader.is_none()
                || relay.link() != ClientLink::default()
                || self.cluster.condition(relay.member, leader) != MemberCondition::Running
        });
        disconnect(faulty).await;
        self.cluster.network.discard_buffered().await;
        let FaultEffect { warnings, .. } = self.heal(None).await?;
        self.cluster.settle().await?;
        let leader = self.cluster.leader().await.map_err(|_| {
            anyhow!("a membership change has left the cluster without a quorum; start another one")
        })?;
        self.clear_store(leader).await.context("cannot empty the store")?;
        self.cluster.catch_up(leader.index).await?;
        clients.traffic.reset(leader.revision().await?);
        let message = "healed everything and emptied the store".to_owned();
        Ok(FaultEffect { warnings, ..FaultEffect::new(message, []) })
    }

    async fn clear_store(&self, leader: &Member) -> Result<()> {
        let listed: pb::AlarmResponse = leader.call("Alarm", &pb::AlarmRequest::default()).await?;
        let (full, others): (Vec<_>, Vec<_>) =
            listed.alarms.into_iter().partition(|it| it.alarm() == AlarmType::Nospace);
        // Disarm the alarms other than `NOSPACE` first, because `CORRUPT` also rejects deletions.
        disarm(leader, &others).await?;
        clear_authentication(leader).await?;
        self.restore_membership(leader).await?;
        let revoke =
            async |id| match leader.call::<()>("LeaseRevoke", &pb::LeaseRevokeRequest { id }).await
            {
                Err(Error::LeaseNotFound) => Ok(()),
                revoked => revoked,
            };
        let revocations = stream::iter(self.cluster.leases_of(None).await?).map(revoke);
        revocations.buffer_unordered(MAX_CONCURRENT_REVOCATIONS).try_collect::<()>().await?;
        let all =
            pb::DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
        let deleted: pb::DeleteRangeResponse = leader.call("DeleteRange", &all).await?;
        // Compact only if space is short. Otherwise keep the history, so that a watch that
        // reconnects is not cancelled.
        let status: pb::StatusResponse = leader.call("Status", &()).await?;
        if !full.is_empty() || (1..=status.db_size * QUOTA_DIVISOR).contains(&status.db_size_quota)
        {
            let revision = deleted.header.unwrap_or_default().revision;
            match leader.call("Compact", &pb::CompactionRequest { revision, physical: true }).await
            {
                Ok(()) | Err(Error::Compacted) => {}
                Err(error) => return Err(error.into()),
            }
            self.cluster.catch_up(leader.index).await?;
            for member in &self.cluster.members {
                member.call::<()>("Defragment", &()).await?;
            }
        }
        disarm(leader, &full).await
    }

    /// Removes the members that a test has added. Fails if the test has removed an original member.
    async fn restore_membership(&self, leader: &Member) -> Result<()> {
        let mut own = Vec::new();
        for (member, status) in self.cluster.members.iter().zip(self.cluster.view().await.0) {
            let removed = || format!("{} was removed; start another cluster", member.name);
            own.push(status.with_context(removed)?.id);
        }
        let listed: pb::MemberListResponse = leader.call("MemberList", &()).await?;
        for added in listed.members.iter().filter(|member| !own.contains(&member.id)) {
            leader.call::<()>("MemberRemove", &pb::MemberRemoveRequest { id: added.id }).await?;
        }
        Ok(())
    }
}

async fn disarm(leader: &Member, alarms: &[AlarmMember]) -> Result<()> {
    for &AlarmMember { member_id, alarm } in alarms {
        let request = pb::AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        leader.call::<()>("Alarm", &request).await?;
    }
    Ok(())
}

async fn clear_authentication(leader: &Member) -> Result<()> {
    if leader.call::<pb::AuthStatusResponse>("AuthStatus", &()).await?.enabled {
        leader.call::<()>("AuthDisable", &()).await?;
    }
    for name in leader.call::<pb::AuthUserListResponse>("UserList", &()).await?.users {
        leader.call::<()>("UserDelete", &pb::AuthUserDeleteRequest { name }).await?;
    }
    for role in leader.call::<pb::AuthRoleListResponse>("RoleList", &()).await?.roles {
        leader.call::<()>("RoleDelete", &pb::AuthRoleDeleteRequest { role }).await?;
    }
    Ok(())
}
