//! A client for the console API of a member or of the demo.

use anyhow::{Result, anyhow};
use coracle_api::console::{Cluster, Data, ErrorResponse, GetCluster, PATH_PREFIX, Route};
use http::Method;

use crate::http::{HttpClient, Reply};
use crate::subprocess::free_port;
use crate::wait::eventually_async;

#[derive(Clone)]
pub struct Console {
    pub address: String,
    headers: Vec<(String, String)>,
}

pub fn data(text: &str) -> Data {
    text.as_bytes().into()
}

impl Console {
    pub fn new(address: &str) -> Console {
        Console { address: address.to_owned(), headers: Vec::new() }
            .with_header("content-type", "application/json")
    }

    /// Restarts a member with the console enabled and with extra `flags`. No other member may be
    /// restarted afterwards, because it would get the same console address.
    pub fn enable_on_member(
        cluster: &mut crate::cluster::Cluster,
        index: usize,
        flags: &[&str],
    ) -> Result<Console> {
        let address = format!("127.0.0.1:{}", free_port()?);
        cluster.stop(index)?;
        cluster.add_flags(&[&format!("--listen-console-urls=http://{address}")]);
        cluster.add_flags(flags);
        cluster.restart(index)?;
        cluster.wait_healthy()?;
        Ok(Console::new(&address))
    }

    /// A copy of this client that sends this header with every request.
    pub fn with_header(&self, name: &str, value: &str) -> Console {
        let mut console = self.clone();
        console.headers.retain(|(other, _)| other != name);
        console.headers.push((name.to_owned(), value.to_owned()));
        console
    }

    pub fn with_token(self, token: Option<String>) -> Console {
        token.map_or(self.clone(), |token| self.with_header("authorization", &token))
    }

    pub async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Reply> {
        let headers: Vec<_> = self.headers.iter().map(|(name, it)| (&name[..], &it[..])).collect();
        HttpClient::new(&self.address).send(method, path, &headers, body).await
    }

    /// Sends `request`; returns the response, or the console's error.
    pub async fn try_call<R: Route>(
        &self,
        request: &R,
    ) -> Result<Result<R::Response, ErrorResponse>> {
        let (path, body) = (format!("{PATH_PREFIX}{}", R::NAME), serde_json::to_vec(request)?);
        let reply = self.send(Method::POST, &path, body).await?;
        Ok(match reply.status.is_success() {
            true => Ok(serde_json::from_slice(&reply.body)?),
            false => Err(serde_json::from_slice(&reply.body)?),
        })
    }

    pub async fn call<R: Route>(&self, request: &R) -> Result<R::Response> {
        self.try_call(request).await?.map_err(|failure| anyhow!("{}: {failure:?}", R::NAME))
    }

    /// Sends a request that must fail; returns the error message.
    pub async fn expect_error<R: Route>(&self, request: &R) -> Result<String> {
        let failure = self.try_call(request).await?.err();
        failure.map(|failure| failure.message).ok_or_else(|| anyhow!("{} succeeds", R::NAME))
    }

    /// Waits until the cluster's state satisfies `condition`.
    pub async fn wait_for_cluster(&self, condition: impl Fn(&Cluster) -> bool) -> Result<Cluster> {
        eventually_async("a state of the cluster", async || {
            let cluster = self.call(&GetCluster::default()).await?;
            Ok(if condition(&cluster) { Ok(cluster) } else { Err(anyhow!("it is {cluster:#?}")) })
        })
        .await
    }
}
