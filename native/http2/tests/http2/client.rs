//! Interoperability tests with the `h2` crate as the client.

use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use coracle_http2::{Config, Connection, HeaderBlock, RequestHead, StreamKey};
use h2::client::SendRequest;
use http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use crate::frames::noop_context;

const CONFIG: Config = Config {
    max_concurrent_streams: 1000,
    stream_window: 70_000,
    connection_window: 100_000,
    max_frame: 16_384,
    max_header_list: 16_384,
};

/// An echo request whose body is still arriving.
struct EchoRequest {
    stream: StreamKey,
    head: Arc<RequestHead>,
    body: Vec<u8>,
}

impl EchoRequest {
    /// Reads the available body data, and returns true while more is expected. At the end of the
    /// body, echoes the body and the test's custom header (named `own`), and returns false.
    fn advance(&mut self, server: &mut Connection) -> bool {
        loop {
            match server.poll_data(self.stream, &noop_context()) {
                Poll::Pending => return true,
                Poll::Ready(Some(chunk)) => self.body.extend(chunk.expect("no stream is reset")),
                Poll::Ready(None) => break,
            }
        }
        let own = self.head.get("own").expect("the header");
        let head = HeaderBlock::with_status(200).with("own", own);
        let trailers = HeaderBlock::new().with("grpc-status", b"0");
        let write = |output: &mut Vec<u8>| output.extend_from_slice(&self.body);
        server.reply(self.stream, &head, self.body.len(), write, &trailers);
        false
    }
}

/// Serves a connection until the client closes it.
async fn serve(mut io: DuplexStream) {
    let mut server = Connection::new(CONFIG, Instant::now());
    let mut requests: Vec<EchoRequest> = Vec::new();
    let mut buffer = vec![0; 10_000];
    loop {
        let output = server.output().to_vec();
        if io.write_all(&output).await.is_err() {
            return;
        }
        server.mark_written(output.len());
        if !output.is_empty() {
            continue;
        }
        let count = io.read(&mut buffer).await.unwrap_or(0);
        if count == 0 {
            return;
        }
        server.receive(&buffer[..count], Instant::now()).expect("the client keeps the rules");
        while let Some(request) = server.accept() {
            requests.push(EchoRequest {
                stream: request.stream,
                head: request.head,
                body: Vec::new(),
            });
        }
        requests.retain_mut(|request| request.advance(&mut server));
    }
}

/// Sends `length` bytes with a unique header, and checks the response.
async fn exchange(mut client: SendRequest<Bytes>, number: usize, length: usize) {
    // These header values cover Huffman codes of all lengths, and are varied enough to evict the
    // whole dynamic table.
    let own = format!("{number} {}", "<{}|~^!#>".repeat(number % 40));
    let request = Request::post("http://localhost/echo").header("own", &own).body(()).unwrap();
    let (response, mut stream) = client.send_request(request, false).unwrap();
    let body: Bytes = (0..length).map(|index| (index * number) as u8).collect();
    stream.send_data(body.clone(), true).unwrap();
    let response = response.await.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["own"], own);
    let mut stream = response.into_body();
    let mut echo = Vec::new();
    while let Some(chunk) = stream.data().await {
        let chunk = chunk.unwrap();
        stream.flow_control().release_capacity(chunk.len()).unwrap();
        echo.extend(chunk);
    }
    assert!(echo == body, "request {number} with {length} bytes");
    assert_eq!(stream.trailers().await.unwrap().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn many_requests_of_all_sizes_are_echoed() {
    for window in [1_000, 65_535, 1_000_000] {
        let (near, far) = duplex(20_000);
        let server = tokio::spawn(serve(far));
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(window).initial_connection_window_size(2 * window);
        let (client, connection) = builder.handshake(near).await.unwrap();
        let connection = tokio::spawn(connection);
        let mut exchanges = tokio::task::JoinSet::new();
        for number in 0..200 {
            let length = [0, 1, 300, 20_000, 150_000][number % 5];
            exchanges.spawn(exchange(client.clone().ready().await.unwrap(), number, length));
        }
        while let Some(exchange) = exchanges.join_next().await {
            exchange.unwrap();
        }
        drop(client);
        connection.await.unwrap().unwrap();
        server.await.unwrap();
    }
}
