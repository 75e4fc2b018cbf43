//! Asks the process at a peer URL whether it has data, and answers that question.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{Members, Newcomer, PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::Stored;
use coracle_core::platform::{PeerTarget, Transport};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use coracle_net::dial::are_same_urls;
use coracle_net::urls::Url;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::config::Config;
use crate::platform::{RecentCallers, TcpTransport};
use crate::server::own_host::is_served_under_loopback_name;
use crate::server::peer_ports::{PeerPorts, Responder};
use crate::trust::{Flags, PeerAnswer, Table};

pub(super) struct Neighbours {
    /// What this process answers.
    pub(super) own: Arc<Mutex<Newcomer>>,
    pub(super) callers: RecentCallers,
    peer_urls: Vec<String>,
    listeners: Vec<Url>,
    transport: Arc<TcpTransport>,
    patience: Duration,
}

impl Neighbours {
    pub(super) fn new(
        config: &Config,
        flags: &Flags,
        stored: Stored,
        ports: &PeerPorts,
    ) -> Neighbours {
        let node = &config.node;
        Neighbours {
            own: Arc::new(Mutex::new(Newcomer {
                nonce: rand::random(),
                name: node.name.clone(),
                founders: if flags.may_found { flags.cluster_id } else { 0 },
                starts_from_backup: flags.starts_from_backup,
                starts_from_snapshot: flags.starts_from_snapshot,
                has_log: stored == Stored::OnlyLog,
                client_urls: node.advertise_client_urls.clone(),
                backup: None,
                awaited: Vec::new(),
            })),
            callers: ports.callers.clone(),
            peer_urls: flags.peer_urls.clone(),
            listeners: config.listen_peer_urls.clone(),
            transport: ports.transport.clone(),
            patience: node.bootstrap_patience + 2 * node.election_timeout,
        }
    }

    pub(super) async fn ask(&self, urls: &[String]) -> PeerAnswer {
        let target = PeerTarget { id: 0, urls: urls.to_vec(), protocol: protocol::OLDEST };
        let request = PeerRequest::of(Request::Members(Members {}));
        let nonce = self.own.lock().nonce;
        match self.transport.call(target, request, self.patience).await.map(|it| it.response) {
            Ok(Some(Response::Newcomer(own))) if own.nonce == nonce => PeerAnswer::Itself(own),
            Ok(Some(Response::Newcomer(other))) if other.has_log => {
                PeerAnswer::Silent("it has no database, but still has its log".to_owned())
            }
            Ok(Some(Response::Newcomer(other))) => PeerAnswer::Empty(other),
            Ok(Some(Response::Members(response))) => {
                // The name of a member that is down may never resolve.
                let own = timeout(self.patience, find_own(&response.members, &self.peer_urls));
                PeerAnswer::Running(Table { own: own.await.ok().flatten(), response })
            }
            Ok(Some(Response::Error(status))) => PeerAnswer::Silent(status.message),
            Ok(_) => PeerAnswer::Silent("an unexpected response".to_owned()),
            // Whether others reach this process then shows when they ask or call it.
            Err(_) if urls == self.peer_urls && self.has_loopback_name().await => {
                PeerAnswer::Itself(self.own.lock().clone())
            }
            Err(error) => PeerAnswer::Silent(error.to_string()),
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

/// The member with the peer URLs `urls`, or with other names for the same addresses.
pub(super) async fn find_own(members: &[Member], urls: &[String]) -> Option<Member> {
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

impl Responder for Mutex<Newcomer> {
    fn knows(&self, _: u64) -> bool {
        false
    }

    fn answer(&self, _: u64, _: PeerRequest) -> PeerResponse {
        PeerResponse::of(Response::Newcomer(self.lock().clone()))
    }
}
