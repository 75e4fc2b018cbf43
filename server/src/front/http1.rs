//! HTTP/1 connections: health checks, metrics, JSON, and the beginning of WebSocket sessions.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::sync::Mutex;
use coracle_net::socket::Remote;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade};
use hyper_util::rt::{TokioIo, TokioTimer};

use super::body::{self, Session};
use super::{Handler, Settings, Stop, limits, report_disconnected};
use crate::callers::Link;
use crate::system::socket::{Socket, flushing};

/// Serves a connection until the client closes it, or the server stops.
pub(super) async fn serve<H: Handler>(
    socket: Socket,
    replay: Bytes,
    handler: Arc<H>,
    settings: Settings,
    remote: Remote,
    link: Option<Arc<Link>>,
    stop: Stop,
) {
    let next: Mutex<Option<(OnUpgrade, Session)>> = Mutex::default();
    let service = service_fn(|mut request: http::Request<Incoming>| {
        let (handler, settings, next) = (handler.clone(), settings.clone(), &next);
        request.extensions_mut().insert(remote.clone());
        request.extensions_mut().insert(link.clone());
        async move {
            let upgrade = upgrade::on(&mut request);
            let (head, body) = request.into_parts();
            let (body, rest) = body::lend(body::of_http1(body));
            let answer = handler.http(settings, http::Request::from_parts(head, body)).await;
            rest.discard().await;
            if let Some(session) = answer.session {
                *next.lock() = Some((upgrade, session));
            }
            Ok::<_, Infallible>(answer.response)
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // Go's capitals, because scripts look for `Content-Type`.
        .title_case_headers(true)
        .header_read_timeout(limits::HEADER_DEADLINE)
        .max_buf_size(limits::MAX_HEADER_LIST as usize);
    let connection = builder.serve_connection(TokioIo::new(socket.io(replay)), service);
    let mut connection = pin!(connection.with_upgrades());
    let mut leaving = pin!(stop.leaving.cancelled());
    let mut stopped = false;
    let run = poll_fn(|cx| {
        if !stopped && leaving.as_mut().poll(cx).is_ready() {
            stopped = true;
            connection.as_mut().graceful_shutdown();
        }
        connection.as_mut().poll(cx)
    });
    // hyper answers clients' mistakes or ends the connection.
    if let Ok(Err(error)) = flushing(&socket, run).await
        && error.is_parse()
    {
        report_disconnected(remote.address, &error.to_string());
    }
    let next = next.lock().take();
    let Some((upgrade, session)) = next else { return };
    let session = async {
        if let Ok(upgraded) = upgrade.await {
            session(upgraded).await;
        }
    };
    tokio::select! {
        _ = flushing(&socket, session) => {
            // Writes what is left; the client may be gone.
            _ = socket.drained().await;
        }
        () = stop.ending.cancelled() => {}
    }
}
