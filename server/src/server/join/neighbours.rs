//! Asks the process at a peer URL whether it has data, and answers that question.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{Members, MembersResponse, Newcomer, PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::{bootstrap_members, cluster_id};
use coracle_core::node::Stored;
use coracle_core::platform::{PeerTarget, Transport};
use coracle_core::protocol;
use coracle_core::sync::Mutex;
use futures_util::future::join_all;

use super::Obstacle;
use crate::config::{Config, JoinConfig};
use crate::platform::{LastCaller, TcpTransport};
use crate::server::peer_ports::{PeerPorts, Responder};

#[derive(Clone)]
pub(super) enum Answer {
    Empty(Newcomer),
    Running(MembersResponse),
    /// The text is the cause.
    Silent(String),
}

pub(super) struct Neighbours {
    /// What this process answers.
    pub(super) own: Arc<Mutex<Newcomer>>,
    pub(super) last_caller: LastCaller,
    transport: Arc<TcpTransport>,
    patience: Duration,
}

impl Neighbours {
    pub(super) fn new(
        config: &Config,
        join: &JoinConfig,
        stored: Stored,
        ports: &PeerPorts,
    ) -> Neighbours {
        let node = &config.node;
        let founders = bootstrap_members(&node.initial_cluster, &node.initial_cluster_token);
        Neighbours {
            own: Arc::new(Mutex::new(Newcomer {
                nonce: rand::random(),
                name: node.name.clone(),
                founders: if join.is_founder { cluster_id(&founders) } else { 0 },
                starts_from_backup: join.starts_from_backup,
                has_log: stored == Stored::OnlyLog,
                backup: None,
            })),
            last_caller: ports.last_caller.clone(),
            transport: ports.transport.clone(),
            patience: node.bootstrap_patience + 2 * node.election_timeout,
        }
    }

    pub(super) async fn ask(&self, urls: &[String]) -> Answer {
        let target = PeerTarget { id: 0, urls: urls.to_vec(), protocol: protocol::OLDEST };
        let request = PeerRequest::of(Request::Members(Members {}));
        match self.transport.call(target, request, self.patience).await.map(|it| it.response) {
            Ok(Some(Response::Newcomer(other))) if other.has_log && !self.is_own(&other) => {
                Answer::Silent("it has no database, but still has its log".to_owned())
            }
            Ok(Some(Response::Newcomer(newcomer))) => Answer::Empty(newcomer),
            Ok(Some(Response::Members(table))) => Answer::Running(table),
            Ok(Some(Response::Error(status))) => Answer::Silent(status.message),
            Ok(_) => Answer::Silent("an unexpected answer".to_owned()),
            Err(error) => Answer::Silent(error.to_string()),
        }
    }

    pub(super) fn is_own(&self, answer: &Newcomer) -> bool {
        answer.nonce == self.own.lock().nonce
    }

    /// The answers, in the order of `members`.
    pub(super) async fn ask_all(&self, members: &[Member]) -> Vec<Answer> {
        join_all(members.iter().map(|member| self.ask(&member.peer_ur_ls))).await
    }

    /// Fails unless `urls` lead to this very process.
    pub(super) async fn check_own(&self, urls: &[String]) -> Result<(), Obstacle> {
        match self.ask(urls).await {
            Answer::Empty(newcomer) if self.is_own(&newcomer) => Ok(()),
            Answer::Empty(_) | Answer::Running(_) => Err(twin(urls)),
            Answer::Silent(cause) => Err(Obstacle::Passing(format!(
                "this member cannot reach itself at {} ({cause}); check \
                 --initial-advertise-peer-urls, --listen-peer-urls and the peer certificate",
                urls.join(",")
            ))),
        }
    }
}

pub(super) fn twin(urls: &[String]) -> Obstacle {
    Obstacle::Final(format!(
        "another process is the member at {}; give this one its own --name and \
         --initial-advertise-peer-urls",
        urls.join(",")
    ))
}

/// The member's name or ID, and its peer URLs.
pub(super) fn describe(member: &Member) -> String {
    let urls = member.peer_ur_ls.join(",");
    match member.name.as_str() {
        "" => format!("{:x} ({urls})", member.id),
        name => format!("{name} ({urls})"),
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
