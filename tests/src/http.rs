//! A simple HTTP client with one connection at a time. It can read a response while it is still
//! sending the request body.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures_channel::mpsc;
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::wait::DEADLINE;

/// How long an idle connection may be reused. workerd closes a connection after five idle seconds,
/// and a request that races with the close is lost.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);

type Body = UnsyncBoxBody<Bytes, std::convert::Infallible>;

pub struct HttpClient {
    address: String,
    connection: Option<SendRequest<Body>>,
    /// When the last request began.
    last_used: Instant,
    /// The number of requests that the server may handle before one from this client.
    queued_ahead: u32,
}

/// A complete response.
#[derive(Debug)]
pub struct Reply {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON, or as a JSON string if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| Value::String(self.text()))
    }

    /// The header `name`; empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

impl HttpClient {
    /// A client for the server at `address` (`host:port`).
    pub fn new(address: &str) -> HttpClient {
        HttpClient {
            address: address.to_owned(),
            connection: None,
            last_used: Instant::now(),
            queued_ahead: 0,
        }
    }

    /// Extends the request timeout by one `DEADLINE` for each of the `queued_ahead` requests that
    /// the server may handle first.
    pub fn with_queued_ahead(self, queued_ahead: u32) -> HttpClient {
        HttpClient { queued_ahead, ..self }
    }

    /// Sends a request and reads the complete response.
    ///
    /// # Errors
    /// If there is no response. A response with an error status is not an error.
    pub async fn send(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Reply> {
        let body = Full::new(body.into()).boxed_unsync();
        let request = self.request(method, path, headers, body)?;
        let limit = DEADLINE * (1 + self.queued_ahead);
        let response = async {
            let response = self.connection().await?.send_request(request).await?;
            let (head, body) = response.into_parts();
            let body = body.collect().await?.to_bytes();
            anyhow::Ok(Reply { status: head.status, headers: head.headers, body })
        };
        let response = timeout(limit, response).await;
        response.with_context(|| format!("no response from {path} in time"))?
    }

    pub async fn get(&mut self, path: &str) -> Result<Reply> {
        self.send(Method::GET, path, &[], Bytes::new()).await
    }

    /// Posts a JSON string.
    pub async fn post(&mut self, path: &str, json: &str) -> Result<Reply> {
        self.send(Method::POST, path, &[], json.to_owned()).await
    }

    /// Starts a POST on a new connection; the body is streamed in chunks later.
    pub async fn post_stream(&mut self, path: &str) -> Result<StreamingCall> {
        let (requests, chunks) = mpsc::channel(1);
        let body = StreamBody::new(chunks.map(|chunk| Ok(Frame::data(chunk)))).boxed_unsync();
        let request = self.request(Method::POST, path, &[], body)?;
        let mut connection = connect(&self.address).await?;
        let response = tokio::spawn(async move {
            let response = connection.send_request(request).await;
            // The connection must live as long as the response is read.
            (response, connection)
        });
        Ok(StreamingCall { requests: Some(requests), response: ResponseState::Pending(response) })
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Body,
    ) -> Result<Request<Body>> {
        let mut request = Request::builder().method(method).uri(path);
        if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            request = request.header("host", &self.address);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Ok(request.body(body)?)
    }

    async fn connection(&mut self) -> Result<&mut SendRequest<Body>> {
        let ready = match &mut self.connection {
            Some(connection) if self.last_used.elapsed() < MAX_IDLE_TIME => {
                connection.ready().await.is_ok()
            }
            _ => false,
        };
        self.last_used = Instant::now();
        if !ready {
            self.connection = Some(connect(&self.address).await?);
        }
        self.connection.as_mut().context("just connected")
    }
}

async fn connect(address: &str) -> Result<SendRequest<Body>> {
    let stream =
        TcpStream::connect(address).await.with_context(|| format!("cannot reach {address}"))?;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// A streamed request and its response.
pub struct StreamingCall {
    requests: Option<mpsc::Sender<Bytes>>,
    response: ResponseState,
}

type PendingResponse =
    tokio::task::JoinHandle<(hyper::Result<http::Response<Incoming>>, SendRequest<Body>)>;

enum ResponseState {
    Pending(PendingResponse),
    Started { status: StatusCode, body: Incoming, buffer: Vec<u8>, _connection: SendRequest<Body> },
    Taken,
}

impl StreamingCall {
    /// Sends a chunk of the request body.
    pub async fn send(&mut self, chunk: &str) -> Result<()> {
        let requests = self.requests.as_mut().context("the request has ended")?;
        Ok(requests.send(Bytes::from(chunk.to_owned())).await?)
    }

    /// Ends the request body (half-close).
    pub fn close_send(&mut self) {
        self.requests = None;
    }

    /// Waits for the response headers; returns the status.
    pub async fn status(&mut self) -> Result<StatusCode> {
        self.await_headers().await?;
        match &self.response {
            ResponseState::Started { status, .. } => Ok(*status),
            _ => bail!("the response has not started"),
        }
    }

    /// The next line of the response as JSON; `None` at its end.
    pub async fn next_json_line(&mut self) -> Result<Option<Value>> {
        self.await_headers().await?;
        let ResponseState::Started { body, buffer, .. } = &mut self.response else {
            bail!("the response has not started");
        };
        loop {
            if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = buffer.drain(..=end).collect();
                return Ok(Some(serde_json::from_slice(&line)?));
            }
            match timeout(DEADLINE, body.frame()).await.context("no line in time")? {
                Some(frame) => buffer.extend(frame?.into_data().unwrap_or_default()),
                None if buffer.is_empty() => return Ok(None),
                None => return Ok(Some(serde_json::from_slice(&std::mem::take(buffer))?)),
            }
        }
    }

    async fn await_headers(&mut self) -> Result<()> {
        let pending = match std::mem::replace(&mut self.response, ResponseState::Taken) {
            ResponseState::Pending(pending) => pending,
            started => {
                self.response = started;
                return Ok(());
            }
        };
        let (response, connection) =
            timeout(DEADLINE, pending).await.context("no response headers in time")??;
        let (head, body) = response?.into_parts();
        let (status, buffer) = (head.status, Vec::new());
        self.response = ResponseState::Started { status, body, buffer, _connection: connection };
        Ok(())
    }
}
