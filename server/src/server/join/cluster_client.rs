//! Calls the cluster through its client API, with the credentials of the `--join-…` flags.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::{MemberListRequest, MemberListResponse, StatusRequest};
use coracle_core::error::{Code, Error};
use coracle_core::node::DIVERGENCE_MESSAGE;
use coracle_core::sync::Mutex;
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::ConnectionConfig;
use coracle_net::dial::ResolvedAddress;
use coracle_net::socket::Stream;
use coracle_net::urls::Url;
use coracle_tools::client::{GrpcClient, rpc_error};
use futures_util::FutureExt;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::peer_prober::find_own_record;
use crate::join_policy::{ClientProbeResult, MemberTableView};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for an idle connection to be closed. It is shorter than a member's own timeout
/// for connections that have sent nothing.
const IDLE_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct ClusterClient(Arc<ClientCache>);

struct ClientCache {
    connection: ConnectionConfig,
    peer_urls: Vec<String>,
    /// A cached client for each URL whose last call succeeded. Each new client would have to
    /// authenticate again.
    clients: Mutex<BTreeMap<String, GrpcClient>>,
}

impl ClusterClient {
    /// Creates a client for the joining member, which has `peer_urls`.
    pub(super) fn new(connection: &ConnectionConfig, peer_urls: &[String]) -> ClusterClient {
        ClusterClient(Arc::new(ClientCache {
            connection: connection.clone(),
            peer_urls: peer_urls.to_vec(),
            clients: Mutex::default(),
        }))
    }

    pub(super) async fn client(&self, url: &str) -> Result<GrpcClient, RpcError> {
        let known = self.0.clients.lock().get(url).cloned();
        if let Some(client) = known {
            return Ok(client);
        }
        let client =
            with_timeout(GrpcClient::connect(self.0.connection.with_endpoint(url))).await?;
        self.0.clients.lock().insert(url.to_owned(), client.clone());
        Ok(client)
    }

    /// Probes the client URL `url`.
    pub(super) async fn probe(&self, url: &str) -> ClientProbeResult {
        let mut probe = match connect(url, self.0.connection.dial_timeout).await {
            Ok(probe) => probe,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return ClientProbeResult::Inconclusive(format!("{url}: i/o timeout"));
            }
            Err(error) => return ClientProbeResult::NoListener(format!("{url}: {error}")),
        };
        // Test whether a member is behind the URL. A member keeps an idle connection open, even if
        // it hangs or has a different certificate, whereas a load balancer or container port
        // without a backend closes it.
        let closed = async {
            matches!(timeout(IDLE_CHECK_TIMEOUT, probe.read(&mut [0])).await, Ok(Ok(0) | Err(_)))
        };
        let closed = closed.shared();
        let mut listed = pin!(self.list_members(url));
        let listed = tokio::select! {
            listed = &mut listed => listed,
            _ = closed.clone() => listed.await,
        };
        let error = match listed {
            Ok(reply) => return reply,
            Err(error) => error,
        };
        self.0.clients.lock().remove(url);
        let cause = format!("{url}: {error}");
        if is_auth_rejection(&error) {
            ClientProbeResult::AuthRejected(cause)
        } else if error.is_from_store() {
            // A member that rejects clients cannot check a password, so its member list is unknown.
            let response = MembersResponse { refuses_clients: true, ..<_>::default() };
            let table = (error.message == DIVERGENCE_MESSAGE)
                .then_some(MemberTableView { response, own_record: None });
            ClientProbeResult::NoQuorum { table, cause, has_no_leader: indicates_no_leader(&error) }
        } else if closed.await {
            ClientProbeResult::NoListener(cause)
        } else {
            ClientProbeResult::Inconclusive(cause)
        }
    }

    async fn list_members(&self, url: &str) -> Result<ClientProbeResult, RpcError> {
        let client = self.client(url).await?;
        let list =
            |linearizable| with_timeout(client.member_list(MemberListRequest { linearizable }));
        let local = list(false).await?;
        let linearizable = list(true).await;
        // A member that rejects clients serves both member list requests, even the linearizable
        // one, from its local member table.
        let refuses_clients = match with_timeout(client.status(StatusRequest {})).await {
            Ok(status) => status.errors.iter().any(|error| error == DIVERGENCE_MESSAGE),
            Err(error) => !is_auth_rejection(&error),
        };
        let has_no_leader = linearizable.as_ref().is_err_and(indicates_no_leader);
        let cause = match linearizable {
            Ok(list) if !refuses_clients => {
                let member_id = list.header.unwrap_or_default().member_id;
                return Ok(ClientProbeResult::Quorum {
                    table: self.member_table_view(list).await,
                    member_id,
                });
            }
            Ok(_) => format!("{url}: it rejects clients"),
            Err(error) => format!("{url}: {error}"),
        };
        let mut table = self.member_table_view(local).await;
        table.response.refuses_clients = refuses_clients;
        Ok(ClientProbeResult::NoQuorum { table: Some(table), cause, has_no_leader })
    }

    async fn member_table_view(&self, list: MemberListResponse) -> MemberTableView {
        let own_record = find_own_record(&list.members, &self.0.peer_urls).await;
        let cluster_id = list.header.unwrap_or_default().cluster_id;
        MemberTableView {
            response: MembersResponse { cluster_id, members: list.members, ..<_>::default() },
            own_record,
        }
    }
}

async fn connect(url: &str, limit: Duration) -> io::Result<Stream> {
    let resolved =
        ResolvedAddress::resolve(&Url::parse(url).map_err(io::Error::other)?.address).await?;
    Ok(Stream::Plain(timeout(limit, resolved.connect(None)).await??))
}

pub(super) async fn with_timeout<T>(
    call: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    let timed_out =
        |_| rpc_error(Code::DeadlineExceeded, format!("no response in {CALL_TIMEOUT:?}"));
    timeout(CALL_TIMEOUT, call).await.map_err(timed_out)?
}

/// Whether `error`, from a call that needs nothing but a leader, shows that the member has none.
fn indicates_no_leader(error: &RpcError) -> bool {
    use Error::{NoLeader, Timeout, TimeoutDueToConnectionLost, TimeoutDueToLeaderFail};
    let errors = [NoLeader, Timeout, TimeoutDueToLeaderFail, TimeoutDueToConnectionLost];
    errors.into_iter().any(|it| error.is(it))
}

/// Whether the cluster has rejected the user's credentials or permissions.
pub(super) fn is_auth_rejection(error: &RpcError) -> bool {
    let rejections =
        [Error::AuthFailed, Error::UserEmpty, Error::UserNotFound, Error::PermissionDenied];
    rejections.into_iter().any(|rejection| error.is(rejection))
}
