//! Takes over etcd's data directory in place, once a majority of the voters runs Coracle.
//!
//! Until then this member neither votes nor appends entries, so an operator who has switched it to
//! Coracle too early can roll back to etcd.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{Members, MembersResponse, PeerRequest, PeerResponse, Status};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;
use coracle_core::error::Error;
use coracle_core::platform::{PeerTarget, Transport, TransportError};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use coracle_native::disk::NativeDisk;
use coracle_tools::utl::{DataDir, Takeover};
use futures_util::future::select_all;
use tokio::time::sleep;

use super::ServeError;
use super::peer_ports::{PeerPorts, PeerResponder};
use super::wait_status::WaitStatus;
use crate::config::Config;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long after its last message a peer is assumed to run Coracle. After that, it may have been
/// rolled back to etcd.
const CONTACT_TTL: Duration = Duration::from_secs(2);
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The prefix of the systemd status while waiting. `coracle-from-etcd` matches on it.
const WAITING_MESSAGE: &str = "waiting until a majority of the members runs Coracle";

/// Takes over the data directory if it belongs to etcd. Returns whether a takeover took place.
pub(super) async fn run(config: &Config, disk: &Arc<NativeDisk>) -> Result<bool, ServeError> {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let Some(takeover) =
        Takeover::prepare(&dir, disk.clone(), &config.node).map_err(ServeError::Adoption)?
    else {
        return Ok(false);
    };
    let ports = PeerPorts::bind(config)?;
    if let Some((identity, members)) = takeover.cluster()
        && members.len() > 1
        && !config.node.force_new_cluster
    {
        let (members, status) = (members.to_vec(), ports.status.clone());
        let barrier =
            Arc::new(TakeoverBarrier { identity, members, status, peers: Mutex::default() });
        let transport = ports.transport.clone();
        ports
            .serve_during(identity, protocol::OLDEST, barrier.clone(), barrier.run(&*transport))
            .await?;
    }
    super::check_directories_unmoved(config, disk)?;
    takeover.commit(disk.clone(), &config.node).map_err(ServeError::Adoption)?;
    Ok(true)
}

struct TakeoverBarrier {
    identity: MemberIdentity,
    members: Vec<Member>,
    status: WaitStatus,
    peers: Mutex<BTreeMap<u64, PeerContact>>,
}

#[derive(Default)]
struct PeerContact {
    /// When the peer last sent a request or a response, which only a Coracle member with the same
    /// cluster ID can do.
    last_contact: Option<Instant>,
    error: Option<TransportError>,
}

impl TakeoverBarrier {
    async fn run(&self, transport: &dyn Transport) {
        let others = self.members.iter().filter(|member| member.id != self.identity.member_id);
        let polling = select_all(others.map(|member| Box::pin(self.poll_peer(member, transport))));
        tokio::select! {
            _ = polling => {}
            () = self.wait_for_majority() => {}
        }
    }

    /// Polls `member`. Returns only if the cluster has already had a Coracle leader, in which case
    /// the wait ends because the local membership may be outdated.
    async fn poll_peer(&self, member: &Member, transport: &dyn Transport) {
        loop {
            let target = PeerTarget {
                id: member.id,
                urls: member.peer_ur_ls.clone(),
                protocol: protocol::OLDEST,
            };
            let request = PeerRequest::new(Request::Members(Members {}));
            match transport.call(target, request, CALL_TIMEOUT).await.map(|answer| answer.response)
            {
                Ok(Some(Response::Members(table))) if !table.cluster_version.is_empty() => return,
                Ok(_) => self.record_contact(member.id),
                Err(error) => self.peers.lock().entry(member.id).or_default().error = Some(error),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn record_contact(&self, member: u64) {
        self.peers
            .lock()
            .insert(member, PeerContact { last_contact: Some(Instant::now()), error: None });
    }

    async fn wait_for_majority(&self) {
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        let mut next_report = Instant::now() + FIRST_REPORT_DELAY;
        loop {
            let missing: Vec<_> =
                voters().filter_map(|member| self.missing_reason(member)).collect();
            if 2 * missing.len() < voters().count() {
                return;
            }
            if Instant::now() >= next_report {
                next_report = Instant::now() + REPORT_INTERVAL;
                tracing::warn!(
                    missing = missing.join("; "),
                    remedy = "stop etcd on the other members and start Coracle there, or stop this \
                              process and start etcd again: its files are unchanged",
                    "{WAITING_MESSAGE}"
                );
                self.status
                    .set(&format!("{WAITING_MESSAGE}: {}. Switch it to Coracle", missing[0]));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Why `member` does not count toward the majority yet; `None` if it does.
    fn missing_reason(&self, member: &Member) -> Option<String> {
        let mut peers = self.peers.lock();
        let peer = peers.entry(member.id).or_default();
        let is_present = member.id == self.identity.member_id
            || peer.last_contact.is_some_and(|heard| heard.elapsed() < CONTACT_TTL);
        let cause = match &peer.error {
            None => "no response yet",
            // etcd's HTTP server accepts the connection, and then waits for a request or rejects
            // our `Hello`.
            Some(TransportError::NoGreeting(_)) => "it seems to run etcd",
            Some(error) => &error.to_string(),
        };
        (!is_present).then(|| format!("{} ({:x}): {cause}", member.name, member.id))
    }
}

impl PeerResponder for TakeoverBarrier {
    fn is_known_member(&self, member: u64) -> bool {
        self.members.iter().any(|known| known.id == member)
    }

    fn respond(&self, from: u64, request: PeerRequest) -> PeerResponse {
        if self.is_known_member(from) {
            self.record_contact(from);
        }
        let response = match request.request {
            Some(Request::Members(_)) => Response::Members(MembersResponse {
                cluster_id: self.identity.cluster_id,
                members: self.members.clone(),
                ..MembersResponse::default()
            }),
            _ => Response::Error(Status {
                code: Error::Stopped.code() as _,
                message: Error::Stopped.message().into(),
            }),
        };
        PeerResponse::new(response)
    }
}
