//! Detects an attempt to use TLS with a plaintext port.

use std::time::Duration;

use coracle_ctl::client::{NO_TLS, RpcError};
use coracle_ctl::environment::ConnectionConfig;
use tokio::time::timeout;

use super::dial::Dialers;
use super::fetch;

/// rustls's errors for a non-TLS response (as from Coracle) and for no response (as from etcd),
/// which is a reset if the server has not read the whole handshake.
const NO_TLS_ERRORS: [&str; 3] =
    ["received corrupt message", "tls handshake eof", "connection reset by peer"];
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Rewrites a TLS connection error to say that the port is plaintext, if the endpoint responds to a
/// plain HTTP probe. The probe carries no credentials.
pub(crate) async fn explain(error: RpcError, connection: &ConnectionConfig) -> RpcError {
    let is_named = |endpoint: &&String| error.message.contains(&format!(" {endpoint}: "));
    if NO_TLS_ERRORS.iter().any(|symptom| error.message.contains(symptom))
        && let Some(endpoint) = connection.endpoints.iter().find(is_named)
        && let Ok((_, dialer)) =
            Dialers::for_http1(&connection.tls).and_then(|mut it| it.endpoint(endpoint))
        && let Ok(Ok(_)) =
            timeout(PROBE_TIMEOUT, fetch::read(dialer.without_tls(), "/version")).await
    {
        let address = dialer.authority();
        let message = format!("cannot connect to {endpoint}: {NO_TLS}; use http://{address}");
        return RpcError { message, ..error };
    }
    error
}
