//! HTTP/1 connections: health checks, metrics, JSON, and WebSocket upgrades.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::sync::Mutex;
use coracle_net::socket::RemoteInfo;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade};
use hyper_util::rt::{TokioIo, TokioTimer};

use super::body::{self, UpgradeHandler};
use super::{Handler, ListenerSettings, ShutdownSignals, limits, report_disconnected};
use crate::callers::ClientConnection;
use crate::system::socket::{Socket, run_flushing};

/// Serves a connection until the client closes it, or the server stops.
pub(super) async fn serve<H: Handler>(
    socket: Socket,
    replay: Bytes,
    handler: Arc<H>,
    settings: ListenerSettings,
    remote: RemoteInfo,
    client_connection: Option<Arc<ClientConnection>>,
    stop: ShutdownSignals,
) {
    let next: Mutex<Option<(OnUpgrade, UpgradeHandler)>> = Mutex::default();
    let service = service_fn(|mut request: http::Request<Incoming>| {
        let (handler, settings, next) = (handler.clone(), settings.clone(), &next);
        request.extensions_mut().insert(remote.clone());
        request.extensions_mut().insert(client_connection.clone());
        async move {
            let upgrade = upgrade::on(&mut request);
            let (head, body) = request.into_parts();
            let (body, rest) = body::reclaimable(body::from_http1(body));
            let reply = handler.http(settings, http::Request::from_parts(head, body)).await;
            rest.discard().await;
            if let Some(upgrade_handler) = reply.upgrade_handler {
                *next.lock() = Some((upgrade, upgrade_handler));
            }
            Ok::<_, Infallible>(reply.response)
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // Title-case headers as Go does, because scripts look for `Content-Type`.
        .title_case_headers(true)
        .header_read_timeout(limits::HEADER_TIMEOUT)
        .max_buf_size(limits::MAX_HEADER_LIST as usize);
    let connection = builder.serve_connection(TokioIo::new(socket.io(replay)), service);
    let mut connection = pin!(connection.with_upgrades());
    let mut draining = pin!(stop.draining.cancelled());
    let mut stopped = false;
    let run = poll_fn(|cx| {
        if !stopped && draining.as_mut().poll(cx).is_ready() {
            stopped = true;
            connection.as_mut().graceful_shutdown();
        }
        connection.as_mut().poll(cx)
    });
    // On a client error, hyper responds or closes the connection itself.
    if let Ok(Err(error)) = run_flushing(&socket, run).await
        && error.is_parse()
    {
        report_disconnected(remote.address, &error.to_string());
    }
    let next = next.lock().take();
    let Some((upgrade, upgrade_handler)) = next else { return };
    let upgrade_handler = async {
        if let Ok(upgraded) = upgrade.await {
            upgrade_handler(upgraded).await;
        }
    };
    tokio::select! {
        _ = run_flushing(&socket, upgrade_handler) => {
            // Flush the remaining output. Errors are ignored, because the client may have
            // disconnected.
            _ = socket.drained().await;
        }
        () = stop.closing.cancelled() => {}
    }
}
