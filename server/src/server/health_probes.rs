//! Serves health probes on the metrics ports while the node is not running, so that a supervisor
//! does not kill a member that is joining, restoring or repairing itself.

use std::sync::Arc;

use coracle_core::error::Error;
use coracle_gateway::responses::{TEXT_PLAIN, error, ok_response, only_get};
use futures_util::future::BoxFuture;
use http::StatusCode;

use super::wait_status::WaitStatus;
use super::{ServeError, listen_with_protocols};
use crate::config::Config;
use crate::front::body::{HttpReply, RequestBody, full};
use crate::front::call::{Call, Status};
use crate::front::{Front, Handler, HttpEndpoints, ListenerSettings};
use crate::security::TlsSetup;
use crate::security::browsers::BrowserPolicy;

/// Serves the metrics ports until it is dropped, which frees them.
pub(super) struct HealthProbeServer(Option<Front>);

impl HealthProbeServer {
    pub(super) fn start(
        config: &Config,
        security: &TlsSetup,
        status: &WaitStatus,
    ) -> Result<HealthProbeServer, ServeError> {
        let ports = listen_with_protocols(
            config,
            security,
            &config.listen_metrics_urls,
            false,
            HttpEndpoints::Metrics,
        )?;
        let browsers = BrowserPolicy::of_member(config);
        let handler = Arc::new(ProbeHandler { status: status.clone(), browsers });
        let front = (!ports.is_empty()).then(|| Front::start(ports, 1, &handler));
        Ok(HealthProbeServer(front.transpose()?))
    }
}

impl Drop for HealthProbeServer {
    fn drop(&mut self) {
        if let Some(front) = self.0.take() {
            front.shutdown();
        }
    }
}

struct ProbeHandler {
    status: WaitStatus,
    browsers: BrowserPolicy,
}

impl Handler for ProbeHandler {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Err((call, Error::Stopped.into()))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> HttpReply {
        let (head, _body) = request.into_parts();
        let page = match head.uri.path() {
            _ if let Err(rejection) = self.browsers.check(&head) => rejection.response(),
            "/livez" => only_get(&head.method, || ok_response(TEXT_PLAIN, "ok\n")),
            _ => {
                let status = self.status.get();
                let text = format!("the member is waiting for its cluster or its data\n{status}");
                error(StatusCode::SERVICE_UNAVAILABLE, text.trim_end())
            }
        };
        page.map(full).into()
    }
}
