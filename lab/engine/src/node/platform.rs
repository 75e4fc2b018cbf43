//! A laboratory node's `Platform`: virtual time, seeded randomness and the virtual network.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::append_entries_response::Kind;
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::logging;
use coracle_core::platform::journal::Journal;
use coracle_core::platform::step::{Executor, StepRuntime, StepWorker};
use coracle_core::platform::{
    Disk, PasswordHasher, PeerTarget, Platform, SplitMix64, Transport, TransportError, Worker,
};
use coracle_core::sync::Mutex;
use coracle_core::trace::Trace;
use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use prost::Message;

use super::disk::LabDisk;
use super::hang::DiskWorker;
use super::identity::IdentityDisk;
use super::passwords::LabPasswords;
use super::{SharedState, TASK_TAG};
use crate::protocol::{Body, MILLISECOND, Nanos, NodeNumber, NodeSetup, TimeoutBand};
use crate::seeds::derive_seed;

/// The wall-clock time at virtual time zero: 2026-01-01.
const EPOCH_MILLIS: u64 = 1_767_225_600_000;

/// Selects the random sequence of election timeouts. With this one, the default seed elects its
/// first leader well ahead of the other nodes' timeouts.
const TIMEOUT_SEQUENCE: u64 = 1700;

/// The name of the WAL worker, whose jobs are delayed by the disk's sync latency.
const LOG_WORKER: &str = "wal";

/// A peer is logged as unresponsive if a call to it is abandoned after at least this long, and it
/// has not responded to any call for [`PEER_SILENCE_MIN`]. This replaces the server's health
/// probes, which would add messages to every run.
const CALL_WAIT_MIN: Nanos = 50 * MILLISECOND;
const PEER_SILENCE_MIN: Nanos = 2_000 * MILLISECOND;

/// The platform of one node.
pub(crate) struct LabPlatform {
    executor: Executor,
    disk: Arc<dyn Disk>,
    shared: Arc<SharedState>,
    number: NodeNumber,
    started_millis: u64,
    passwords: Arc<LabPasswords>,
    journal: Arc<Journal>,
    /// The band of the first election timeout, until it is drawn.
    first_timeout: Mutex<Option<TimeoutBand>>,
    later_timeouts: TimeoutBand,
    /// Election timeouts have their own random sequence, so that other draws do not change them.
    timeouts: Mutex<SplitMix64>,
}

impl LabPlatform {
    pub(super) fn new(
        setup: &NodeSetup,
        executor: Executor,
        disk: Arc<LabDisk>,
        shared: Arc<SharedState>,
    ) -> LabPlatform {
        let started_millis = EPOCH_MILLIS + setup.clock_ahead_ms + shared.lock().now / 1_000_000;
        let disk: Arc<dyn Disk> = match setup.tuning.loses_unsynced {
            true => Arc::new(IdentityDisk::new(disk, setup.seed)),
            false => disk,
        };
        let passwords = Arc::new(LabPasswords::new(executor.clone()));
        LabPlatform {
            executor,
            disk,
            shared,
            number: setup.number,
            started_millis,
            passwords,
            journal: Arc::default(),
            first_timeout: Mutex::new(Some(setup.first_timeout)),
            later_timeouts: setup.later_timeouts,
            timeouts: Mutex::new(SplitMix64(derive_seed(setup.seed, TIMEOUT_SEQUENCE))),
        }
    }
}

impl Platform for LabPlatform {
    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(LabTransport { shared: self.shared.clone(), local_node: self.number })
    }

    fn monotonic(&self) -> Duration {
        self.executor.now()
    }

    fn unix_millis(&self) -> u64 {
        self.started_millis + self.executor.now().as_millis() as u64
    }

    fn random(&self) -> u64 {
        self.executor.random()
    }

    fn election_random(&self) -> u64 {
        let band = self.first_timeout.lock().take().unwrap_or(self.later_timeouts);
        band.narrow(self.timeouts.lock().next_u64())
    }

    fn allows_campaign(&self) -> bool {
        !self.shared.lock().is_held_back
    }

    fn worker(&self, name: &str) -> Arc<dyn Worker> {
        let (shared, writes_log) = (self.shared.clone(), name == LOG_WORKER);
        let executor = self.executor.clone();
        let latency = move || match writes_log {
            true => {
                let (now, mut state) = (executor.now(), shared.lock());
                let latency = Duration::from_micros(state.disk.latency_us.into());
                state.sync_completes_at = now + latency;
                state.sync_time += latency;
                logging::log_slow_sync(latency);
                latency
            }
            false => Duration::from_millis(shared.lock().disk.backend_latency_ms.into()),
        };
        let inner = Arc::new(StepWorker::new(&self.executor, TASK_TAG, Arc::new(latency)));
        Arc::new(DiskWorker { inner, shared: self.shared.clone(), writes_log })
    }

    fn password_hasher(&self) -> Option<Arc<dyn PasswordHasher>> {
        Some(self.passwords.clone())
    }

    fn journal(&self) -> Arc<Journal> {
        self.journal.clone()
    }

    fn trace(&self) -> Trace {
        Trace::with_listener(self.shared.clone())
    }
}

