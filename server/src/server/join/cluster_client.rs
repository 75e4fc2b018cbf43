//! Calls the cluster through its client API, with the rights of the flags `--join-…`.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::{MemberListRequest, MemberListResponse, StatusRequest};
use coracle_core::error::{Code, Error};
use coracle_core::node::REFUSAL;
use coracle_core::sync::Mutex;
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::Connection;
use coracle_net::dial::Resolved;
use coracle_net::socket::Stream;
use coracle_net::urls::Url;
use coracle_tools::client::{GrpcClient, rpc_error};
use futures_util::FutureExt;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::neighbours::find_own;
use crate::trust::{ClientAnswer, Table};

const CALL_LIMIT: Duration = Duration::from_secs(10);
/// Shorter than the time after which a member closes a connection that has sent nothing.
const PROBE: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct ClusterClient(Arc<Shared>);

struct Shared {
    connection: Connection,
    peer_urls: Vec<String>,
    /// The client for each URL that has answered last time. A new one costs the cluster a login.
    clients: Mutex<BTreeMap<String, GrpcClient>>,
}

impl ClusterClient {
    /// For the member with `peer_urls`.
    pub(super) fn new(connection: &Connection, peer_urls: &[String]) -> ClusterClient {
        ClusterClient(Arc::new(Shared {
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
        let connection =
            Connection { endpoints: vec![url.to_owned()], ..self.0.connection.clone() };
        let client = in_time(GrpcClient::connect(connection)).await?;
        self.0.clients.lock().insert(url.to_owned(), client.clone());
        Ok(client)
    }

    /// Finds out what answers at `url`.
    pub(super) async fn ask(&self, url: &str) -> ClientAnswer {
        let mut probe = match connect(url, self.0.connection.dial_timeout).await {
            Ok(probe) => probe,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return ClientAnswer::Unclear(format!("{url}: i/o timeout"));
            }
            Err(error) => return ClientAnswer::Absent(format!("{url}: {error}")),
        };
        // A member keeps an idle connection, also if it hangs or has another certificate. A
        // balancer or a container's port without a member behind it closes the connection.
        let closed =
            async { matches!(timeout(PROBE, probe.read(&mut [0])).await, Ok(Ok(0) | Err(_))) };
        let closed = closed.shared();
        let mut listed = pin!(self.list(url));
        let listed = tokio::select! {
            listed = &mut listed => listed,
            _ = closed.clone() => listed.await,
        };
        let error = match listed {
            Ok(answer) => return answer,
            Err(error) => error,
        };
        self.0.clients.lock().remove(url);
        let cause = format!("{url}: {error}");
        if is_refusal(&error) {
            ClientAnswer::Refused(cause)
        } else if error.is_from_store() {
            // A member that refuses clients cannot check a password, so its members are unknown.
            let response = MembersResponse { refuses_clients: true, ..<_>::default() };
            let table = (error.message == REFUSAL).then_some(Table { response, own: None });
            ClientAnswer::Minority { table, cause, has_no_leader: shows_no_leader(&error) }
        } else if closed.await {
            ClientAnswer::Absent(cause)
        } else {
            ClientAnswer::Unclear(cause)
        }
    }

    async fn list(&self, url: &str) -> Result<ClientAnswer, RpcError> {
        let client = self.client(url).await?;
        let list = |linearizable| in_time(client.member_list(MemberListRequest { linearizable }));
        let local = list(false).await?;
        let linearizable = list(true).await;
        // A member that refuses clients answers both requests from its own table.
        let refuses_clients = match in_time(client.status(StatusRequest {})).await {
            Ok(status) => status.errors.iter().any(|error| error == REFUSAL),
            Err(error) => !is_refusal(&error),
        };
        let has_no_leader = linearizable.as_ref().is_err_and(shows_no_leader);
        let cause = match linearizable {
            Ok(list) if !refuses_clients => {
                let member_id = list.header.unwrap_or_default().member_id;
                return Ok(ClientAnswer::Majority { table: self.table(list).await, member_id });
            }
            Ok(_) => format!("{url}: it rejects clients"),
            Err(error) => format!("{url}: {error}"),
        };
        let mut table = self.table(local).await;
        table.response.refuses_clients = refuses_clients;
        Ok(ClientAnswer::Minority { table: Some(table), cause, has_no_leader })
    }

    async fn table(&self, list: MemberListResponse) -> Table {
        let own = find_own(&list.members, &self.0.peer_urls).await;
        let cluster_id = list.header.unwrap_or_default().cluster_id;
        Table {
            response: MembersResponse { cluster_id, members: list.members, ..<_>::default() },
            own,
        }
    }
}

async fn connect(url: &str, limit: Duration) -> io::Result<Stream> {
    let resolved = Resolved::of(&Url::parse(url).map_err(io::Error::other)?.address).await?;
    Ok(Stream::Plain(timeout(limit, resolved.connect(None)).await??))
}

pub(super) async fn in_time<T>(
    call: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    let late = |_| rpc_error(Code::DeadlineExceeded, format!("no response in {CALL_LIMIT:?}"));
    timeout(CALL_LIMIT, call).await.map_err(late)?
}

/// Whether a member has failed a call that only needs a leader.
fn shows_no_leader(error: &RpcError) -> bool {
    use Error::{NoLeader, Timeout, TimeoutDueToConnectionLost, TimeoutDueToLeaderFail};
    let errors = [NoLeader, Timeout, TimeoutDueToLeaderFail, TimeoutDueToConnectionLost];
    errors.into_iter().any(|it| error.is(it))
}

/// Whether the cluster has refused the user, or the user's rights.
pub(super) fn is_refusal(error: &RpcError) -> bool {
    let refusals =
        [Error::AuthFailed, Error::UserEmpty, Error::UserNotFound, Error::PermissionDenied];
    refusals.into_iter().any(|refusal| error.is(refusal))
}
