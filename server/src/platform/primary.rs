//! A standby's calls to its primary, over the connections that the proxy uses too.

use std::sync::Arc;
use std::time::Duration;

use coracle_api::standby::{STANDBY_METADATA, STANDBY_STATUS_PATH};
use coracle_core::api::etcdserverpb::AuthenticateRequest;
use coracle_core::error::{Code, Error};
use coracle_core::platform::{CallError, Primary, PrimaryCall, PrimaryResponses};
use coracle_ctl::client::RpcError;
use coracle_ctl::environment::ConnectionConfig;
use coracle_tools::client::{CallFailure, Upstream};
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use tokio::sync::oneshot;

use crate::config::StandbyConfig;

/// Fills a link of 2.5 Gbit/s with a round trip of 100 ms. With a smaller window, etcd would find
/// the watch blocked, and reread its backlog.
const STREAM_WINDOW: u32 = 32 << 20;
/// Bounds the memory of a watch response: a delete of a million keys of 120 bytes.
const MAX_WATCH_RESPONSE_BYTES: usize = 128 << 20;
const MAX_MESSAGE_BYTES: usize = i32::MAX as usize;
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const KEEPALIVE_TIME: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct GrpcPrimary {
    upstream: Arc<Upstream>,
    config: StandbyConfig,
}

impl GrpcPrimary {
    /// Reads the TLS files. The connections will run on the calling runtime.
    pub(crate) fn new(config: &StandbyConfig) -> Result<GrpcPrimary, String> {
        let connection = ConnectionConfig {
            endpoints: config.endpoints.clone(),
            dial_timeout: DIAL_TIMEOUT,
            keepalive_time: KEEPALIVE_TIME,
            keepalive_timeout: KEEPALIVE_TIMEOUT,
            max_request_bytes: MAX_MESSAGE_BYTES,
            max_receive_bytes: MAX_MESSAGE_BYTES,
            tls: config.tls.clone(),
            credentials: None,
        };
        let upstream = Upstream::new(connection, STREAM_WINDOW).map_err(|error| error.message)?;
        Ok(GrpcPrimary { upstream: Arc::new(upstream), config: config.clone() })
    }
}

impl Primary for GrpcPrimary {
    fn endpoints(&self) -> Vec<String> {
        self.upstream.endpoints()
    }

    fn call(&self, endpoint: usize, call: PrimaryCall) -> PrimaryResponses {
        let PrimaryCall { path, request, token, requires_leader, stays_open } = call;
        let mut metadata = vec![(STANDBY_METADATA, "true".to_owned())];
        metadata.extend(requires_leader.then(|| ("hasleader", "true".to_owned())));
        metadata.extend(token.map(|token| ("token", token)));
        // The call is cancelled only when both of its directions are dropped.
        let (open, closed) = oneshot::channel::<()>();
        let open = stays_open.then_some(open);
        let rest = closed.into_stream().filter_map(|_| std::future::ready(None));
        let requests = stream::iter([request]).chain(rest).boxed();
        let upstream = self.upstream.clone();
        let limit = if stays_open { MAX_WATCH_RESPONSE_BYTES } else { MAX_MESSAGE_BYTES };
        let responses = async move {
            let call = upstream.call_member(endpoint, path, &metadata, requests, limit);
            let failure = match call.await {
                Ok(responses) => {
                    return Ok(responses.map_err(move |error| {
                        let _until_dropped = &open;
                        failed(error)
                    }));
                }
                Err(failure) => failure,
            };
            Err(match failure {
                // Each attempt to follow begins with this call, so it has the time to find out why.
                CallFailure::Unsent(error) | CallFailure::Transport(error)
                    if path == STANDBY_STATUS_PATH =>
                {
                    unsent(&upstream.diagnose(endpoint).await.unwrap_or(error))
                }
                CallFailure::Unsent(error) => unsent(&error),
                CallFailure::Transport(error) => {
                    CallError::Failed(Error::Other(Code::Unavailable, error.message))
                }
                CallFailure::Status(error) => failed(error),
            })
        };
        responses.try_flatten_stream().boxed()
    }

    fn login(&self) -> Option<AuthenticateRequest> {
        let password = self.config.password.as_ref()?.current();
        Some(AuthenticateRequest { name: self.config.user.clone(), password })
    }

    fn certificate_name(&self) -> Option<String> {
        coracle_net::tls::common_name(self.config.tls.certificate.as_ref()?)
    }
}

fn failed(RpcError { code, message }: RpcError) -> CallError {
    CallError::Failed(match Error::from_wire(code, message) {
        // etcd 3.5.1 has no status for this error.
        error if error.message() == "auth: revision in header is old" => Error::AuthOldRevision,
        // etcd cancels the calls that are running when it shuts down.
        error if error.code() == Code::Canceled => {
            Error::Other(Code::Unavailable, error.message().to_owned())
        }
        error => error,
    })
}

fn unsent(error: &RpcError) -> CallError {
    let cause = &error.message;
    match error.is_tls_failure() {
        true => CallError::Handshake(format!(
            "{cause}; --standby-trusted-ca-file must have the CA of the primary's certificate, and \
             --standby-cert-file a certificate that the primary accepts"
        )),
        false => CallError::Unsent(format!(
            "{cause}; --standby-of must have the client URLs of running members, with https if \
             they use TLS"
        )),
    }
}
