//! What a member does while it knows of a difference: asks the others, stores and logs the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Comparison, Difference, Newness, REPLACE_FILE};
use crate::api::coraclepb::finding::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::backend::Backend;
use crate::error::Fatal;
use crate::node::failure::stop::{StopReason, StopSignal};
use crate::platform::Runtime;
use crate::platform::{Transport, Worker};
use crate::raft::{LogStore, PeerError};
use crate::watch::Hub;

/// A member of another origin is dialled again after so many election timeouts.
const REDIAL_TIMEOUTS: u32 = 3;

const UNLISTED_REMEDY: &str = "run `coracle ctl diagnose`; this member's table lacks the \
    differing peers. Start the members that are down. If this is the only member, and those peers \
    are left from a former cluster, stop them, and start it once with --force-new-cluster";

pub(in crate::node) struct Survey {
    pub comparison: Arc<Comparison>,
    pub transport: Arc<dyn Transport>,
    pub backend: Arc<Backend>,
    pub worker: Arc<dyn Worker>,
    pub log: LogStore,
    pub hub: Arc<Hub>,
    pub stop: Arc<StopSignal>,
    pub election_timeout: Duration,
    pub runtime: Runtime,
}

/// What was last logged.
#[derive(Default)]
struct Logged {
    members: Vec<u64>,
    is_refusing: bool,
}

impl Survey {
    /// Returns only if this member turns out to be wiped, with the error that stops it.
    pub(in crate::node) async fn run(&self) -> Fatal {
        let comparison = &self.comparison;
        let has_job = Arc::new(AtomicBool::new(false));
        let mut logged = Logged::default();
        let mut disconnected_at = comparison.clock.now();
        loop {
            let newness = comparison.state.lock().newness;
            if let Newness::Wiped(entry) = newness {
                crate::log!(warn, "this member has run before, but has started without its data");
                return self.log.lacks(entry).await;
            }
            comparison.review();
            self.tell(&mut logged);
            let is_unsaved = comparison.state.lock().is_unsaved;
            if logged.members.is_empty() && !is_unsaved {
                comparison.changed.notified().await;
                continue;
            }
            if comparison.clock.since(disconnected_at) >= self.election_timeout * REDIAL_TIMEOUTS {
                disconnected_at = comparison.clock.now();
                self.disconnect_other_clusters();
            }
            self.ask_all();
            // A disk that hangs must not hold the questions up.
            if !has_job.swap(true, Ordering::AcqRel) {
                self.use_disk(has_job.clone());
            }
            // Each answer may change the ledger, which must not lead to questions without a pause.
            self.runtime.sleep(self.election_timeout / 20).await;
            let _ = self
                .runtime
                .timeout(self.election_timeout / 5, comparison.changed.notified())
                .await;
        }
    }

    /// A name may have led to a second cluster with the same IDs, and may be right again by now.
    fn disconnect_other_clusters(&self) {
        let differences = self.comparison.standing().differences;
        for difference in differences.iter().filter(|it| it.finding.kind() == Kind::Origin) {
            self.transport.disconnect(difference.member.id);
        }
    }

    /// Sends a ping to each other member. The transport compares their answers.
    fn ask_all(&self) {
        let Comparison { members, own, .. } = &*self.comparison;
        let differing = self.comparison.standing().differences.into_iter().map(|it| it.member);
        let unlisted = differing.filter(|member| members.get(member.id).is_none());
        let all = members.list().into_iter().chain(unlisted);
        for member in all.filter(|it| it.id != own.member_id && !it.peer_ur_ls.is_empty()) {
            let ping = PeerRequest::of(Request::Ping(Default::default()));
            let call = self.transport.call(members.target(member), ping, self.election_timeout * 2);
            let stop = self.stop.clone();
            // Raft sends nothing to a member that differs, so it would never get this answer.
            self.runtime.spawn(async move {
                if let Ok(PeerResponse { response: Some(Response::Error(status)), .. }) = call.await
                    && PeerError::from_wire(&status) == PeerError::Removed
                {
                    stop.stop(StopReason::Removed);
                }
            });
        }
    }

    /// Stores the ledger, and stops the node if the operator has asked to replace its data.
    fn use_disk(&self, has_job: Arc<AtomicBool>) {
        let comparison = self.comparison.clone();
        let backend = self.backend.clone();
        let stop = self.stop.clone();
        self.worker.submit(Box::new(move || {
            let disk = comparison.platform.disk();
            let mut state = comparison.state.lock();
            let unsaved = std::mem::take(&mut state.is_unsaved).then(|| state.ledger.clone());
            drop(state);
            // The next round tries again, for example when a full disk has room.
            if unsaved.is_some_and(|ledger| ledger.store(&*disk).is_err()) {
                comparison.state.lock().is_unsaved = true;
            }
            if comparison.has_stopped_serving() && disk.open(REPLACE_FILE, false).is_ok() {
                // If this fails, the log that is set aside has the last entries.
                let _ = backend.flush();
                stop.stop(StopReason::Damaged(format!("the file {REPLACE_FILE} was created")));
            }
            has_job.store(false, Ordering::Release);
        }));
    }

    /// Logs what has changed, and ends the watches of a member that has stopped serving.
    fn tell(&self, logged: &mut Logged) {
        let standing = self.comparison.standing();
        let members: Vec<u64> = standing.differences.iter().map(|it| it.member.id).collect();
        for found in
            standing.differences.iter().filter(|it| !logged.members.contains(&it.member.id))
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
        if standing.is_refusing && !logged.is_refusing {
            self.hub.wake_streams();
            let open = standing.differences.iter().filter(|it| !it.is_outvoted);
            let is_listed = |it: &Difference| self.comparison.members.get(it.member.id).is_some();
            let remedy = match open.clone().any(is_listed) {
                true => "run `coracle ctl diagnose`",
                false => UNLISTED_REMEDY,
            };
            crate::log!(
                error,
                differing_peers = hex_list(open.clone().map(|it| it.member.id)),
                agreeing_peers = hex_list(agreeing_with_all(open)),
                remedy,
                "this member refuses clients, because no majority agrees with its data"
            );
        } else if logged.is_refusing && !standing.is_refusing {
            crate::log!(info, "this member serves clients again");
        }
        *logged = Logged { members, is_refusing: standing.is_refusing };
    }
}

fn agreeing_with_all<'a>(
    mut differences: impl Iterator<Item = &'a Difference> + Clone,
) -> impl Iterator<Item = u64> {
    let first = differences.next().map(|it| it.agreeing.clone()).unwrap_or_default();
    first.into_iter().filter(move |id| differences.clone().all(|it| it.agreeing.contains(id)))
}

fn hex_list(members: impl Iterator<Item = u64>) -> String {
    members.map(|id| format!("{id:x}")).collect::<Vec<_>>().join(",")
}
