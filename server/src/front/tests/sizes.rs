//! Tests large requests and responses, and their effect on other requests of the same connection
//! and thread.

use std::future::poll_fn;

use super::*;
use crate::front::http2::IoBudget;

/// A handler that responds to plain HTTP with an endless body, and reports the path of each
/// request.
struct EndlessBodyHandler(mpsc::UnboundedSender<String>);

impl Handler for EndlessBodyHandler {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Arc::new(EchoHandler).grpc(path, call)
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> HttpReply {
        self.0.send(request.uri().path().to_owned()).unwrap();
        let chunk = Bytes::from(vec![0; 16 * 1024 * 1024]);
        http::Response::new(body::streaming(futures_util::stream::repeat(chunk))).into()
    }
}

/// SETTINGS and WINDOW_UPDATE frames that raise both flow-control windows to 1 GiB.
const LARGE_WINDOWS: &[u8] =
    b"\0\0\x06\x04\0\0\0\0\0\0\x04\x40\0\0\0\0\0\x04\x08\0\0\0\0\0\x40\0\0\0";
/// `GET /` on stream 1, and `GET /index.html` on stream 3.
const FIRST_REQUEST: &[u8] = b"\0\0\x03\x01\x05\0\0\0\x01\x82\x86\x84";
const SECOND_REQUEST: &[u8] = b"\0\0\x03\x01\x05\0\0\0\x03\x82\x86\x85";

#[tokio::test]
async fn requests_are_read_while_a_large_response_waits_for_the_socket() {
    let (report, mut paths) = mpsc::unbounded_channel();
    let (front, address) = serve(None, EndlessBodyHandler(report));
    let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
    client.write_all(&[PREFACE, LARGE_WINDOWS, FIRST_REQUEST].concat()).await.unwrap();
    // The response has begun; the client reads no more of it.
    client.read_exact(&mut [0; 1000]).await.unwrap();
    client.write_all(SECOND_REQUEST).await.unwrap();
    assert_eq!(paths.recv().await.unwrap(), "/");
    assert_eq!(paths.recv().await.unwrap(), "/index.html");
    drop(client);
    front.shutdown();
}

#[tokio::test]
async fn calls_are_served_while_a_client_reads_a_large_response() {
    let (report, mut paths) = mpsc::unbounded_channel();
    let (front, address) = serve(None, EndlessBodyHandler(report));
    let mut client = net::TcpStream::connect(address).unwrap();
    client.write_all(&[PREFACE, LARGE_WINDOWS, FIRST_REQUEST].concat()).unwrap();
    let mut reading = client.try_clone().unwrap();
    let reader = thread::spawn(move || std_io::copy(&mut reading, &mut std_io::sink()));
    assert_eq!(paths.recv().await.unwrap(), "/");
    client.write_all(SECOND_REQUEST).unwrap();
    assert_eq!(paths.recv().await.unwrap(), "/index.html");
    // Open one connection per front thread, so that one shares a thread with the large response.
    for _ in 0..2 {
        TonicClient::new(channel(address).await).put(put("k", 1)).await.unwrap();
    }
    client.shutdown(net::Shutdown::Both).unwrap();
    // The reader stops when the connection is closed or reset.
    _ = reader.join().unwrap();
    front.shutdown();
}

#[tokio::test]
async fn an_exhausted_io_budget_yields_to_the_runtime_despite_wake_ups() {
    let (mut client, server) = std::os::unix::net::UnixStream::pair().unwrap();
    server.set_nonblocking(true).unwrap();
    let server = tokio::net::UnixStream::from_std(server).unwrap();
    let task = async move {
        client.write_all(b"request").unwrap();
        let mut io_budget = IoBudget::default();
        io_budget.consume(limits::IO_BUDGET_BYTES);
        poll_fn(|cx| {
            cx.waker().wake_by_ref();
            io_budget.poll_proceed(cx)
        })
        .await;
        // Fails unless tokio has seen that the socket is readable.
        server.try_read(&mut [0; 10]).unwrap()
    };
    assert_eq!(tokio::spawn(task).await.unwrap(), 7);
}

#[tokio::test]
async fn large_messages_arrive_whole_in_both_directions() {
    let (front, address) = serve_with_size_limit(2 * 1024 * 1024, None, EchoHandler);
    let channel = channel(address).await;
    let mut calls = tokio::task::JoinSet::new();
    for length in [16_380, 100_000, 1_500_000].repeat(3) {
        let mut client = TonicClient::new(channel.clone());
        calls.spawn(async move {
            let value: Bytes = (0..length).map(|index| (index % 251) as u8).collect();
            let request = pb::PutRequest { value: value.clone(), ..put("k", 0) };
            assert!(
                client.put(request).await.unwrap().into_inner().prev_kv.unwrap().value == value
            );
        });
    }
    calls.join_all().await;
    // In a stream, a frame can contain the end of one message and the beginning of the next.
    let create = pb::WatchCreateRequest { key: vec![0; 50_000].into(), ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let requests = tokio_stream::iter(vec![pb::WatchRequest { request_union }; 50]);
    let mut responses = TonicClient::new(channel).watch(requests).await.unwrap().into_inner();
    for count in 1..=50 {
        assert_eq!(responses.next().await.unwrap().unwrap().watch_id, count);
    }
    drop(responses);
    front.shutdown();
}
