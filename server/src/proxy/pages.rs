//! The proxy's pages: `/health` and `/metrics` of its member, and the same below `/proxy` of
//! itself.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::RangeRequest;
use coracle_gateway::metrics::{self, ClientVersions, Page, Rpc, Time};
use coracle_gateway::pages::{JSON, TEXT, content, error, method_not_allowed, not_found};
use http::{Method, Response, StatusCode, request};
use serde_json::json;
use tokio::time::timeout;

use super::{Proxy, RANGE};

/// etcd's value.
const HEALTH_LIMIT: Duration = Duration::from_secs(1);

impl Proxy {
    pub(super) async fn page(&self, head: &request::Parts) -> Response<Bytes> {
        match head.uri.path() {
            "/health" | "/proxy/health" if head.method != Method::GET => method_not_allowed(),
            "/health" | "/proxy/health" => self.health().await,
            "/metrics" => {
                match coracle_tools::client::get(self.upstream.connection(), "/metrics").await {
                    Ok(text) => content(TEXT, text),
                    Err(cause) => error(StatusCode::INTERNAL_SERVER_ERROR, &cause),
                }
            }
            "/proxy/metrics" => self.metrics(),
            _ => not_found(),
        }
    }

    async fn health(&self) -> Response<Bytes> {
        let request = RangeRequest { key: "a".into(), count_only: true, ..RangeRequest::default() };
        let cause = match timeout(HEALTH_LIMIT, self.ask::<()>(RANGE, &Vec::new(), &request)).await
        {
            Err(_) => "context deadline exceeded".to_owned(),
            // The proxy has no user of its own.
            Ok(Err(status))
                if ![Error::UserEmpty, Error::PermissionDenied]
                    .map(Into::into)
                    .contains(&status) =>
            {
                status.message
            }
            Ok(_) => return content(JSON, r#"{"health":"true","reason":""}"#),
        };
        error(
            StatusCode::SERVICE_UNAVAILABLE,
            &json!({ "health": "false", "reason": format!("GET ERROR:{cause}") }).to_string(),
        )
    }

    fn metrics(&self) -> Response<Bytes> {
        let rpcs = self.methods.values().map(|(method, counters)| Rpc {
            service: method.service,
            name: method.name,
            kind: method.kind,
            counters,
        });
        let mut page = Page::new(Time::Runs);
        metrics::write_calls(&mut page, &Vec::from_iter(rpcs), &ClientVersions::default(), false);
        crate::http::metrics::write_process(&mut page);
        metrics::answer(page)
    }
}