/// The wall-clock time of a node with an accurate clock, at the virtual time `at`.
pub(crate) fn unix_seconds(at: Nanos) -> u64 {
    (EPOCH_MILLIS + at / MILLISECOND) / 1_000
}

/// The peer URL of a node.
pub fn member_url(number: NodeNumber) -> String {
    format!("http://{}:2380", super::node_name(number))
}

/// The node at a peer URL.
pub fn node_at_url(url: &str) -> Option<NodeNumber> {
    let rest = url.strip_prefix("http://node")?;
    rest.split(':').next()?.parse().ok()
}

/// The peer transport over the virtual network. Each call consists of two packets.
struct LabTransport {
    shared: Arc<SharedState>,
    local_node: NodeNumber,
}

impl Transport for LabTransport {
    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let number = target.urls.iter().find_map(|url| node_at_url(url));
        let Some(number) = number.filter(|number| *number != self.local_node) else {
            let text = format!("no node at {}", target.urls.join(", "));
            return Box::pin(async { Err(TransportError::Unreachable(text)) });
        };
        let shared = self.shared.clone();
        Box::pin(async move {
            let (sender, response) = oneshot::channel();
            let call = {
                let mut state = shared.lock();
                if starts_campaign(&request) {
                    state.timer.on_pre_votes_requested();
                }
                state.next_call += 1;
                let call = state.next_call;
                state.pending_calls.insert(call, (number, sender));
                call
            };
            let sent_at = shared.lock().now;
            let _guard = PendingCallGuard {
                shared: shared.clone(),
                call,
                to: number,
                member: target.id,
                sent_at,
            };
            let member = shared.lock().member_id();
            let data = request.encode_to_vec();
            shared.send(number, Body::PeerRequest { call, member, to: target.id, data });
            match with_timeout(timeout, response).await {
                Some(Ok(response)) => Ok(response),
                Some(Err(_)) => Err(TransportError::Broken("it was closed".to_owned())),
                None => Err(TransportError::Timeout(timeout)),
            }
        })
    }
}

async fn with_timeout<F: Future + Send>(timeout: Duration, future: F) -> Option<F::Output> {
    use openraft_rt::AsyncRuntime;
    StepRuntime::timeout(timeout, future).await.ok()
}

/// Unregisters a call when its caller gets the response or stops waiting.
struct PendingCallGuard {
    shared: Arc<SharedState>,
    call: u64,
    to: NodeNumber,
    member: u64,
    sent_at: Nanos,
}

impl Drop for PendingCallGuard {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        let has_no_response = state.pending_calls.remove(&self.call).is_some();
        let last_response = state.last_response_at.get(&self.to).copied().unwrap_or(0);
        if has_no_response
            && state.now >= (self.sent_at + CALL_WAIT_MIN).max(last_response + PEER_SILENCE_MIN)
        {
            let now = state.now;
            state.last_response_at.insert(self.to, now);
            let error =
                TransportError::Timeout(Duration::from_millis((now - self.sent_at) / MILLISECOND));
            logging::log_unresponsive_peer(self.member, &error);
        }
    }
}

/// Whether this is a pre-vote for a campaign. A restarted node also sends pre-votes to probe its
/// peers' logs, but with term 0.
fn starts_campaign(request: &PeerRequest) -> bool {
    let Some(Request::PreVote(pre_vote)) = &request.request else { return false };
    pre_vote.vote.as_ref().is_some_and(|vote| vote.term > 0)
}

/// Whether this request, if it is accepted, restarts the receiver's election timer.
pub(super) fn restarts_timer(request: &PeerRequest) -> bool {
    matches!(request.request, Some(Request::AppendEntries(_) | Request::Vote(_)))
}

/// Whether the peer accepted an AppendEntries or a vote request.
pub(super) fn is_accepted(response: &PeerResponse) -> bool {
    match &response.response {
        Some(Response::AppendEntries(response)) => response.kind() != Kind::HigherVote,
        Some(Response::Vote(response)) => response.granted,
        _ => false,
    }
}
