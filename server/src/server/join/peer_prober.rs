//! Probes whether the process at a peer URL has data, and responds to the same probe from others.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{JoinerStatus, Members, PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::DataDirState;
use coracle_core::platform::{PeerTarget, Transport};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use coracle_net::dial::are_same_urls;
use coracle_net::urls::Url;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::config::Config;
use crate::join_policy::{JoinFlags, MemberTableView, PeerProbeResult};
use crate::platform::{RecentCallers, TcpTransport};
use crate::server::loopback_hostname::is_served_under_loopback_name;
use crate::server::peer_ports::{PeerPorts, PeerResponder};

pub(super) struct PeerProber {
    /// This process's response to probes.
    pub(super) own_response: Arc<Mutex<JoinerStatus>>,
    pub(super) callers: RecentCallers,
    peer_urls: Vec<String>,
    listeners: Vec<Url>,
    transport: Arc<TcpTransport>,
    probe_timeout: Duration,
}

impl PeerProber {
    pub(super) fn new(
        config: &Config,
        flags: &JoinFlags,
        stored: DataDirState,
        ports: &PeerPorts,
    ) -> PeerProber {
        let node = &config.node;
        PeerProber {
            own_response: Arc::new(Mutex::new(JoinerStatus {
                nonce: rand::random(),
                name: node.name.clone(),
                founders: if flags.may_bootstrap { flags.cluster_id } else { 0 },
                starts_from_backup: flags.starts_from_backup,
                starts_from_snapshot: flags.starts_from_snapshot,
                has_log: stored == DataDirState::OnlyLog,
                client_urls: node.advertise_client_urls.clone(),
                backup: None,
                awaited: Vec::new(),
                may_have_backup: flags.checks_destination(),
            })),
            callers: ports.callers.clone(),
            peer_urls: flags.peer_urls.clone(),
            listeners: config.listen_peer_urls.clone(),
            transport: ports.transport.clone(),
            probe_timeout: node.bootstrap_timeout + 2 * node.election_timeout,
        }
    }

    pub(super) async fn probe(&self, urls: &[String]) -> PeerProbeResult {
        let target = PeerTarget { id: 0, urls: urls.to_vec(), protocol: protocol::OLDEST };
        let request = PeerRequest::new(Request::Members(Members {}));
        let nonce = self.own_response.lock().nonce;
        match self.transport.call(target, request, self.probe_timeout).await.map(|it| it.response) {
            Ok(Some(Response::Newcomer(own))) if own.nonce == nonce => PeerProbeResult::Itself(own),
            Ok(Some(Response::Newcomer(other))) if other.has_log => {
                PeerProbeResult::Unreachable("it has no database, but still has its log".to_owned())
            }
            Ok(Some(Response::Newcomer(other))) => PeerProbeResult::Empty(other),
            Ok(Some(Response::Members(response))) => {
                // Use a timeout, because the name of a member that is down may never resolve.
                let own = timeout(
                    self.probe_timeout,
                    find_own_record(&response.members, &self.peer_urls),
                );
                PeerProbeResult::Running(MemberTableView {
                    own_record: own.await.ok().flatten(),
                    response,
                })
            }
            Ok(Some(Response::Error(status))) => PeerProbeResult::Unreachable(status.message),
            Ok(_) => PeerProbeResult::Unreachable("an unexpected response".to_owned()),
            // Our own host name resolves to loopback, so the failure proves nothing. Incoming
            // probes and connections will show whether peers reach this process.
            Err(_) if urls == self.peer_urls && self.has_loopback_name().await => {
                PeerProbeResult::Itself(self.own_response.lock().clone())
            }
            Err(error) => PeerProbeResult::Unreachable(error.to_string()),
        }
    }

    async fn has_loopback_name(&self) -> bool {
        for url in self.peer_urls.iter().filter_map(|url| Url::parse(url).ok()) {
            if is_served_under_loopback_name(&url, &self.listeners).await {
                return true;
            }
        }
        false
    }
}

/// The member whose peer URLs are `urls`, or resolve to the same addresses.
pub(super) async fn find_own_record(members: &[Member], urls: &[String]) -> Option<Member> {
    let is_equal = |member: &&Member| {
        member.peer_ur_ls.len() == urls.len()
            && urls.iter().all(|it| member.peer_ur_ls.contains(it))
    };
    if let Some(own) = members.iter().find(is_equal) {
        return Some(own.clone());
    }
    let mut compared = FuturesUnordered::new();
    for member in members {
        compared
            .push(async move { are_same_urls(urls, &member.peer_ur_ls).await.then_some(member) });
    }
    loop {
        if let Some(own) = compared.next().await? {
            return Some(own.clone());
        }
    }
}

impl PeerResponder for Mutex<JoinerStatus> {
    fn is_known_member(&self, _: u64) -> bool {
        false
    }

    fn respond(&self, _: u64, _: PeerRequest) -> PeerResponse {
        PeerResponse::new(Response::Newcomer(self.lock().clone()))
    }
}
