//! Tests `coracle ctl` against a store behind TLS. A proxy in this process terminates TLS in front
//! of `workerd`, with a certificate from the test's own CA.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_tests::commands;
use coracle_tests::edge::EdgeStore;
use coracle_tests::tls::pki::Pki;
use http::{Response, StatusCode};
use http_body_util::Full;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, rustls};

/// A simulated cold start, longer than the one second that `ctl` waits for a server's first HTTP/2
/// frame.
const COLD_START_DELAY: Duration = Duration::from_millis(1500);

/// Starts a TLS proxy for the store, which negotiates these protocols. Returns its port.
async fn proxy(pki: &Pki, store: String, protocols: &[&str]) -> Result<u16> {
    let file = |name| fs::read(pki.dir().join(name));
    let certificate = CertificateDer::from_pem_slice(&file("server.pem")?)?;
    let key = PrivateKeyDer::from_pem_slice(&file("server.key")?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)?;
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, store) = (acceptor.clone(), store.clone());
            // Errors are expected: some clients reject the certificate or the protocol.
            tokio::spawn(async move { forward(acceptor.accept(stream).await?, &store).await });
        }
    });
    Ok(port)
}

/// Forwards an HTTP/1.1 request to the store only if the request has a `User-Agent`, like a CDN
/// that blocks bots. Responds to HTTP/2 like a cold store on the platform, which has no gRPC.
async fn forward(client: TlsStream<TcpStream>, store: &str) -> Result<()> {
    if client.get_ref().1.alpn_protocol() != Some(b"h2") {
        let (mut client, mut head) = (BufReader::new(client), String::new());
        while client.read_line(&mut head).await? > "\r\n".len() {}
        if !head.starts_with("PRI ") && !head.to_lowercase().contains("\nuser-agent: coracle/") {
            return Ok(client.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await?);
        }
        let mut store = TcpStream::connect(store).await?;
        store.write_all(head.as_bytes()).await?;
        copy_bidirectional(&mut client, &mut store).await?;
        return Ok(());
    }
    let page = service_fn(async |_| {
        tokio::time::sleep(COLD_START_DELAY).await;
        let mut page = Response::new(Full::new(Bytes::from_static(b"404 page not found\n")));
        *page.status_mut() = StatusCode::NOT_FOUND;
        Ok::<_, Infallible>(page)
    });
    Ok(http2::Builder::new(TokioExecutor::new())
        .serve_connection(TokioIo::new(client), page)
        .await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn commands_reach_a_store_behind_tls() -> Result<()> {
    let store = EdgeStore::start(1, "sesame").await?;
    let pki = Pki::new()?;
    let ca_flag = pki.expand("--cacert=$D/ca.pem");
    for protocols in [&[][..], &["http/1.1"], &["h2", "http/1.1"]] {
        let port = proxy(&pki, store.address(), protocols).await?;
        let run = |arguments: &[&str]| {
            let mut command = commands::coracle_ctl()?;
            command.args([&format!("--endpoints=https://127.0.0.1:{port}")]);
            command.args(["--auth-jwt-token=sesame"]).args(arguments);
            let output = command.output().context("our own command does not start")?;
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            anyhow::Ok((text(&output.stdout), text(&output.stderr)))
        };
        let value = format!("{protocols:?}");
        for (arguments, expected) in [
            (&["put", "greeting", &value][..], "OK\n".to_owned()),
            (&["get", "greeting", "--print-value-only"], format!("{value}\n")),
        ] {
            let (stdout, stderr) = run(&[&[&*ca_flag], arguments].concat())?;
            ensure!(stdout == expected, "{protocols:?} {arguments:?}: {stdout}{stderr}");
            assert_eq!(stderr, "The server does not support gRPC; using its JSON gateway.\n");
        }
        let file = store.dir().join("snapshot.db");
        let (stdout, stderr) = run(&[&ca_flag, "snapshot", "save", &file.to_string_lossy()])?;
        ensure!(stdout.starts_with("Snapshot saved"), "{stdout}{stderr}");
        let (stdout, stderr) = run(&["watch", "greeting", "--command-timeout=100ms"])?;
        ensure!(stdout.is_empty() && stderr.contains("certificate"), "{stdout}{stderr}");
        let (stdout, stderr) = run(&["get", "greeting", "--command-timeout=5s"])?;
        ensure!(stdout.is_empty() && stderr.contains("certificate"), "{stdout}{stderr}");
    }
    Ok(())
}
