//! Resolves a known divergence: queries the other members, and persists and logs the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Divergence, DivergenceDetector, REPLACE_FILE, WipeStatus};
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::backend::Backend;
use crate::error::Fatal;
use crate::node::failure::removal::RemovalNotices;
use crate::node::failure::stop::{StopReason, StopSignal};
use crate::platform::Runtime;
use crate::platform::{Transport, Worker};
use crate::raft::{LogStore, PeerError};
use crate::watch::Hub;

/// The interval for reconnecting to a member with a different origin, in election timeouts.
const RECONNECT_INTERVAL_FACTOR: u32 = 3;

const UNKNOWN_MEMBER_REMEDY: &str = "run `coracle ctl diagnose`; this member's table lacks the \
    differing peers. Start the members that are down. If this is the only member, compare the \
    data with `coracle utl diff`; only if those peers are left from a former cluster, stop them, \
    and start it once with --force-new-cluster";

pub(in crate::node) struct DivergenceResolver {
    pub detector: Arc<DivergenceDetector>,
    pub transport: Arc<dyn Transport>,
    pub backend: Arc<Backend>,
    pub worker: Arc<dyn Worker>,
    pub log: LogStore,
    pub hub: Arc<Hub>,
    pub stop: Arc<StopSignal>,
    pub removal_notices: Arc<RemovalNotices>,
    pub election_timeout: Duration,
    pub runtime: Runtime,
}

/// The divergence status that was last logged.
#[derive(Default)]
struct LoggedStatus {
    members: Vec<u64>,
    is_rejecting: bool,
}

impl DivergenceResolver {
    /// Runs the resolver. Returns only if this member turns out to have been wiped, with the error
    /// that stops it.
    pub(in crate::node) async fn run(&self) -> Fatal {
        let detector = &self.detector;
        let has_job = Arc::new(AtomicBool::new(false));
        let mut logged = LoggedStatus::default();
        let mut disconnected_at = detector.clock.now();
        loop {
            let newness = detector.state.lock().wipe_status;
            if let WipeStatus::Wiped(entry) = newness {
                crate::log!(warn, "this member has run before, but has started without its data");
                return self.log.record_missing_entry(entry).await;
            }
            detector.reevaluate();
            self.log_changes(&mut logged);
            let is_unsaved = detector.state.lock().is_dirty;
            if logged.members.is_empty() && !is_unsaved {
                detector.changed.notified().await;
                continue;
            }
            if detector.clock.since(disconnected_at)
                >= self.election_timeout * RECONNECT_INTERVAL_FACTOR
            {
                disconnected_at = detector.clock.now();
                self.disconnect_other_clusters();
            }
            self.ping_all();
            // Submit the disk job without waiting for it, so that a hung disk does not block the
            // pings.
            if !has_job.swap(true, Ordering::AcqRel) {
                self.submit_disk_job(has_job.clone());
            }
            // Sleep first: each response may change the divergence log, which would otherwise cause
            // a busy loop of pings.
            self.runtime.sleep(self.election_timeout / 20).await;
            let _ =
                self.runtime.timeout(self.election_timeout / 5, detector.changed.notified()).await;
        }
    }

    /// Disconnects from peers with a different origin. A host name may have resolved to a second
    /// cluster with the same IDs, and may resolve correctly by now.
    fn disconnect_other_clusters(&self) {
        let differences = self.detector.status().divergences;
        for divergence in differences.iter().filter(|it| it.finding.kind() == Kind::Origin) {
            self.transport.disconnect(divergence.member.id);
        }
    }

