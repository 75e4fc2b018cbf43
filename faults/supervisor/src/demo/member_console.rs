//! Sends requests to the console of one of the demo's members.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{PATH_PREFIX, Route};
use coracle_core::error::Code;
use coracle_server::console::site::RouteError;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::local_cluster::api::round_trip;
use crate::local_cluster::members::name;

/// The timeout of a request. It exceeds the member's own write timeout, whose error is more
/// informative.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
pub(super) struct MemberConsole {
    pub(super) index: usize,
    pub(super) port: u16,
}

impl MemberConsole {
    pub(super) async fn post(
        self,
        route: &str,
        token: Option<&str>,
        body: &[u8],
    ) -> Result<Bytes, RouteError> {
        let token = token.map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
        let head = format!(
            "POST {PATH_PREFIX}{route} HTTP/1.0\r\nHost: localhost\r\n{token}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let pending = async {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
            round_trip(stream, &[head.as_bytes(), body].concat()).await
        };
        match pending.await {
            Ok((200, body)) => Ok(body),
            Ok((_, body)) => {
                Err(serde_json::from_slice(&body).map_or_else(|_| self.invalid(), RouteError))
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                Err(self.error(Code::Unavailable, "is not running"))
            }
            Err(_) => Err(self.error(Code::Unavailable, "exited before responding")),
        }
    }

    /// Waits at most `limit` for a request to this member.
    pub(super) async fn within<T>(
        self,
        limit: Duration,
        request: impl Future<Output = Result<T, RouteError>>,
    ) -> Result<T, RouteError> {
        let late = |_| self.error(Code::DeadlineExceeded, "did not respond in time");
        timeout(limit, request).await.map_err(late)?
    }

    pub(super) fn decode<R: Route>(self, response: &[u8]) -> Result<R::Response, RouteError> {
        serde_json::from_slice(response).map_err(|_| self.invalid())
    }

    fn invalid(self) -> RouteError {
        self.error(Code::Internal, "sent an invalid response")
    }

    fn error(self, code: Code, text: &str) -> RouteError {
        RouteError::new(code, format!("{} {text}", name(self.index)))
    }
}
