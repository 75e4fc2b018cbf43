//! Answers probes on the metrics ports while the node does not run, so that a supervisor does not
//! kill a member that joins, restores or repairs itself.

use std::sync::Arc;

use coracle_core::error::Error;
use coracle_gateway::pages::{TEXT, content, error, only_get};
use futures_util::future::BoxFuture;
use http::StatusCode;

use super::waiting::WaitStatus;
use super::{ServeError, listen_as};
use crate::config::Config;
use crate::front::body::{Answer, RequestBody, whole};
use crate::front::call::{Call, Status};
use crate::front::{Front, Handler, Plain, Settings};
use crate::security::Security;

/// The ports are free again once this is dropped.
pub(super) struct Standby(Option<Front>);

impl Standby {
    pub(super) fn start(
        config: &Config,
        security: &Security,
        status: &WaitStatus,
    ) -> Result<Standby, ServeError> {
        let ports =
            listen_as(config, security, &config.listen_metrics_urls, false, Plain::Metrics)?;
        let front =
            (!ports.is_empty()).then(|| Front::start(ports, 1, &Arc::new(Probes(status.clone()))));
        Ok(Standby(front.transpose()?))
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        if let Some(front) = self.0.take() {
            front.stop();
        }
    }
}

struct Probes(WaitStatus);

impl Handler for Probes {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Err((call, Error::Stopped.into()))
    }

    async fn http(self: &Arc<Self>, _: Settings, request: http::Request<RequestBody>) -> Answer {
        let page = match request.uri().path() {
            "/livez" => only_get(request.method(), || content(TEXT, "ok\n")),
            _ => {
                let text =
                    format!("the member is waiting for its cluster or its data\n{}", self.0.get());
                error(StatusCode::SERVICE_UNAVAILABLE, text.trim_end())
            }
        };
        page.map(whole).into()
    }
}