    /// Pings every other member. The transport compares the lineage summaries in the responses.
    fn ping_all(&self) {
        let DivergenceDetector { members, identity, .. } = &*self.detector;
        let diverged = self.detector.status().divergences.into_iter().map(|it| it.member);
        let unlisted = diverged.filter(|member| members.get(member.id).is_none());
        let all = members.list().into_iter().chain(unlisted);
        for member in all.filter(|it| it.id != identity.member_id && !it.peer_ur_ls.is_empty()) {
            let ping = PeerRequest::new(Request::Ping(Default::default()));
            let id = member.id;
            let call =
                self.transport.call(members.peer_target(member), ping, self.election_timeout * 2);
            let notices = self.removal_notices.clone();
            // Raft sends nothing to a diverged member, so only the response to this ping can tell
            // this member that it was removed.
            self.runtime.spawn(async move {
                if let Ok(PeerResponse { response: Some(Response::Error(status)), .. }) = call.await
                    && PeerError::from_wire(&status) == PeerError::Removed
                {
                    notices.receive(id);
                }
            });
        }
    }

    /// Persists the divergence log, and stops the node if the operator has requested that its data
    /// be replaced.
    fn submit_disk_job(&self, has_job: Arc<AtomicBool>) {
        let detector = self.detector.clone();
        let backend = self.backend.clone();
        let stop = self.stop.clone();
        self.worker.submit(Box::new(move || {
            let disk = detector.platform.disk();
            let mut state = detector.state.lock();
            let unsaved = std::mem::take(&mut state.is_dirty).then(|| state.divergence_log.clone());
            drop(state);
            // The next round retries, for example once a full disk has space again.
            if unsaved.is_some_and(|divergence_log| divergence_log.store(&*disk).is_err()) {
                detector.state.lock().is_dirty = true;
            }
            if detector.has_stopped_serving() && disk.open(REPLACE_FILE, false).is_ok() {
                // If the flush fails, the quarantined log still has the last entries.
                let _ = backend.flush();
                stop.stop(StopReason::Corrupt(format!("the file {REPLACE_FILE} was created")));
            }
            has_job.store(false, Ordering::Release);
        }));
    }

    /// Logs changes of the divergence status, and cancels the watches if this member has stopped
    /// serving.
    fn log_changes(&self, logged: &mut LoggedStatus) {
        let status = self.detector.status();
        let members: Vec<u64> = status.divergences.iter().map(|it| it.member.id).collect();
        for found in status.divergences.iter().filter(|it| !logged.members.contains(&it.member.id))
        {
            crate::log!(
                error,
                remote_peer_id = format!("{:x}", found.member.id),
                evidence = found.finding.describe(),
                since_unix_millis = found.unix_millis,
                "the data of this member and of a peer differ"
            );
        }
        for member in logged.members.iter().filter(|id| !members.contains(id)) {
            let remote_peer_id = format!("{member:x}");
            crate::log!(info, remote_peer_id, "the difference to a peer has ended");
        }
        if status.is_rejecting && !logged.is_rejecting {
            self.hub.wake_streams();
            let open = status.divergences.iter().filter(|it| !it.is_outvoted);
            let is_listed = |it: &Divergence| self.detector.members.get(it.member.id).is_some();
            let remedy = match open.clone().any(is_listed) {
                true => "run `coracle ctl diagnose`",
                false => UNKNOWN_MEMBER_REMEDY,
            };
            crate::log!(
                error,
                differing_peers = hex_list(open.clone().map(|it| it.member.id)),
                agreeing_peers = hex_list(members_agreeing_on_all(open)),
                remedy,
                "this member refuses clients, because no majority agrees with its data"
            );
        } else if logged.is_rejecting && !status.is_rejecting {
            crate::log!(info, "this member serves clients again");
        }
        *logged = LoggedStatus { members, is_rejecting: status.is_rejecting };
    }
}

fn members_agreeing_on_all<'a>(
    mut differences: impl Iterator<Item = &'a Divergence> + Clone,
) -> impl Iterator<Item = u64> {
    let first = differences.next().map(|it| it.agreeing.clone()).unwrap_or_default();
    first.into_iter().filter(move |id| differences.clone().all(|it| it.agreeing.contains(id)))
}

fn hex_list(members: impl Iterator<Item = u64>) -> String {
    members.map(|id| format!("{id:x}")).collect::<Vec<_>>().join(",")
}
