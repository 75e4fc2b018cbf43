//! Appends commands to the leader's log, and waits for their outcome.

use std::sync::Arc;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;

use super::context::Context;
use super::election::write_gate::WriteGate;
use super::error::ProposeError;
use super::handles::{Handles, Openraft};
use super::replication::pacing::Pacer;
use super::types::{ProposedCommand, TypeConfig};
use crate::api::reply::{Outcome, Reply};

/// What a proposal waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// Wait for the result of applying the entry on this member.
    Apply,
    /// Wait only for the entry's commit, which an apply backlog does not delay. The outcome is then
    /// [`Reply::Empty`].
    Commit,
}

/// A proposal's log index and outcome.
pub(super) type ProposalResult = Result<(u64, Outcome), ProposeError>;
type Responder<R> = ProgressResponder<TypeConfig<R>, ClientWriteResult<TypeConfig<R>>>;

/// Passes commands to openraft: paced (rule 26), and paused during a transfer (rule 19).
pub(super) struct Proposals<R: AsyncRuntime> {
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    write_gate: Arc<WriteGate>,
    pacer: Pacer,
}

impl<R: AsyncRuntime> Proposals<R> {
    pub(super) fn new(handles: &Handles<R>) -> Self {
        Proposals {
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            write_gate: handles.write_gate.clone(),
            pacer: Pacer::new(handles.context.options.max_pacing_interval),
        }
    }

    /// Proposes an encoded command on the leader.
    pub(super) async fn propose(&self, command: Bytes, wait_for: WaitFor) -> ProposalResult {
        let _pending = self.pacer.admit(super::runtime::<R>(), &self.context.host.clock).await;
        let permit = self.write_gate.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(wait_for);
        self.raft
            .client_write_ff(ProposedCommand(command), Some(responder))
            .await
            .map_err(|_| ProposeError::Stopped)?;
        drop(permit);
        proposed.await
    }

    /// Proposes an encoded command, but only if this member is the leader in `term`.
    pub(super) async fn propose_in_term(
        &self,
        term: u64,
        command: Bytes,
        wait_for: WaitFor,
    ) -> ProposalResult {
        let permit = self.write_gate.enter().ok_or(ProposeError::NotAccepted)?;
        let (responder, proposed) = responder::<R>(wait_for);
        let write = self.raft.write(ProposedCommand(command)).responder(responder);
        write.with_leader(term).await.map_err(|_| ProposeError::Stopped)?;
        drop(permit);
        proposed.await
    }
}

/// The responder for a proposal, and the future that it completes.
fn responder<R: AsyncRuntime>(
    wait_for: WaitFor,
) -> (Responder<R>, impl Future<Output = ProposalResult>) {
    let (responder, committed, applied) = match wait_for {
        WaitFor::Apply => {
            let (responder, applied) = Responder::<R>::complete_only();
            (responder, None, applied)
        }
        WaitFor::Commit => {
            let (responder, committed, applied) = Responder::<R>::new();
            (responder, Some(committed), applied)
        }
    };
    let proposed = async move {
        if let Some(committed) = committed
            && let Ok(log_id) = committed.await
        {
            return Ok((log_id.index, Ok(Reply::Empty)));
        }
        match applied.await {
            Ok(Ok(response)) => Ok((response.log_id.index, response.data)),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposeError::NotAccepted),
            // The outcome is unknown: Raft stopped while it was processing the entry, which other
            // members may already have.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    };
    (responder, proposed)
}
