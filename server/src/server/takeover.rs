//! Takes over etcd's data directory, once a majority of the voters can do the same.
//!
//! Until then this member neither votes nor appends, so an operator who has switched it too early
//! can start etcd again.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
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
use super::peer_ports::{PeerPorts, Responder};
use super::waiting::WaitStatus;
use crate::config::Config;

const PAUSE: Duration = Duration::from_millis(50);
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// A member that has been silent for longer may run etcd again.
const FRESH: Duration = Duration::from_secs(2);
const FIRST_REPORT: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// `coracle-from-etcd` looks for this beginning of the service's status.
const WAITING: &str = "waiting until a majority of the members runs Coracle";

/// Returns whether the directory was etcd's.
pub(super) async fn run(config: &Config, disk: &Arc<NativeDisk>) -> Result<bool, ServeError> {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let Some(takeover) =
        Takeover::prepare(&dir, disk.clone(), &config.node).map_err(ServeError::Adoption)?
    else {
        return Ok(false);
    };
    let ports = PeerPorts::bind(config)?;
    if let Some((own, members)) = takeover.cluster()
        && members.len() > 1
        && !config.node.force_new_cluster
    {
        let (members, status) = (members.to_vec(), ports.status.clone());
        let waiting = Arc::new(Waiting { own, members, status, peers: Mutex::default() });
        let transport = ports.transport.clone();
        ports
            .serve_during(own, protocol::OLDEST, waiting.clone(), waiting.run(&*transport))
            .await?;
    }
    super::check_in_place(config, disk)?;
    takeover.commit(disk.clone(), &config.node).map_err(ServeError::Adoption)?;
    Ok(true)
}

struct Waiting {
    own: MemberIdentity,
    members: Vec<Member>,
    status: WaitStatus,
    peers: Mutex<BTreeMap<u64, Peer>>,
}

#[derive(Default)]
struct Peer {
    /// When it has last asked or answered, which only a member of Coracle with the same cluster ID
    /// can do.
    heard: Option<Instant>,
    error: Option<TransportError>,
}

impl Waiting {
    fn peers(&self) -> MutexGuard<'_, BTreeMap<u64, Peer>> {
        self.peers.lock()
    }

    async fn run(&self, transport: &dyn Transport) {
        let others = self.members.iter().filter(|member| member.id != self.own.member_id);
        let asking = select_all(others.map(|member| Box::pin(self.ask(member, transport))));
        tokio::select! {
            _ = asking => {}
            () = self.majority() => {}
        }
    }

    /// Returns if the cluster has already had a leader with Coracle. Its members may be others by
    /// now.
    async fn ask(&self, member: &Member, transport: &dyn Transport) {
        loop {
            let target = PeerTarget {
                id: member.id,
                urls: member.peer_ur_ls.clone(),
                protocol: protocol::OLDEST,
            };
            let request = PeerRequest::of(Request::Members(Members {}));
            match transport.call(target, request, CALL_LIMIT).await.map(|answer| answer.response) {
                Ok(Some(Response::Members(table))) if !table.cluster_version.is_empty() => return,
                Ok(_) => self.heard(member.id),
                Err(error) => self.peers().entry(member.id).or_default().error = Some(error),
            }
            sleep(PAUSE).await;
        }
    }

    fn heard(&self, member: u64) {
        self.peers().insert(member, Peer { heard: Some(Instant::now()), error: None });
    }

    async fn majority(&self) {
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        let mut next_report = Instant::now() + FIRST_REPORT;
        loop {
            let missing: Vec<_> = voters().filter_map(|member| self.absence(member)).collect();
            if 2 * missing.len() < voters().count() {
                return;
            }
            if Instant::now() >= next_report {
                next_report = Instant::now() + REPORT_INTERVAL;
                tracing::warn!(
                    missing = missing.join("; "),
                    remedy = "stop etcd on the other members and start Coracle there, or stop this \
                              process and start etcd again: its files are unchanged",
                    "{WAITING}"
                );
                self.status.set(&format!("{WAITING}: {}. Switch it to Coracle", missing[0]));
            }
            sleep(PAUSE).await;
        }
    }

    /// Why `member` does not count yet.
    fn absence(&self, member: &Member) -> Option<String> {
        let mut peers = self.peers();
        let peer = peers.entry(member.id).or_default();
        let is_present = member.id == self.own.member_id
            || peer.heard.is_some_and(|heard| heard.elapsed() < FRESH);
        let cause = match &peer.error {
            None => "no response yet",
            // etcd's HTTP server accepts the connection, and waits for a request or refuses ours.
            Some(TransportError::NoGreeting(_)) => "it seems to run etcd",
            Some(error) => &error.to_string(),
        };
        (!is_present).then(|| format!("{} ({:x}): {cause}", member.name, member.id))
    }
}

impl Responder for Waiting {
    fn knows(&self, member: u64) -> bool {
        self.members.iter().any(|known| known.id == member)
    }

    fn answer(&self, from: u64, request: PeerRequest) -> PeerResponse {
        if self.knows(from) {
            self.heard(from);
        }
        let response = match request.request {
            Some(Request::Members(_)) => Response::Members(MembersResponse {
                cluster_id: self.own.cluster_id,
                members: self.members.clone(),
                ..MembersResponse::default()
            }),
            _ => Response::Error(Status {
                code: Error::Stopped.code() as _,
                message: Error::Stopped.message().into(),
            }),
        };
        PeerResponse::of(response)
    }
}
