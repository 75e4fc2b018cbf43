//! Clients of a server: `etcdctl`, `coracle ctl`, and a plain TLS connection that requests
//! `/version`.
//!
//! All of them take `etcdctl`'s flags, separated by spaces. The plain connection also takes
//! `tls=1.2` and `tls=1.3`, which restrict it to that version.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use tokio_rustls::rustls;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme,
    StreamOwned,
};

use crate::commands;
use crate::programs::{EtcdctlRelease, has_etcd34};
use crate::wait::DEADLINE;

/// The client that connects to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    Etcdctl35,
    Etcdctl34,
    CoracleCtl,
    Raw,
}

impl Client {
    /// The command-line clients that are installed on this machine.
    pub fn installed_clis() -> impl Iterator<Item = Client> {
        let etcdctl34 = has_etcd34().then_some(Client::Etcdctl34);
        [Client::Etcdctl35, Client::CoracleCtl].into_iter().chain(etcdctl34)
    }

    /// Sends one request to the server at `endpoint`. `expect_success` only determines the timeout.
    pub fn check_access(self, endpoint: &str, flags: &str, expect_success: bool) -> Result<()> {
        let mut command = match self {
            Client::Raw => return get_version(endpoint, flags).map(drop),
            Client::Etcdctl35 => commands::etcdctl(EtcdctlRelease::V35)?,
            Client::Etcdctl34 => commands::etcdctl(EtcdctlRelease::V34)?,
            Client::CoracleCtl => commands::coracle_ctl()?,
        };
        let timeout = if expect_success { DEADLINE.as_secs() } else { 1 };
        let output = command
            .args(["--endpoints", endpoint])
            .args([format!("--command-timeout={timeout}s"), format!("--dial-timeout={timeout}s")])
            .args(flags.split_whitespace().filter(|flag| !flag.starts_with("tls=")))
            .args(["put", "key", "value"])
            .output()?;
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success() && output.stdout == b"OK\n", "{}: {text}", output.status);
        Ok(())
    }
}

/// The result of a TLS handshake.
#[derive(Debug)]
pub struct HandshakeInfo {
    pub version: String,
    pub cipher_suite: String,
    /// The server's certificate in DER.
    pub certificate: Vec<u8>,
}

trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

/// Requests `/version` over HTTP/1.1.
pub fn get_version(endpoint: &str, flags: &str) -> Result<Option<HandshakeInfo>> {
    let request = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let (response, negotiated) = send_raw(endpoint, flags, request)?;
    ensure!(response.contains("\"etcdserver\""), "answered {response:?}");
    Ok(negotiated)
}

/// Sends `request`, and returns what the server sends until it closes the connection.
pub fn send_raw(
    endpoint: &str,
    flags: &str,
    request: &str,
) -> Result<(String, Option<HandshakeInfo>)> {
    let (scheme, address) = endpoint.split_once("://").context("an endpoint has a scheme")?;
    let mut stream: Box<dyn Stream> = match scheme {
        "unix" | "unixs" => {
            let stream = UnixStream::connect(address)?;
            stream.set_read_timeout(Some(DEADLINE))?;
            Box::new(stream)
        }
        _ => {
            let stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(DEADLINE))?;
            Box::new(stream)
        }
    };
    if matches!(scheme, "http" | "unix") {
        return Ok((exchange(&mut stream, request)?, None));
    }
    let host = if scheme == "unixs" { "etcd.sock" } else { "127.0.0.1" };
    let connection = ClientConnection::new(Arc::new(config(flags)?), ServerName::try_from(host)?)?;
    let mut stream = StreamOwned::new(connection, stream);
    let response = exchange(&mut stream, request)?;
    let connection = &stream.conn;
    let version = connection.protocol_version().context("a handshake was done")?;
    let suite = connection.negotiated_cipher_suite().context("a handshake was done")?;
    let certificates = connection.peer_certificates().context("the server has a certificate")?;
    let negotiated = HandshakeInfo {
        version: format!("{version:?}"),
        cipher_suite: format!("{:?}", suite.suite()),
        certificate: certificates[0].to_vec(),
    };
    Ok((response, Some(negotiated)))
}

/// Posts JSON over HTTP/1.1, with a token if there is one; returns the status and the body.
pub fn post(
    address: &str,
    flags: &str,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> Result<(u16, String)> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let server = ServerName::try_from("127.0.0.1")?;
    let connection = ClientConnection::new(Arc::new(config(flags)?), server)?;
    let mut stream = StreamOwned::new(connection, stream);
    let authorization =
        token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{authorization}\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = exchange(&mut stream, &request)?;
    let (head, body) = response.split_once("\r\n\r\n").context("a head and a body")?;
    let status = head.split(' ').nth(1).context("a status")?.parse()?;
    Ok((status, body.to_owned()))
}

fn exchange(stream: &mut impl Stream, request: &str) -> Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    // Go closes the connection without TLS's `close_notify`, so an error at the end does not
    // matter.
    let end = stream.read_to_end(&mut response);
    ensure!(!response.is_empty(), "no answer, but {end:?}");
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// The TLS configuration for `flags`.
pub(super) fn config(flags: &str) -> Result<ClientConfig> {
    let value = |name: &str| {
        let prefix = format!("--{name}=");
        flags.split_whitespace().find_map(|flag| flag.strip_prefix(prefix.as_str()))
    };
    let mut roots = RootCertStore::empty();
    if let Some(path) = value("cacert") {
        for certificate in CertificateDer::pem_slice_iter(&fs::read(path)?) {
            roots.add(certificate?)?;
        }
    }
    let versions = match tls_version(flags) {
        Some("1.2") => vec![&TLS12],
        Some("1.3") => vec![&TLS13],
        Some(other) => bail!("no version {other}"),
        None => vec![&TLS13, &TLS12],
    };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = if flags.contains("--insecure-skip-tls-verify") {
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate))
    } else {
        builder.with_root_certificates(roots)
    };
    Ok(match (value("cert"), value("key")) {
        (Some(certificate), Some(key)) => {
            let chain =
                CertificateDer::pem_file_iter(certificate)?.collect::<Result<Vec<_>, _>>()?;
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key)?)?
        }
        _ => builder.with_no_client_auth(),
    })
}

fn tls_version(flags: &str) -> Option<&str> {
    flags.split_whitespace().find_map(|flag| flag.strip_prefix("tls="))
}

/// Accepts every certificate.
#[derive(Debug)]
struct AcceptAnyCertificate;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
