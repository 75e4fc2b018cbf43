//! A client of the console of a member or of the demo.

use anyhow::{Result, anyhow};
use coracle_api::console::{Cluster, Data, ErrorResponse, GetCluster, PATH, Route};
use http::Method;

use crate::http::{HttpClient, Reply};
use crate::running::free_port;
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
            .with("content-type", "application/json")
    }

    /// Restarts a member with a console and further flags. No other member may be restarted later.
    pub fn add_to(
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

    /// The same console, with this header in each request.
    pub fn with(&self, name: &str, value: &str) -> Console {
        let mut console = self.clone();
        console.headers.retain(|(other, _)| other != name);
        console.headers.push((name.to_owned(), value.to_owned()));
        console
    }

    pub fn with_token(self, token: Option<String>) -> Console {
        token.map_or(self.clone(), |token| self.with("authorization", &token))
    }

    pub async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Reply> {
        let headers: Vec<_> = self.headers.iter().map(|(name, it)| (&name[..], &it[..])).collect();
        HttpClient::new(&self.address).ask(method, path, &headers, body).await
    }

    /// The response, or the console's error.
    pub async fn try_ask<R: Route>(
        &self,
        request: &R,
    ) -> Result<Result<R::Response, ErrorResponse>> {
        let (path, body) = (format!("{PATH}{}", R::NAME), serde_json::to_vec(request)?);
        let reply = self.send(Method::POST, &path, body).await?;
        Ok(match reply.status.is_success() {
            true => Ok(serde_json::from_slice(&reply.body)?),
            false => Err(serde_json::from_slice(&reply.body)?),
        })
    }

    pub async fn ask<R: Route>(&self, request: &R) -> Result<R::Response> {
        self.try_ask(request).await?.map_err(|failure| anyhow!("{}: {failure:?}", R::NAME))
    }

    /// The message of the error with which the request must fail.
    pub async fn refusal<R: Route>(&self, request: &R) -> Result<String> {
        let failure = self.try_ask(request).await?.err();
        failure.map(|failure| failure.message).ok_or_else(|| anyhow!("{} succeeds", R::NAME))
    }

    /// Waits until the state of the cluster fulfils `condition`.
    pub async fn cluster_when(&self, condition: impl Fn(&Cluster) -> bool) -> Result<Cluster> {
        eventually_async("a state of the cluster", async || {
            let cluster = self.ask(&GetCluster::default()).await?;
            Ok(if condition(&cluster) { Ok(cluster) } else { Err(anyhow!("it is {cluster:#?}")) })
        })
        .await
    }
}
