//! Rejects writes during an alarm or above the backend's quota, and raises NOSPACE. MNT-02.

use std::sync::Arc;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::AlarmType;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::identity::Identity;
use crate::auth::Caller;
use crate::backend::Backend;
use crate::cluster::{Alarms, MemberIdentity};
use crate::error::Error;
use crate::node::gate::ClientGate;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::space::SpaceReclaimer;
use crate::quota::{Quota, put_cost};
use crate::raft::StateMachineContext;
use crate::standby::StandbyState;

/// Checks writes against alarms and the quota.
pub struct QuotaGuard {
    leader: Arc<LeaderTracker>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    alarms: Arc<Alarms>,
    standby: Arc<StandbyState>,
    gate: Arc<ClientGate>,
    backend: Arc<Backend>,
    quota: Arc<Quota>,
    identity: MemberIdentity,
    space: Arc<SpaceReclaimer>,
    shared: Arc<StateMachineContext>,
}

impl QuotaGuard {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(QuotaGuard {
            leader: path.leader.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            alarms: handles.state.alarms.clone(),
            standby: handles.state.standby.clone(),
            gate: handles.gate.clone(),
            backend: handles.state.backend.clone(),
            quota: handles.state.quota.clone(),
            identity: handles.identity,
            space: handles.space.clone(),
            shared: handles.shared.clone(),
        })
    }

    /// The error with which this member would reject even the smallest put, because of an alarm or
    /// its quota. Raises no alarm.
    pub fn put_rejection(&self) -> Option<Error> {
        let cost = put_cost(&pb::PutRequest::default());
        let fits = self.quota.has_capacity(self.backend.size(), cost);
        self.alarm_error().or((!fits).then_some(Error::NoSpace))
    }

    fn alarm_error(&self) -> Option<Error> {
        match self.alarms.is_raised(AlarmType::Corrupt) {
            true => Some(Error::Corrupt),
            false => self.alarms.is_raised(AlarmType::Nospace).then_some(Error::NoSpace),
        }
    }

    /// Rejects a write that would exceed the backend's quota, and raises the alarm. MNT-02.
    pub(in crate::node) async fn check_quota(&self, by: &Caller, cost: u64) -> Result<(), Error> {
        // A standby's writes count towards the primary's quota.
        if self.standby.stored_role().is_standby() {
            return Ok(());
        }
        if self.standby.fenced_by().is_some() {
            self.gate.admit(by.passes_fence()).await?;
        }
        if let Some(error) = self.alarm_error() {
            // Catch up first, because an entry that this member has not applied may have disarmed
            // the alarm. Proposing the write instead would let rejected writes fill the log on a
            // full disk.
            Box::pin(self.read_index.linearize()).await.map_err(|_| error)?;
            self.alarm_error().map_or(Ok(()), Err)?;
        }
        if self.quota.has_capacity(self.backend.size(), cost)
            || Box::pin(self.space.wait_for_space(cost)).await
        {
            return Ok(());
        }
        if !self.is_catching_up() {
            // If there is no leader to raise the alarm, the request is rejected anyway.
            let _ = self.raise_no_space().await;
        }
        Err(Error::NoSpace)
    }

    /// Whether this member's size is that of a past state, which a later entry may have compacted.
    fn is_catching_up(&self) -> bool {
        self.shared.applied.get() < self.shared.headroom.catch_up_end()
    }

    async fn raise_no_space(&self) -> Result<(), Error> {
        let (quota, size) = (self.quota.bytes(), self.backend.size());
        crate::log!(warn, quota, size, "message exceeded backend quota; raising alarm");
        let raise = pb::AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: self.identity.member_id,
            alarm: AlarmType::Nospace as i32,
        };
        self.proposer.propose(&Identity::Internal, CommandRequest::Alarm(raise)).await.map(|_| ())
    }

    /// Raises the alarm when this member has applied a write that exceeds its own quota: the member
    /// that received the write may have a larger one. MNT-02.
    pub(in crate::node) async fn watch_quota(self: Arc<Self>) {
        loop {
            self.quota.exceeded.notified().await;
            let was_catching_up = self.is_catching_up();
            self.shared.applied.wait(self.shared.headroom.catch_up_end()).await;
            if self.space.wait_for_space(put_cost(&pb::PutRequest::default())).await {
                continue;
            }
            // The others have defragmented while this member was away, and no client waits here.
            if was_catching_up && self.space.wait_for_defragmentation().await {
                continue;
            }
            while !self.alarms.is_raised(AlarmType::Nospace) && self.raise_no_space().await.is_err()
            {
                if self.leader.wait_before_retry().await.is_err() {
                    return;
                }
            }
        }
    }
}
