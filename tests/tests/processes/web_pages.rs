//! Tests which web pages each port serves (GW-09), and who may read `/debug/`. `tests/browser`
//! sends such requests from Chromium.

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::PutRequest;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::http::{HttpClient, Reply};
use coracle_tests::raw::{RawClient, metadata};
use coracle_tests::tls::client::send_raw;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use prost::Message as _;
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

const PAGE: (&str, &str) = ("origin", "http://page.example");
const PUT: &str = r#"{"key":"YQ=="}"#;
const ALLOW_ORIGIN: &str = "access-control-allow-origin";

/// Checks that `path` is served to programs under any name, but not to other pages.
pub(crate) async fn rejects_other_pages(address: &str, path: &str) -> Result<()> {
    let (browser, name) = (("user-agent", "Gecko/20100101"), ("host", "page.example"));
    for (headers, status) in [
        (&[PAGE][..], 403),
        (&[("origin", "null")], 403),
        (&[browser, name], 421),
        (&[browser], 200),
        (&[name], 200),
    ] {
        let reply = HttpClient::new(address).send(Method::GET, path, headers, "").await?;
        ensure!(reply.status == status, "{address}{path} {headers:?}: {reply:?}");
        ensure!(reply.header(ALLOW_ORIGIN).is_empty(), "{address}{path} {headers:?}");
    }
    Ok(())
}

async fn socket_of_page(address: &str) -> Result<WebSocketStream<TcpStream>> {
    let mut request = format!("ws://{address}/v3/kv/put").into_client_request()?;
    request.headers_mut().insert(PAGE.0, PAGE.1.parse()?);
    Ok(tokio_tungstenite::client_async(request, TcpStream::connect(address).await?).await?.0)
}

/// Adds `root` and `eve`, and enables authentication.
async fn enable_auth(client: &mut HttpClient) -> Result<()> {
    for (path, request) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"p"}"#),
        ("/v3/auth/user/add", r#"{"name":"eve","password":"p"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        ensure!(client.post(path, request).await?.status.is_success(), "{path}");
    }
    Ok(())
}

async fn log_in(client: &mut HttpClient, name: &str) -> Result<String> {
    let request = format!(r#"{{"name":"{name}","password":"p"}}"#);
    let reply = client.post("/v3/auth/authenticate", &request).await?;
    Ok(reply.json()["token"].as_str().context("no token")?.to_owned())
}

async fn put_from(client: &mut HttpClient, headers: &[(&str, &str)]) -> Result<Reply> {
    client.send(Method::POST, "/v3/kv/put", headers, PUT).await
}

#[tokio::test]
async fn gw_09_other_pages_are_served_only_while_authentication_is_enabled() -> Result<()> {
    let server = Server::start(ServerKind::Coracle, "http", "--bcrypt-cost=4")?;
    let (address, member) = (&server.address, &server.member);
    rejects_other_pages(address, "/debug/vars").await?;
    rejects_other_pages(&member.health_address, "/metrics").await?;
    rejects_other_pages(member.peer_url.trim_start_matches("http://"), "/members").await?;
    let mut client = HttpClient::new(address);
    assert_eq!(put_from(&mut client, &[PAGE]).await?.status, 403);
    let preflight = client.send(Method::OPTIONS, "/v3/kv/put", &[PAGE], "").await?;
    assert_eq!(preflight.header(ALLOW_ORIGIN), "");
    assert!(socket_of_page(address).await.is_err_and(|error| error.to_string().contains("403")));
    let grpc = RawClient::connect(format!("http://{address}")).await?;
    let put = PutRequest { key: "a".into(), ..PutRequest::default() }.encode_to_vec();
    let origin = metadata(PAGE.0, PAGE.1.as_bytes())?;
    let called = grpc.call_with("/etcdserverpb.KV/Put", put.into(), origin).await;
    assert!(called.is_err_and(|status| status.message().contains("--cors")));

    enable_auth(&mut client).await?;
    let token = log_in(&mut client, "root").await?;
    let root = ("authorization", token.as_str());
    let reply = put_from(&mut client, &[PAGE, root]).await?;
    assert_eq!(reply.header(ALLOW_ORIGIN), "*");
    assert_eq!(reply.json()["header"]["revision"], "2", "no earlier put was applied");
    let mut kept = socket_of_page(address).await?;
    let disabled = client.send(Method::POST, "/v3/auth/disable", &[root], "{}").await?;
    assert_eq!(disabled.status, 200);
    kept.send(Message::text(PUT)).await?;
    assert!(!matches!(kept.next().await, Some(Ok(Message::Text(_)))));
    assert_eq!(put_from(&mut client, &[]).await?.json()["header"]["revision"], "3");
    Ok(())
}

#[tokio::test]
async fn gw_09_an_explicit_cors_list_also_applies_with_authentication() -> Result<()> {
    let flags = ["--cors=http://app.example", "--bcrypt-cost=4"];
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    let reply = put_from(&mut client, &[("origin", "http://app.example")]).await?;
    assert_eq!((reply.status.as_u16(), reply.header(ALLOW_ORIGIN)), (200, "http://app.example"));
    assert_eq!(put_from(&mut client, &[PAGE]).await?.status, 403);
    enable_auth(&mut client).await?;
    let token = log_in(&mut client, "root").await?;
    assert_eq!(put_from(&mut client, &[PAGE, ("authorization", &token)]).await?.status, 403);
    Ok(())
}

#[tokio::test]
async fn h_04_debug_pages_need_root_and_other_pages_cannot_use_a_certificate() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                 --trusted-ca-file=$D/ca.pem --enable-pprof --bcrypt-cost=4";
    let server = Server::start(ServerKind::Coracle, "both", &pki.expand(flags))?;
    let mut client = HttpClient::new(&server.address);
    enable_auth(&mut client).await?;
    let (root, eve) = (log_in(&mut client, "root").await?, log_in(&mut client, "eve").await?);
    for path in ["/debug/vars", "/debug/pprof/", "/debug/pprof/cmdline"] {
        assert_eq!(client.get(path).await?.status, 401, "{path}");
        for (token, status) in [("wrong", 401), (&eve, 403), (&root, 200)] {
            let reply = client.send(Method::GET, path, &[("authorization", token)], "").await?;
            assert_eq!(reply.status, status, "{path}: {reply:?}");
        }
    }
    let page = "Origin: https://page.example\r\n";
    for (name, path, origin, status) in [
        ("root", "/debug/vars", "", 200),
        ("alice", "/debug/vars", "", 403),
        ("root", "/debug/vars", page, 403),
        ("nameless", "/version", "", 200),
        ("nameless", "/version", page, 403),
    ] {
        let flags = format!("--cacert=$D/ca.pem --cert=$D/{name}.pem --key=$D/{name}.key");
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{origin}Connection: close\r\n\r\n");
        let endpoint = format!("https://{}", server.address);
        let (response, _) = send_raw(&endpoint, &pki.expand(&flags), &request)?;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{name} {path}: {response}");
    }
    Ok(())
}
