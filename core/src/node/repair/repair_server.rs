//! The healthy side of a repair: serves values and whole states to a member that is repairing
//! itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{FETCH_TIMEOUT, values};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{FetchState, FetchValues, FetchedState, FetchedValues};
use crate::api::etcdserverpb::{AlarmRequest, AlarmType};
use crate::backend::{Backend, BackendView, Chunks};
use crate::cluster::Alarms;
use crate::error::{Code, Error, Fatal};
use crate::limits::SNAPSHOT_WINDOW_CHUNKS;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::leader::proposals::Propose;
use crate::platform::{run_in_steps, run_on_worker};
use crate::raft::StateMachineContext;
use crate::raft::storage::snapshot::load_applied_from_view;
use crate::sync::Mutex;

pub(in crate::node) struct RepairServer {
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub backend: Arc<Backend>,
    pub alarms: Arc<Alarms>,
    /// Provides the applied index and the backend's worker.
    pub shared: Arc<StateMachineContext>,
    pub chunk_bytes: usize,
    pub transfers: Arc<StateTransfers>,
}

/// The state transfers in progress, at most one per member. Only the backend's worker holds the
/// lock for long.
#[derive(Default)]
pub(in crate::node) struct StateTransfers(Mutex<BTreeMap<u64, StateTransfer>>);

struct StateTransfer {
    id: u64,
    /// The view being sent and its remaining chunks; `None` after the last chunk.
    state: Option<(BackendView, Chunks)>,
    /// The number of responses built so far, and the last one, which is kept for a retried request.
    response_count: u64,
    last_response: FetchedState,
    /// The chunks buffered for the next response.
    buffer: Vec<u8>,
    requested_at: Duration,
}

impl StateTransfer {
    /// Reads at most one chunk for response `number`, whose target size is `bytes`. Returns `None`
    /// if more chunks are needed, and `Some(None)` if the transfer is no longer valid.
    fn step(&mut self, number: u64, bytes: u64) -> Result<Option<Option<FetchedState>>, Fatal> {
        if number == self.response_count
            && let Some((view, mut chunks)) = self.state.take()
        {
            let data = match chunks.next().transpose() {
                Err(_) if view.is_revoked() => return Ok(Some(None)),
                data => data?.unwrap_or_default(),
            };
            self.buffer.extend_from_slice(&data);
            self.state = (!self.buffer.is_empty()).then_some((view, chunks));
            if !data.is_empty() && (self.buffer.len() as u64) < bytes {
                return Ok(None);
            }
            self.last_response.data = std::mem::take(&mut self.buffer).into();
            self.response_count += 1;
        }
        Ok(Some(
            (self.response_count.checked_sub(1) == Some(number))
                .then(|| self.last_response.clone()),
        ))
    }
}

impl RepairServer {
    pub(in crate::node) async fn serve_values(
        &self,
        from: u64,
        request: FetchValues,
    ) -> Result<FetchedValues, Error> {
        self.failure_policy.members.get(from).ok_or(Error::MemberNotFound)?;
        let (backend, failure_policy) = (self.backend.clone(), self.failure_policy.clone());
        let read = move || {
            Ok(values::serve(&backend, &request, &|fatal| _ = failure_policy.report(fatal)))
        };
        self.on_worker(read).await
    }

    pub(in crate::node) async fn serve_state(
        &self,
        from: u64,
        request: FetchState,
        proposer: &dyn Propose,
    ) -> Result<FetchedState, Error> {
        self.failure_policy.members.get(from).ok_or(Error::MemberNotFound)?;
        if request.chunk == 0 {
            self.begin_transfer(from, request, proposer).await?;
        }
        let transfers = self.transfers.clone();
        let now = self.shared.clock.now();
        let bytes = request.bytes.min(SNAPSHOT_WINDOW_CHUNKS * self.chunk_bytes as u64);
        let read = move || match transfers.0.lock().get_mut(&from) {
            Some(transfer) if transfer.id == request.transfer => {
                transfer.requested_at = now;
                transfer.step(request.chunk, bytes)
            }
            _ => Ok(Some(None)),
        };
        let chunk = run_in_steps(&self.shared.worker, read).await;
        let chunk = chunk.map_err(|fatal| self.failure_policy.report(fatal))?;
        chunk.ok_or_else(|| unavailable("it has ended the transfer"))
    }

    async fn begin_transfer(
        &self,
        from: u64,
        request: FetchState,
        proposer: &dyn Propose,
    ) -> Result<(), Error> {
        // During a CORRUPT alarm, send no state: this member may be the one that has diverged.
        if self.alarms.is_raised(AlarmType::Corrupt) {
            return Err(Error::Corrupt);
        }
        let before = self.shared.applied.get();
        let least_applied = match request.oldest {
            Some(oldest) if before >= oldest => oldest,
            Some(_) => return Err(unavailable("its state is too old")),
            None => commit_barrier(proposer).await.map(|()| before + 1)?,
        };
        let backend = self.backend.clone();
        let transfers = self.transfers.clone();
        let chunk_bytes = self.chunk_bytes;
        let requested_at = self.shared.clock.now();
        let begin = move || {
            backend.flush()?;
            let (view, id) = (backend.client_view(), request.transfer);
            let last_response = FetchedState {
                applied: load_applied_from_view(&view)?.0.map(Into::into),
                ..Default::default()
            };
            let applied = last_response.applied.map_or(0, |entry| entry.index);
            assert!(applied >= least_applied, "the state has the barrier, or joins the kept log");
            let state = Some((view.clone(), view.chunks_of(chunk_bytes)));
            let mut transfers = transfers.0.lock();
            if transfers.get(&from).is_none_or(|transfer| transfer.id != id) {
                transfers.insert(
                    from,
                    StateTransfer {
                        id,
                        state,
                        response_count: 0,
                        last_response,
                        buffer: Vec::new(),
                        requested_at,
                    },
                );
            }
            Ok(())
        };
        self.on_worker(begin).await
    }

    async fn on_worker<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, Fatal> + Send + 'static,
    ) -> Result<T, Error> {
        run_on_worker(&self.shared.worker, job)
            .await
            .map_err(|fatal| self.failure_policy.report(fatal))
    }

    /// Drops the transfers that peers have abandoned, which releases their backend views.
    pub(in crate::node) fn discard_abandoned(&self) {
        let is_abandoned = |_: &u64, it: &mut StateTransfer| {
            self.shared.clock.since(it.requested_at) > FETCH_TIMEOUT * 2
        };
        let Some(mut transfers) = self.transfers.0.try_lock() else { return };
        for abandoned in transfers.extract_if(.., is_abandoned) {
            self.shared.worker.submit(Box::new(move || drop(abandoned)));
        }
    }
}

/// Commits and applies a no-op barrier entry; [`Repair`](super::Repair) explains why. The command
/// only lists the alarms.
async fn commit_barrier(proposer: &dyn Propose) -> Result<(), Error> {
    let barrier = CommandRequest::Alarm(AlarmRequest::default());
    if proposer.propose_if_leader_known(barrier).await.is_err() {
        return Err(unavailable("the other members cannot commit without this one"));
    }
    Ok(())
}

fn unavailable(text: &str) -> Error {
    Error::Other(Code::Unavailable, text.to_owned())
}
