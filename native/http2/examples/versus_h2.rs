//! Measures the server's time for a small unary call, with this crate and with `h2`:
//! `cargo run --release -p coracle-http2 --example versus_h2`.
//!
//! Both servers get the same calls from `h2`'s client, 32 at a time through memory on one thread.
//! Only the time in the server's task is counted.

use std::error::Error;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_http2::{Config, Connection, HeaderBlock};
use http::{HeaderMap, HeaderValue, Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

const BATCHES: u32 = 20_000;
const CALLS_PER_BATCH: u32 = 32;
const WINDOW: u32 = 1 << 24;
/// About the sizes of a put of 256 bytes and of its response.
const REQUEST: &[u8] = &[0; 280];
const RESPONSE: &[u8] = &[0; 32];

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    println!("h2: {:?} per call", time_per_call(serve_with_h2).await?);
    println!("coracle-http2: {:?} per call", time_per_call(serve).await?);
    Ok(())
}

async fn time_per_call(server: impl AsyncFnOnce(DuplexStream) -> Result) -> Result<Duration> {
    let (near, far) = duplex(1 << 20);
    let (mut server, mut busy) = (pin!(server(far)), Duration::ZERO);
    let timed = poll_fn(|cx| {
        let began = Instant::now();
        let result = server.as_mut().poll(cx);
        busy += began.elapsed();
        result
    });
    tokio::select! {
        called = call(near) => called?,
        served = timed => return Err(format!("the server has stopped: {served:?}").into()),
    }
    Ok(busy / (BATCHES * CALLS_PER_BATCH))
}

async fn call(stream: DuplexStream) -> Result {
    let (mut client, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    for _ in 0..BATCHES {
        let mut responses = Vec::new();
        for _ in 0..CALLS_PER_BATCH {
            let head = Request::post("http://localhost:2379/etcdserverpb.KV/Put")
                .header("content-type", "application/grpc")
                .header("te", "trailers");
            let (response, mut body) = client.send_request(head.body(())?, false)?;
            body.send_data(Bytes::from_static(REQUEST), true)?;
            responses.push(response);
        }
        for response in responses {
            let mut body = response.await?.into_body();
            while let Some(data) = body.data().await {
                body.flow_control().release_capacity(data?.len())?;
            }
            body.trailers().await?.ok_or("no trailers")?;
        }
    }
    Ok(())
}

async fn serve_with_h2(stream: DuplexStream) -> Result {
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
    let mut connection = builder.handshake::<_, Bytes>(stream).await?;
    while let Some(accepted) = connection.accept().await {
        let (request, mut respond) = accepted?;
        let mut body = request.into_body();
        while !body.is_end_stream() {
            // The connection must be polled for more data to arrive.
            let data = poll_fn(|cx| match body.poll_data(cx) {
                Poll::Pending => connection.poll_closed(cx).map(|_| None),
                ready => ready,
            });
            let length = data.await.ok_or("no data")??.len();
            body.flow_control().release_capacity(length)?;
        }
        let head = Response::builder().header("content-type", "application/grpc").body(())?;
        let mut response = respond.send_response(head, false)?;
        response.send_data(Bytes::from_static(RESPONSE), false)?;
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        response.send_trailers(trailers)?;
    }
    Ok(())
}

async fn serve(mut stream: DuplexStream) -> Result {
    let config = Config {
        max_concurrent_streams: u32::MAX,
        stream_window: WINDOW,
        connection_window: WINDOW,
        max_frame: 1 << 14,
        max_header_list: 1 << 14,
    };
    let mut connection = Connection::new(config, Instant::now());
    let head = HeaderBlock::with_status(200).with("content-type", b"application/grpc");
    let trailers = HeaderBlock::new().with("grpc-status", b"0");
    let (mut input, mut open) = (vec![0; 1 << 16], Vec::new());
    let cx = std::task::Context::from_waker(std::task::Waker::noop());
    loop {
        let length = stream.read(&mut input).await?;
        connection.receive(&input[..length], Instant::now()).map_err(|it| format!("{it:?}"))?;
        open.extend(std::iter::from_fn(|| connection.accept()));
        open.retain(|request| {
            loop {
                match connection.poll_data(request.stream, &cx) {
                    Poll::Pending => return true,
                    Poll::Ready(Some(Ok(_))) => {}
                    Poll::Ready(_) => break,
                }
            }
            let write = |output: &mut Vec<u8>| output.extend_from_slice(RESPONSE);
            connection.reply(request.stream, &head, RESPONSE.len(), write, &trailers);
            false
        });
        let written = connection.output().len();
        stream.write_all(connection.output()).await?;
        connection.mark_written(written);
    }
}
