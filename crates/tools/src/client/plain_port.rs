//! Recognises an attempt to use TLS with a port that has none.

use std::time::Duration;

use coracle_ctl::client::{NO_TLS, RpcError};
use coracle_ctl::environment::Connection;
use tokio::time::timeout;

use super::dial::Dialers;
use super::fetch;

/// rustls's errors for a response that is not TLS, as from Coracle, and for none, as from etcd.
const SYMPTOMS: [&str; 2] = ["received corrupt message", "tls handshake eof"];
const PROBE_LIMIT: Duration = Duration::from_secs(1);

/// Replaces the message of a failed connection if its endpoint serves a page over plain HTTP. That
/// request carries no credentials.
pub(crate) async fn explain(error: RpcError, connection: &Connection) -> RpcError {
    let is_named = |endpoint: &&String| error.message.contains(&format!(" {endpoint}: "));
    if SYMPTOMS.iter().any(|symptom| error.message.contains(symptom))
        && let Some(endpoint) = connection.endpoints.iter().find(is_named)
        && let Ok((_, dialer)) =
            Dialers::for_pages(&connection.tls).and_then(|mut it| it.endpoint(endpoint))
        && let Ok(Ok(_)) = timeout(PROBE_LIMIT, fetch::read(dialer.without_tls(), "/version")).await
    {
        let address = dialer.authority();
        let message = format!("cannot connect to {endpoint}: {NO_TLS}; use http://{address}");
        return RpcError { message, ..error };
    }
    error
}
