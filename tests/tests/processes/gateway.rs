//! Compares the JSON gateways of etcd and Coracle.
//!
//! Responses are compared as parsed JSON. Fields that identify a server are masked, and fields that
//! are newer than etcd 3.5.1 are left out.

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::http::HttpClient;
use coracle_tests::side_by_side::{FLAGS, clients, differences, normalise_json, start_both};
use coracle_tests::wait::eventually_async;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_02_03_04_05_unary_calls_have_the_same_responses_as_etcds() -> Result<()> {
    let clusters = start_both(&[])?;
    let [mut etcd, mut coracle] = clients(&clusters);
    let differences = differences(&mut etcd, &mut coracle, |_| true).await?;
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_03_request_size_limits_match_etcd() -> Result<()> {
    let clusters = start_both(&[])?;
    let [mut etcd, mut coracle] = clients(&clusters);
    // Four value sizes: accepted; rejected as too large; above the gRPC message limit; and above
    // that limit even before the JSON is converted.
    for (length, code) in [(1_400_000, 0), (1_600_000, 3), (2_200_000, 8), (6_000_000, 8)] {
        let request = format!("{{\"key\":\"YQ==\",\"value\":\"{}\"}}", "AAAA".repeat(length / 3));
        let actual = coracle.post("/v3/kv/put", &request).await?;
        ensure!(actual.json()["code"].as_u64().unwrap_or(0) == code, "{length}: {}", actual.text());
        if length < 3_000_000 {
            let expected = etcd.post("/v3/kv/put", &request).await?;
            ensure!(expected.status == actual.status, "{length}: {}", expected.text());
            // etcd 3.7 and 3.5.1 use different error messages for oversized gRPC messages.
            let texts = [&expected, &actual].map(|reply| reply.json()["message"].clone());
            ensure!(texts[0] == texts[1], "{length}: {texts:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_misspelt_request_gets_status_400_and_writes_nothing() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let put = json!({"request_put": {"key": "YQ=="}});
    let unsorted = json!({"request_range": {"key": "YQ==", "sort_order": 9}});
    for (txn, message) in [
        (json!({"compares": [{"key": "YQ==", "version": 1}], "success": [put]}), "unknown field"),
        (json!({"compare": [{"key": "YQ==", "result": 4}], "success": [put]}), "invalid value 4"),
        (json!({"success": [put], "failure": [unsorted]}), "etcdserver: invalid sort option"),
    ] {
        let reply = client.post("/v3/kv/txn", &txn.to_string()).await?;
        ensure!(reply.status == 400 && reply.text().contains(message), "{}", reply.text());
    }
    let closed_early = format!(r#"{{"success":[{put}]}},"compare":[{{"key":"YQ=="}}]}}"#);
    let reply = client.post("/v3/kv/txn", &closed_early).await?;
    ensure!(reply.status == 400 && reply.text().contains("check its braces"), "{}", reply.text());
    let reply = client.post("/v3/kv/range", r#"{"key":"YQ=="}"#).await?;
    assert_eq!(reply.json()["header"]["revision"], "1");
    Ok(())
}

#[tokio::test]
async fn gw_01_unknown_paths_and_methods_are_rejected() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    for method in [Method::GET, Method::PUT, Method::DELETE] {
        let reply = client.send(method, "/v3/kv/range", &[], "").await?;
        assert_eq!(
            (reply.status.as_u16(), reply.json()),
            (501, json!({"code": 12, "message": "Method Not Allowed"}))
        );
    }
    let reply = client.post("/v3/nothing", "{}").await?;
    assert_eq!(
        (reply.status.as_u16(), reply.json()),
        (404, json!({"code": 5, "message": "Not Found"}))
    );
    let reply = client.post("/v3alpha/kv/range", "{}").await?;
    assert_eq!((reply.status.as_u16(), reply.text().as_str()), (404, "404 page not found\n"));
    // etcd 3.5.1 does not have this path.
    let reply = client.post("/v3/maintenance/hashkv", "{}").await?;
    assert!(reply.json()["hash"].is_u64(), "{}", reply.text());
    Ok(())
}

#[tokio::test]
async fn log_01_slow_calls_through_the_gateway_are_logged() -> Result<()> {
    let flags = ["--warning-unary-request-duration=1ns"];
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    client.post("/v3/kv/put", r#"{"key":"Zm9v"}"#).await?;
    client.post("/v3/lease/keepalive", r#"{"ID":"77"}"#).await?;
    let is_logged = |path: &str| {
        let lines = cluster.logs();
        lines.lines().any(|line| line.contains("request stats") && line.contains(path))
    };
    ensure!(is_logged("/etcdserverpb.KV/Put"), "{}", cluster.log_tails());
    // Streams are not logged as slow, because the client decides how long they last.
    ensure!(!is_logged("/etcdserverpb.Lease/LeaseKeepAlive"), "{}", cluster.log_tails());
    Ok(())
}

#[tokio::test]
async fn gw_04_gateway_error_key_flag_adds_the_legacy_error_field() -> Result<()> {
    let flags = [&FLAGS[..], &["--gateway-error-key"]].concat();
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let reply = client.post("/v3/kv/range", "{}").await?;
    let text = "etcdserver: key is not provided";
    assert_eq!(reply.json(), json!({"error": text, "code": 3, "message": text}));
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_enable_grpc_gateway_false_serves_no_json() -> Result<()> {
    let clusters = start_both(&["--enable-grpc-gateway=false"])?;
    let [mut etcd, mut coracle] = clients(&clusters);
    for client in [&mut etcd, &mut coracle] {
        let reply = client.post("/v3/kv/range", "{}").await?;
        assert_eq!((reply.status.as_u16(), reply.text().as_str()), (404, "404 page not found\n"));
        assert_eq!(client.get("/health").await?.status.as_u16(), 200);
    }
    Ok(())
}

/// Over HTTP/1, Go's server responds only after the request body has ended, so only that case can
/// be compared.
#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_06_streams_match_etcd() -> Result<()> {
    let clusters = start_both(&[])?;
    let mut seen = Vec::new();
    for mut client in clients(&clusters) {
        let mut lines = Vec::new();
        let mut watch = client.post_stream("/v3/watch").await?;
        watch.send(r#"{"create_request":{"key":"YQ==","#).await?;
        watch.send(r#""prev_kv":true}} {"createRequest":{"key":"Yg=="}}"#).await?;
        // The watch continues after the client closes the request stream.
        watch.close_send();
        for _ in 0..2 {
            lines.push(watch.next_json_line().await?);
        }
        assert_eq!(watch.status().await?.as_u16(), 200);
        client.post("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await?;
        lines.push(watch.next_json_line().await?);
        client.post("/v3/kv/deleterange", r#"{"key":"YQ=="}"#).await?;
        lines.push(watch.next_json_line().await?);
        client.post("/v3/lease/grant", r#"{"TTL":100,"ID":5}"#).await?;
        let mut alive = client.post_stream("/v3/lease/keepalive").await?;
        alive.send("{\"ID\":5}\n{\"ID\":6}{\"ID\":\"5\"}").await?;
        alive.close_send();
        while let Some(line) = alive.next_json_line().await? {
            lines.push(Some(line));
        }
        seen.push(
            lines.into_iter().flatten().map(|line| normalise_json(&line)).collect::<Vec<_>>(),
        );
        let snapshot = client.post("/v3/maintenance/snapshot", "{}").await?;
        assert_eq!(snapshot.status.as_u16(), 200);
        let text = snapshot.text();
        let first: Value = serde_json::from_str(text.lines().next().unwrap_or_default())?;
        assert!(text.lines().count() > 1 && first["result"]["blob"].is_string());
    }
    assert_eq!(seen[0], seen[1]);
    assert_eq!(seen[0].len(), 7);
    Ok(())
}

/// An error before the first message of a stream is also sent in the streaming format.
#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_06_a_rejected_stream_returns_its_error_in_the_streaming_format() -> Result<()> {
    let clusters = start_both(&[])?;
    let (mut seen, mut statuses) = (Vec::new(), Vec::new());
    for mut client in clients(&clusters) {
        for (path, request) in [
            ("/v3/auth/user/add", r#"{"name":"root","password":"pass"}"#),
            ("/v3/auth/role/add", r#"{"name":"root"}"#),
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            ("/v3/auth/enable", "{}"),
        ] {
            ensure!(client.post(path, request).await?.status.as_u16() == 200, "{path}");
        }
        for token in [&[][..], &[("authorization", "bogus")]] {
            let reply = client.send(Method::POST, "/v3/lease/keepalive", token, "{}").await?;
            let headers = ["content-type", "transfer-encoding", "content-length"];
            let headers = headers.map(|name| reply.header(name).to_owned());
            let challenge = reply.header("www-authenticate").to_owned();
            seen.push((headers, challenge));
            statuses.push(reply.status.as_u16());
        }
    }
    let (etcd, coracle) = seen.split_at(2);
    assert_eq!(etcd, coracle);
    // etcd 3.5.1 accepts keep-alives from any caller.
    assert_eq!(statuses, [200, 200, 400, 401]);
    Ok(())
}

/// All calls through etcd's gateway share one HTTP/2 connection, so calls beyond
/// `--max-concurrent-streams` must wait.
#[tokio::test]
async fn gw_06_calls_wait_for_in_flight_streams() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--max-concurrent-streams=1"])?;
    let address = cluster.client_address(0);
    let (mut first, mut second) = (HttpClient::new(&address), HttpClient::new(&address));
    let mut watch = first.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    ensure!(watch.next_json_line().await?.is_some());
    let waiting = second.post("/v3/kv/range", r#"{"key":"YQ=="}"#);
    tokio::pin!(waiting);
    let early = tokio::time::timeout(std::time::Duration::from_millis(500), &mut waiting).await;
    ensure!(early.is_err(), "answered beside the watch");
    drop(watch);
    drop(first);
    ensure!(waiting.await?.status.as_u16() == 200);
    Ok(())
}

/// Within one HTTP request, the client sends each message only after the response to the previous
/// one.
#[tokio::test]
async fn gw_06_requests_and_responses_alternate_in_one_stream() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    assert!(watch.next_json_line().await?.is_some_and(|line| line["result"]["created"] == true));
    client.post("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await?;
    assert!(watch.next_json_line().await?.is_some_and(|line| line["result"]["events"].is_array()));
    watch.send("\n{\"cancel_request\":{\"watch_id\":\"0\"}}").await?;
    assert!(watch.next_json_line().await?.is_some_and(|line| line["result"]["canceled"] == true));
    client.post("/v3/lease/grant", r#"{"TTL":100,"ID":5}"#).await?;
    let mut alive = client.post_stream("/v3/lease/keepalive").await?;
    for _ in 0..3 {
        alive.send("{\"ID\":5}\n").await?;
        assert!(alive.next_json_line().await?.is_some_and(|line| line["result"]["TTL"] == "100"));
    }
    alive.close_send();
    assert_eq!(alive.next_json_line().await?, None);
    Ok(())
}

#[tokio::test]
async fn gw_06_an_invalid_request_ends_a_stream_with_an_error() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let reply = client.post("/v3/watch", "{\"create_request\":7}").await?;
    assert_eq!(reply.status.as_u16(), 400);
    assert_eq!(reply.json()["error"]["code"], 3, "{}", reply.text());
    let mut alive = client.post_stream("/v3/lease/keepalive").await?;
    alive.send("{\"ID\":5}").await?;
    assert!(alive.next_json_line().await?.is_some_and(|line| line["result"]["ID"] == "5"));
    alive.send("nonsense\n").await?;
    assert!(alive.next_json_line().await?.is_some_and(|line| line["error"]["code"] == 3));
    assert_eq!(alive.next_json_line().await?, None);
    Ok(())
}

async fn open_websocket(
    cluster: &Cluster,
    path: &str,
    protocol: Option<&str>,
) -> Result<WebSocketStream<TcpStream>> {
    let address = cluster.client_address(0);
    let mut request = format!("ws://{address}{path}").into_client_request()?;
    if let Some(protocol) = protocol {
        request.headers_mut().insert("sec-websocket-protocol", protocol.parse()?);
    }
    let stream = TcpStream::connect(&address).await?;
    let (socket, response) = tokio_tungstenite::client_async(request, stream).await?;
    let negotiated = response.headers().get("sec-websocket-protocol");
    ensure!(negotiated.is_some() == protocol.is_some(), "{response:?}");
    Ok(socket)
}

async fn read_json_message(socket: &mut WebSocketStream<TcpStream>) -> Result<Value> {
    loop {
        let message = socket.next().await.context("the socket was closed")??;
        if message.is_text() {
            return Ok(normalise_json(&serde_json::from_str(message.to_text()?)?));
        }
    }
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn gw_07_watch_and_keep_alive_over_websocket() -> Result<()> {
    let clusters = start_both(&[])?;
    let mut seen = Vec::new();
    for cluster in [&clusters.0, &clusters.1] {
        let mut client = HttpClient::new(&cluster.client_address(0));
        let mut lines = Vec::new();
        let mut watch = open_websocket(cluster, "/v3/watch", None).await?;
        watch.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
        lines.push(read_json_message(&mut watch).await?);
        client.post("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await?;
        lines.push(read_json_message(&mut watch).await?);
        watch.send(Message::text(r#"{"create_request":{"key":"Yg=="}}"#)).await?;
        lines.push(read_json_message(&mut watch).await?);
        watch.close(None).await?;
        client.post("/v3/lease/grant", r#"{"TTL":100,"ID":5}"#).await?;
        let mut alive =
            open_websocket(cluster, "/v3/lease/keepalive", Some("Bearer, token")).await?;
        for _ in 0..2 {
            alive.send(Message::text(r#"{"ID":"5"}"#)).await?;
            lines.push(read_json_message(&mut alive).await?);
        }
        seen.push(lines);
    }
    assert_eq!(seen[0], seen[1]);
    Ok(())
}

#[tokio::test]
async fn gw_07_the_token_cookie_is_accepted_except_from_other_origins() -> Result<()> {
    let cluster =
        Cluster::start_with(ServerKind::Coracle, 1, &[FLAGS[0], FLAGS[1], "--bcrypt-cost=4"])?;
    let address = cluster.client_address(0);
    let mut client = HttpClient::new(&address);
    let root = r#"{"name":"root","password":"pass"}"#;
    for (path, request) in [
        ("/v3/auth/user/add", root),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        ensure!(client.post(path, request).await?.status.is_success(), "{path}");
    }
    let login = client.post("/v3/auth/authenticate", root).await?.json();
    let token = login["token"].as_str().context("no token")?;
    let cookie = || ("cookie", format!("token={token}"));
    let origin = |origin: &str| ("origin", origin.to_owned());
    let stray = || ("cookie", "token=other".to_owned());
    let anonymous = Some("etcdserver: user name is empty");
    for (headers, error) in [
        (vec![cookie()], None),
        (vec![("cookie", format!("a=1; mytoken=b; token=\"{token}\"; c=d"))], None),
        (vec![("cookie", "a=b".to_owned()), cookie()], None),
        (vec![cookie(), origin(&format!("http://{address}"))], None),
        (vec![stray(), ("authorization", token.to_owned())], None),
        (vec![stray(), ("sec-websocket-protocol", format!("Bearer, {token}"))], None),
        (vec![stray()], Some("etcdserver: invalid auth token")),
        (vec![("cookie", "token=".to_owned())], anonymous),
        (vec![cookie(), origin("http://other.example")], anonymous),
        (vec![cookie(), origin("http://127.0.0.1:1")], anonymous),
        (vec![cookie(), origin("null")], anonymous),
    ] {
        let mut request = format!("ws://{address}/v3/kv/range").into_client_request()?;
        for (name, value) in &headers {
            request.headers_mut().append(*name, value.parse()?);
        }
        let stream = TcpStream::connect(&address).await?;
        let (mut socket, _) = tokio_tungstenite::client_async(request, stream).await?;
        socket.send(Message::text(r#"{"key":"YQ=="}"#)).await?;
        let response = read_json_message(&mut socket).await?;
        assert_eq!(response["message"].as_str(), error, "{headers:?}");
        assert_eq!(response["header"].is_object(), error.is_none(), "{headers:?}");
    }
    Ok(())
}

/// Unary calls work over a websocket too, not only streaming calls.
#[tokio::test]
async fn gw_07_unary_calls_over_websocket() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut socket = open_websocket(&cluster, "/v3/kv/put", None).await?;
    socket.send(Message::text(r#"{"key":"YQ==","value":"MQ=="}"#)).await?;
    assert_eq!(read_json_message(&mut socket).await?["header"]["revision"], "2");
    // The connection closes after the response.
    while let Some(Ok(message)) = socket.next().await {
        assert!(message.is_close(), "{message:?}");
    }
    // A transaction ends with its message, although the socket stays open.
    for (txn, is_valid) in
        [(r#"{"success":[]} "#, true), (r#"{"success":[]},"compare":[]}"#, false)]
    {
        let mut socket = open_websocket(&cluster, "/v3/kv/txn", None).await?;
        socket.send(Message::text(txn)).await?;
        let reply = read_json_message(&mut socket).await?;
        assert_eq!(reply["succeeded"] == true, is_valid, "{reply}");
        assert_eq!(reply.to_string().contains("check its braces"), !is_valid, "{reply}");
    }
    // The server cancels the watch when its client disconnects.
    let mut watch = open_websocket(&cluster, "/v3/watch", None).await?;
    watch.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
    read_json_message(&mut watch).await?;
    drop(watch);
    let mut client = HttpClient::new(&cluster.client_address(0));
    eventually_async("the end of the watcher", async || {
        let metrics = client.get("/metrics").await?.text();
        Ok(metrics.contains("\netcd_debugging_mvcc_watcher_total 0\n"))
    })
    .await
}

#[tokio::test]
async fn gw_07_a_large_response_is_one_websocket_message() -> Result<()> {
    const KEY_COUNT: usize = 3_000;
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    for first in (0..KEY_COUNT).step_by(100) {
        // Any four decimal digits are valid base64, and decode to a three-byte key.
        let put =
            |n| json!({ "request_put": { "key": format!("{n:04}"), "value": "A".repeat(400) } });
        let txn = json!({ "success": (first..first + 100).map(put).collect::<Vec<_>>() });
        ensure!(client.post("/v3/kv/txn", &txn.to_string()).await?.status.is_success());
    }
    let all = r#"{"key":"AA==","range_end":"AA=="}"#;
    let mut list = open_websocket(&cluster, "/v3/kv/range", None).await?;
    list.send(Message::text(all)).await?;
    assert_eq!(
        read_json_message(&mut list).await?["kvs"].as_array().map(Vec::len),
        Some(KEY_COUNT)
    );
    let mut watch = open_websocket(&cluster, "/v3/watch", None).await?;
    watch.send(Message::text(format!(r#"{{"create_request":{all}}}"#))).await?;
    read_json_message(&mut watch).await?;
    client.post("/v3/kv/deleterange", all).await?;
    assert_eq!(
        read_json_message(&mut watch).await?["result"]["events"].as_array().map(Vec::len),
        Some(KEY_COUNT)
    );
    Ok(())
}
