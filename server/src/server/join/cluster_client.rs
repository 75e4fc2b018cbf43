//! Calls the cluster through its client API, with the rights of the flags `--join-…`.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use coracle_core::api::etcdserverpb::{MemberListRequest, MemberListResponse};
use coracle_core::error::{Code, Error};
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::Connection;
use coracle_net::dial::Resolved;
use coracle_net::socket::Stream;
use coracle_net::urls::Url;
use coracle_tools::client::{GrpcClient, rpc_error};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::Obstacle;

const CALL_LIMIT: Duration = Duration::from_secs(10);
/// Shorter than the time after which a member closes a connection that has sent nothing.
const PROBE: Duration = Duration::from_secs(5);

pub(super) struct ClusterClient<'a> {
    connection: &'a Connection,
    /// The client of the member that has last answered. A new one costs the cluster a login.
    current: Option<GrpcClient>,
}

/// A member that has a majority, and its linearizable list.
pub(super) struct Reached {
    pub(super) client: GrpcClient,
    pub(super) list: MemberListResponse,
}

pub(super) struct Unreached {
    pub(super) obstacle: Obstacle,
    /// Whether no process listens at the URLs.
    pub(super) is_silent: bool,
}

impl ClusterClient<'_> {
    pub(super) fn new(connection: &Connection) -> ClusterClient<'_> {
        ClusterClient { connection, current: None }
    }

    /// Asks the URLs of `--join` and the `learned` ones at once, because some members may be down,
    /// cut off, or learners.
    pub(super) async fn list(&mut self, learned: &[String]) -> Result<Reached, Unreached> {
        if let Some(client) = self.current.take()
            && let Ok(reached) = list_through(client).await
        {
            self.current = Some(reached.client.clone());
            return Ok(reached);
        }
        let connection = self.connection;
        // The password must not leave in plain text if the operator has chosen TLS.
        let has_given_scheme = |url: &&String| {
            connection.endpoints.iter().any(|it| it.split(':').next() == url.split(':').next())
        };
        let urls = connection.endpoints.iter().chain(learned.iter().filter(has_given_scheme));
        let attempts = BTreeSet::from_iter(urls).into_iter().map(|url| reach(connection, url));
        let mut attempts = FuturesUnordered::from_iter(attempts);
        let mut causes = Vec::new();
        let mut is_silent = true;
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(reached) => {
                    self.current = Some(reached.client.clone());
                    return Ok(reached);
                }
                Err(Unreached { obstacle: Obstacle::Passing(cause), is_silent: this_one }) => {
                    causes.push(cause);
                    is_silent &= this_one;
                }
                Err(refused) => return Err(refused),
            }
        }
        causes.sort();
        let text = format!("no member with a majority answers: {}", causes.join("; "));
        Err(Unreached { obstacle: Obstacle::Passing(text), is_silent })
    }
}

async fn reach(connection: &Connection, url: &str) -> Result<Reached, Unreached> {
    let mut probe = connect(url, connection.dial_timeout).await.map_err(|cause| Unreached {
        obstacle: Obstacle::Passing(format!("{url}: {cause}")),
        is_silent: true,
    })?;
    let connection = Connection { endpoints: vec![url.to_owned()], ..connection.clone() };
    let listed = async { list_through(in_time(GrpcClient::connect(connection)).await?).await };
    // A member keeps an idle connection, also if it hangs or has another certificate. A balancer
    // or a container's port without a member behind it closes the connection.
    let closed = async { matches!(timeout(PROBE, probe.read(&mut [0])).await, Ok(Ok(0) | Err(_))) };
    let closed = closed.shared();
    let mut listed = pin!(listed);
    let listed = tokio::select! {
        listed = &mut listed => listed,
        _ = closed.clone() => listed.await,
    };
    match listed {
        Ok(reached) => Ok(reached),
        Err(error) => {
            let is_silent = !error.is_from_store() && closed.await;
            Err(Unreached { obstacle: obstacle(url, &error), is_silent })
        }
    }
}

async fn connect(url: &str, limit: Duration) -> anyhow::Result<Stream> {
    let resolved = Resolved::of(&Url::parse(url)?.address).await?;
    Ok(Stream::Plain(timeout(limit, resolved.connect(None)).await??))
}

async fn list_through(client: GrpcClient) -> Result<Reached, RpcError> {
    let list = in_time(client.member_list(MemberListRequest { linearizable: true })).await?;
    Ok(Reached { client, list })
}

pub(super) async fn in_time<T>(
    call: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    let late = |_| rpc_error(Code::DeadlineExceeded, format!("no answer in {CALL_LIMIT:?}"));
    timeout(CALL_LIMIT, call).await.map_err(late)?
}

/// `subject` is the URL or the call that has failed.
pub(super) fn obstacle(subject: &str, error: &RpcError) -> Obstacle {
    let refusals = [Error::AuthFailed, Error::UserEmpty, Error::UserNotFound];
    if refusals.into_iter().chain([Error::PermissionDenied]).any(|refusal| error.is(refusal)) {
        return Obstacle::Final(format!(
            "{subject}: {error}; joining needs a user with the role root: give --join-user and \
             --join-password, --root-password-file, or that user's --join-cert and --join-key"
        ));
    }
    Obstacle::Passing(format!("{subject}: {error}"))
}
