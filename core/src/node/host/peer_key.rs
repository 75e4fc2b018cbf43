//! The node's interface for a host whose members prove a peer key to each other.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::peer_key_update::Step;
use crate::api::coraclepb::{AuthCommand, PeerKey, PeerKeyUpdate};
use crate::api::identity::Identity;
use crate::apply::ReplicatedState;
use crate::error::Error;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::platform::{Worker, run_on_worker};
use crate::protocol;

/// Replicates the peer key, and which members hold it.
pub struct PeerKeyRegistry {
    proposer: Arc<Proposer>,
    state: Arc<ReplicatedState>,
    worker: Arc<dyn Worker>,
    failure_policy: Arc<StorageFailurePolicy>,
    member_id: u64,
}

impl PeerKeyRegistry {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(PeerKeyRegistry {
            proposer: path.proposer.clone(),
            state: handles.state.clone(),
            worker: handles.shared.worker.clone(),
            failure_policy: handles.failure_policy.clone(),
            member_id: handles.identity.member_id,
        })
    }

    /// The key according to the applied entries.
    pub fn get(&self) -> Option<PeerKey> {
        self.state.auth.peer_key()
    }

    /// Waits until the key has changed, or authentication was enabled or disabled. Only one task
    /// may wait.
    pub async fn changed(&self) {
        self.state.auth.peer_key_changed.notified().await;
    }

    /// Makes the applied state durable, so that a restart never finds an older state of the key.
    pub async fn flush(&self) -> Result<(), Error> {
        let backend = self.state.backend.clone();
        self.failure_policy.or_stop(run_on_worker(&self.worker, move || backend.flush()).await)
    }

    /// Whether all members run a release that knows the peer key.
    pub fn is_supported(&self) -> bool {
        self.state.members.protocol.is_at_least(protocol::ACCESS_CONTROL)
    }

    /// Proposes `secret` as the key, if it [is supported](Self::is_supported). The first one wins.
    pub async fn create(&self, secret: Bytes) -> Result<(), Error> {
        if self.is_supported() { self.propose(Step::Create(secret)).await } else { Ok(()) }
    }

    /// Tells the cluster that this member has stored the key, unless that would change nothing. It
    /// does change something after the last member without the key was removed.
    pub async fn confirm(&self) -> Result<(), Error> {
        let is_needed = self.get().is_some_and(|key| {
            !key.is_required
                && (!key.holders.contains(&self.member_id)
                    || key.is_held_by_all(&self.state.members.list()))
        });
        if is_needed { self.propose(Step::Confirm(self.member_id)).await } else { Ok(()) }
    }

    async fn propose(&self, step: Step) -> Result<(), Error> {
        let request = Some(AuthRequest::PeerKeyUpdate(PeerKeyUpdate { step: Some(step) }));
        let command = Request::Auth(AuthCommand { request });
        self.proposer.propose(&Identity::Internal, command).await.map(drop)
    }
}
