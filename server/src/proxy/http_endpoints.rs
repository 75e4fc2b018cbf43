//! The proxy's `/health` and `/metrics`: for the upstream member, and under `/proxy` for itself.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::RangeRequest;
use coracle_gateway::metrics::{self, ClientVersions, ClockMode, MetricsPage, RpcMetrics};
use coracle_gateway::responses::{
    JSON, TEXT_PLAIN, error, method_not_allowed, not_found, ok_response,
};
use http::{Method, Response, StatusCode, request};
use serde_json::json;
use tokio::time::timeout;

use super::{Proxy, RANGE_PATH};

/// Timeout for a health check, as in etcd.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);

impl Proxy {
    pub(super) async fn serve_http(&self, head: &request::Parts) -> Response<Bytes> {
        match head.uri.path() {
            _ if let Err(rejection) = self.browsers.check(head) => rejection.response(),
            "/health" | "/proxy/health" if head.method != Method::GET => method_not_allowed(),
            "/health" | "/proxy/health" => self.health().await,
            "/metrics" => {
                match coracle_tools::client::get(self.upstream.connection(), "/metrics").await {
                    Ok(text) => ok_response(TEXT_PLAIN, text),
                    Err(cause) => error(StatusCode::INTERNAL_SERVER_ERROR, &cause),
                }
            }
            "/proxy/metrics" => self.metrics(),
            _ => not_found(),
        }
    }

    async fn health(&self) -> Response<Bytes> {
        let request = RangeRequest { key: "a".into(), count_only: true, ..RangeRequest::default() };
        let cause = match timeout(
            HEALTH_TIMEOUT,
            self.call_upstream::<()>(RANGE_PATH, &Vec::new(), &request),
        )
        .await
        {
            Err(_) => "context deadline exceeded".to_owned(),
            // An authentication error counts as healthy, because the proxy has no user of its
            // own.
            Ok(Err(status))
                if ![Error::UserEmpty, Error::PermissionDenied]
                    .map(Into::into)
                    .contains(&status) =>
            {
                status.message
            }
            Ok(_) => return ok_response(JSON, r#"{"health":"true","reason":""}"#),
        };
        error(
            StatusCode::SERVICE_UNAVAILABLE,
            &json!({ "health": "false", "reason": format!("GET ERROR:{cause}") }).to_string(),
        )
    }

    fn metrics(&self) -> Response<Bytes> {
        let rpcs = self.methods.values().map(|(method, counters)| RpcMetrics {
            service: method.service,
            name: method.name,
            kind: method.kind,
            counters,
        });
        let mut page = MetricsPage::new(ClockMode::Running);
        metrics::write_calls(&mut page, &Vec::from_iter(rpcs), &ClientVersions::default(), false);
        crate::http::metrics::write_process(&mut page);
        metrics::into_response(page)
    }
}
