//! Plain HTTP/1.1 requests, each on its own connection: for a member's HTTP endpoints, and for the
//! JSON gateway calls that a WebSocket cannot carry.

use anyhow::ensure;
use bytes::Bytes;
use coracle_ctl::environment::ConnectionConfig;
use http::header::{HOST, USER_AGENT};
use http::{Request, Response, StatusCode, request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::time::timeout;

use super::dial::{Dialer, Dialers, USER_AGENT_VALUE};

/// A longer response body is truncated to this many bytes rather than rejected, because `check
/// takeover` needs its beginning.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The body of `GET path` from the first endpoint of `connection`.
pub async fn get(connection: ConnectionConfig, path: &str) -> Result<String, String> {
    let endpoint = connection.endpoints.first().ok_or("no endpoint specified")?;
    let dialer = Dialers::for_http1(&connection.tls)
        .and_then(|mut dialers| dialers.endpoint(endpoint))
        .map(|(_, dialer)| dialer)
        .map_err(|error| error.message)?;
    let page = timeout(connection.dial_timeout * 2, read(dialer, path)).await;
    let page = page.map_err(|_| format!("{endpoint} does not respond"))?;
    page.map_err(|error| format!("{endpoint}: {error:#}"))
}

/// The body of `GET path`, over a new connection from `dialer`.
pub(super) async fn read(dialer: Dialer, path: &str) -> anyhow::Result<String> {
    let response = send(dialer, Request::get(path), Bytes::new()).await?;
    ensure!(response.status() == StatusCode::OK, "answered {}", response.status());
    read_text(response.into_body()).await
}

/// Sends a request. The response body is streamed with backpressure.
pub(super) async fn send(
    dialer: Dialer,
    request: request::Builder,
    body: Bytes,
) -> anyhow::Result<Response<Incoming>> {
    let request = request.header(HOST, dialer.authority()).header(USER_AGENT, USER_AGENT_VALUE);
    let (mut sender, connection) = http1::handshake(TokioIo::new(dialer.dial().await?)).await?;
    let response = sender.send_request(request.body(Full::new(body))?);
    // The connection task exits when the response is dropped, and reports its errors through the
    // response.
    tokio::spawn(connection);
    Ok(response.await?)
}

/// Reads a body as a string, truncated to [`BODY_BYTES_MAX`].
pub(super) async fn read_text(mut body: Incoming) -> anyhow::Result<String> {
    let mut page = Vec::new();
    while page.len() < BODY_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        page.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    page.truncate(BODY_BYTES_MAX);
    Ok(String::from_utf8_lossy(&page).into_owned())
}

#[cfg(test)]
mod tests {
    use coracle_ctl::environment::Tls;
    use futures_util::future::join;
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Sends a `GET` to a mock server that replies with `response`, and keeps the connection open
    /// until the client closes it.
    async fn read_from_server(response: &str) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let (_, dialer) = Dialers::for_http1(&Tls::default()).unwrap().endpoint(&endpoint).unwrap();
        let server = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            stream.read_line(&mut String::new()).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            _ = stream.read_to_end(&mut Vec::new()).await;
        };
        join(read(dialer, "/version"), server).await.0.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_response_completes_although_its_connection_stays_open() {
        for response in [
            "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npage\r\n0\r\n\r\n",
        ] {
            assert_eq!(read_from_server(response).await.unwrap(), "page");
        }
    }

    #[tokio::test]
    async fn a_long_body_is_truncated() {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", 2 * BODY_BYTES_MAX);
        let page = read_from_server(&(head + &"x".repeat(BODY_BYTES_MAX))).await.unwrap();
        assert_eq!(page.len(), BODY_BYTES_MAX);
    }

    #[tokio::test]
    async fn success_depends_only_on_the_status_code() {
        let response = "HTTP/1.1 404 Not Found\r\nVia: 200 a\r\nContent-Length: 9\r\n\r\npart";
        assert_eq!(read_from_server(response).await.unwrap_err(), "answered 404 Not Found");
    }
}
