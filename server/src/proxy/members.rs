//! Syncs the proxy's upstream endpoints, and lists proxies instead of members to its clients.

use std::convert::Infallible;
use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::*;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Proxy, RANGE_PATH};
use crate::front::call::Status;

const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Proxy {
    /// Lists the registered proxies, or only this one if none is registered.
    pub(super) async fn list_proxies(&self) -> MemberListResponse {
        let member = |name: &str, url: &str| Member {
            name: name.to_owned(),
            client_ur_ls: vec![url.to_owned()],
            ..Member::default()
        };
        let registered = |value: &[u8]| {
            let record: Value = serde_json::from_slice(value).ok()?;
            let metadata: Value = serde_json::from_str(record["Metadata"].as_str()?).ok()?;
            Some(member(metadata["name"].as_str()?, record["Addr"].as_str()?))
        };
        let mut members = Vec::new();
        if let Some(prefix) = self.registry_prefix() {
            let request = RangeRequest {
                key: format!("{prefix}/").into(),
                range_end: format!("{prefix}0").into(),
                ..RangeRequest::default()
            };
            let found: RangeResponse =
                self.call_upstream(RANGE_PATH, &Vec::new(), &request).await.unwrap_or_default();
            members.extend(found.kvs.iter().filter_map(|kv| registered(&kv.value)));
        }
        if members.is_empty() {
            members
                .push(member(&coracle_net::host_name(), self.flags.text("advertise-client-url")));
        }
        MemberListResponse { header: None, members }
    }

    fn registry_prefix(&self) -> Option<String> {
        let prefix = self.flags.text("resolver-prefix");
        (!prefix.is_empty()).then(|| format!("{}{prefix}", self.flags.text("namespace")))
    }

    pub(super) async fn keep_registered(&self) {
        while let Some(prefix) = self.registry_prefix() {
            let Err(status) = self.register(&prefix).await;
            tracing::warn!(error = status.message, "failed to register the proxy; trying again");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Registers the proxy with a record in the format of etcd's `naming` package, and keeps its
    /// lease alive.
    async fn register(&self, prefix: &str) -> Result<Infallible, Status> {
        let (address, none) = (self.flags.text("advertise-client-url"), &Vec::new());
        let grant = LeaseGrantRequest { id: 0, ttl: self.flags.int64("resolver-ttl") };
        let LeaseGrantResponse { id, mut ttl, .. } =
            self.call_upstream("/etcdserverpb.Lease/LeaseGrant", none, &grant).await?;
        let metadata = json!({ "name": coracle_net::host_name() }).to_string();
        let value = json!({ "Op": 0, "Addr": address, "Metadata": metadata }).to_string().into();
        let put = PutRequest {
            key: format!("{prefix}/{address}").into(),
            value,
            lease: id,
            ..PutRequest::default()
        };
        self.call_upstream::<()>("/etcdserverpb.KV/Put", none, &put).await?;
        tracing::info!(address, ttl, "registered session with lease");
        while ttl > 0 {
            sleep(Duration::from_secs(ttl.unsigned_abs()) / 3).await;
            ttl = self
                .call_upstream::<LeaseKeepAliveResponse>(
                    "/etcdserverpb.Lease/LeaseKeepAlive",
                    none,
                    &LeaseKeepAliveRequest { id },
                )
                .await?
                .ttl;
        }
        Err(Error::LeaseNotFound.into())
    }

    /// Periodically replaces the `endpoints` from the flags or SRV records with those in the member
    /// list.
    pub(super) async fn auto_sync_endpoints(&self, mut endpoints: Vec<String>) {
        tracing::info!(endpoints = endpoints.join(","), "the proxy starts with these endpoints");
        let interval = self.flags.duration("endpoints-auto-sync-interval");
        while !interval.is_zero() {
            sleep(interval).await;
            match self.sync_endpoints().await {
                Ok(listed) => {
                    log_changes(&endpoints, &listed);
                    endpoints = listed;
                }
                Err(status) => tracing::warn!(
                    error = status.message,
                    "failed to take the endpoints from the member list"
                ),
            }
        }
    }

    async fn sync_endpoints(&self) -> Result<Vec<String>, Status> {
        let list: MemberListResponse = self
            .call_upstream(
                "/etcdserverpb.Cluster/MemberList",
                &Vec::new(),
                &MemberListRequest { linearizable: true },
            )
            .await?;
        let voters = list.members.into_iter().filter(|member| !member.is_learner);
        let endpoints = Vec::from_iter(voters.flat_map(|member| member.client_ur_ls));
        self.upstream.set_endpoints(&endpoints)?;
        Ok(endpoints)
    }
}

fn log_changes(before: &[String], after: &[String]) {
    for endpoint in after.iter().filter(|it| !is_listed_endpoint(it, before)) {
        tracing::info!(endpoint, "learned an endpoint from the member list");
    }
    for endpoint in before.iter().filter(|it| !is_listed_endpoint(it, after)) {
        tracing::info!(endpoint, "dropped an endpoint that no voter advertises");
    }
}

/// Whether `endpoint` is in `others`. `--endpoints` may omit the scheme, which the member list
/// always has.
fn is_listed_endpoint(endpoint: &str, others: &[String]) -> bool {
    let has_address = |url: &str, address: &str| url.split("://").nth(1) == Some(address);
    others.iter().any(|it| it == endpoint || has_address(it, endpoint) || has_address(endpoint, it))
}
