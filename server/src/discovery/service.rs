//! The v3 discovery protocol: the members of a new cluster register under a shared token in another
//! cluster.
//!
//! ```text
//! /_etcd/registry/<token>/_config/size        the number of members, which an operator sets
//! /_etcd/registry/<token>/members/<id>        "name=URL,name=URL" of each, in order of creation
//! ```
//!
//! A member registers itself and waits until `size` members have registered. Later members find the
//! cluster full.

use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, compare, request_op,
};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::cluster::bootstrap_members;
use coracle_core::error::Code;
use coracle_core::node::NodeConfig;
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::{ConnectionConfig, Credentials, Tls};
use coracle_ctl::prefix_range;
use coracle_net::urls::parse_initial_cluster;
use coracle_tools::client::{GrpcClient, rpc_error};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::config::settings::DiscoveryConfig;

const REGISTRY_PREFIX: &str = "/_etcd/registry";
/// How often to check which members have registered.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of consecutive failed requests after which startup fails. etcd retries forever
/// (`nRetries`); Coracle gives up so that the operator sees the failure.
const MAX_ATTEMPTS: u32 = 10;

/// Registers this member and returns the initial cluster.
pub(super) async fn join(
    config: &DiscoveryConfig,
    node: &NodeConfig,
) -> Result<Vec<(String, String)>, String> {
    let mut registry = Registry::new(config);
    let size = registry.cluster_size().await?;
    let own_key = format!("{}/members/{}", registry.key_prefix, local_member_id(config, node)?);
    let own_value: Vec<_> =
        node.advertise_peer_urls.iter().map(|url| format!("{}={url}", node.name)).collect();
    registry.check_not_full(size, &own_key).await?;
    registry.register(&own_key, &own_value.join(",")).await?;
    tracing::info!(size, "registered at the discovery service; waiting for the other members");
    loop {
        let members = registry.members().await?;
        if members.len() >= size {
            return initial_cluster(&members[..size], &own_key);
        }
        tracing::info!(found = members.len(), needed = size, "waiting for more members");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The ID that this member would have in a single-member cluster, in hexadecimal.
fn local_member_id(config: &DiscoveryConfig, node: &NodeConfig) -> Result<String, String> {
    let alone: Vec<_> =
        node.advertise_peer_urls.iter().map(|url| (node.name.clone(), url.clone())).collect();
    let members = bootstrap_members(&alone, &config.token);
    let own = members.first().ok_or("--initial-advertise-peer-urls is empty")?;
    Ok(format!("{:x}", own.id))
}

/// The initial cluster: the first `size` members that registered. This member must be among them.
fn initial_cluster(members: &[KeyValue], own_key: &str) -> Result<Vec<(String, String)>, String> {
    if !members.iter().any(|member| member.key == own_key.as_bytes()) {
        return Err("discovery: cluster is full".to_owned());
    }
    let mut cluster = Vec::new();
    for member in members {
        let text = String::from_utf8_lossy(&member.value);
        let parsed = parse_initial_cluster(&text)
            .map_err(|error| format!("discovery: bad discovery endpoint: {error}"))?;
        cluster.extend(parsed);
    }
    Ok(cluster)
}

struct Registry {
    key_prefix: String,
    connection: ConnectionConfig,
    /// The connection to the discovery service. `None` before the first response, and after a
    /// failure.
    client: Option<GrpcClient>,
    timeout: Duration,
}

impl Registry {
    fn new(config: &DiscoveryConfig) -> Registry {
        let file = |path: &str| Some(path.to_owned()).filter(|path| !path.is_empty());
        let credentials = (!config.user.is_empty()).then(|| {
            let given = (config.user.as_str(), config.password.as_str());
            let (user, password) = match config.user.split_once(':') {
                Some(both) if config.password.is_empty() => both,
                _ => given,
            };
            Credentials::User(user.to_owned(), password.to_owned())
        });
        let connection = ConnectionConfig {
            endpoints: config.endpoints.clone(),
            dial_timeout: config.dial_timeout,
            keepalive_time: config.keepalive_time,
            keepalive_timeout: config.keepalive_timeout,
            max_request_bytes: 0,
            max_receive_bytes: 0,
            tls: Tls {
                certificate: file(&config.cert_file),
                key: file(&config.key_file),
                trusted_ca: file(&config.ca_file),
                skip_verify: config.insecure_skip_tls_verify,
                insecure_transport: config.insecure_transport,
                server_name: None,
            },
            credentials,
        };
        Registry {
            key_prefix: format!("{REGISTRY_PREFIX}/{}", config.token),
            connection,
            client: None,
            timeout: config.request_timeout,
        }
    }

    async fn cluster_size(&mut self) -> Result<usize, String> {
        let key = format!("{}/_config/size", self.key_prefix).into_bytes().into();
        let found = self.range(RangeRequest { key, ..Default::default() }).await?;
        let stored = found.first().ok_or("discovery: size key not found")?;
        let size = String::from_utf8_lossy(&stored.value).parse().ok().filter(|size| *size > 0);
        size.ok_or_else(|| "discovery: size value for the cluster is bad".to_owned())
    }

    /// The registered members, in order of registration.
    async fn members(&mut self) -> Result<Vec<KeyValue>, String> {
        let (key, end) = prefix_range(format!("{}/members/", self.key_prefix).as_bytes());
        let request = RangeRequest {
            key: key.into(),
            range_end: end.into(),
            sort_order: SortOrder::Ascend as i32,
            sort_target: SortTarget::Create as i32,
            ..Default::default()
        };
        self.range(request).await
    }

    async fn check_not_full(&mut self, size: usize, own_key: &str) -> Result<(), String> {
        let members = self.members().await?;
        let known = members.iter().take(size).any(|member| member.key == own_key.as_bytes());
        (known || members.len() < size).ok_or_else(|| "discovery: cluster is full".to_owned())
    }

    /// Creates the member's key unless it already exists from an earlier start, so that the member
    /// keeps its position in the registration order.
    async fn register(&mut self, key: &str, value: &str) -> Result<(), String> {
        let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
        let put = PutRequest { key: key.clone(), value, ..Default::default() };
        let request = TxnRequest {
            compare: vec![Compare::equal(key, compare::TargetUnion::CreateRevision(0))],
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
            failure: Vec::new(),
        };
        self.retry(async |client| client.txn(request.clone()).await.map(drop)).await
    }

    async fn range(&mut self, request: RangeRequest) -> Result<Vec<KeyValue>, String> {
        self.retry(async |client| Ok(client.range(request.clone()).await?.kvs)).await
    }

    /// Retries a request with exponential backoff. An error that the service itself returns is not
    /// retried.
    async fn retry<T>(
        &mut self,
        send: impl AsyncFn(&GrpcClient) -> Result<T, RpcError>,
    ) -> Result<T, String> {
        let mut pause = POLL_INTERVAL;
        for attempt in 1.. {
            match self.attempt(&send).await {
                Ok(response) => return Ok(response),
                Err(error) if attempt >= MAX_ATTEMPTS || is_permanent(&error) => {
                    return Err(format!("discovery: {error}"));
                }
                Err(error) => {
                    tracing::warn!(%error, "the discovery service does not answer; asking again");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(Duration::from_secs(4));
                }
            }
        }
        Err("discovery: too many retries".to_owned())
    }

    async fn attempt<T>(
        &mut self,
        send: impl AsyncFn(&GrpcClient) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        let timed_out =
            |_: Elapsed| rpc_error(Code::DeadlineExceeded, "context deadline exceeded".to_owned());
        let client = match self.client.take() {
            Some(client) => client,
            None => {
                let connect = GrpcClient::connect(self.connection.clone());
                let limit = self.connection.dial_timeout + self.timeout;
                timeout(limit, connect).await.map_err(timed_out)??
            }
        };
        let response = timeout(self.timeout, send(&client)).await.map_err(timed_out)??;
        self.client = Some(client);
        Ok(response)
    }
}

/// Whether an error is permanent, and so not retried. An expired token is not: the next attempt
/// logs in again.
fn is_permanent(error: &RpcError) -> bool {
    let transient =
        [Code::Canceled, Code::DeadlineExceeded, Code::Unavailable, Code::Unauthenticated];
    !transient.into_iter().any(|code| code as u32 == error.code)
}
