//! TLS for clients and peers, as server and as client (TLS-01, TLS-02).
//!
//! [`Acceptor`] is the server's side. [`Connector`] is the client's side: for `coracle ctl`, and
//! for a member that dials another one. They share these modules:
//!
//! - `policy`: versions and cipher suites, in Go's spelling.
//! - `reload`: certificates, keys and authorities are read again for every handshake, so that
//!   replacing a file is all that a rotation takes. Only content that has changed is parsed.
//! - `files`: certificates and keys, in the usual file formats.
//! - `x509`: whether a certificate and its chain are valid, by Go's rules.
//! - `aws_lc`: calls of the C library, mainly for signatures.
//! - `verify`: etcd's further checks: allowed names, lists of revoked certificates, addresses.
//! - `self_signed`: `--auto-tls`.
//! - `expiry`: when the certificates expire.
//!
//! The library is rustls with aws-lc-rs, because of its two providers only that one supports P-521,
//! the curve of the keys that etcd's `--auto-tls` leaves in a data directory.
//!
//! Invariants: nothing here blocks other connections. A handshake is part of its own connection's
//! task (handshakes with peers have a thread of their own), and files are read on threads that may
//! block. If a changed file cannot be used, one warning is logged and the former content stays in
//! use, except for a list of revoked certificates, without which no connection is accepted.

mod accept;
mod aws_lc;
mod connect;
mod expiry;
mod files;
mod policy;
mod reload;
mod self_signed;
#[cfg(test)]
mod tests;
mod verify;
mod x509;

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::{self, AlertDescription};

pub(crate) use self::accept::Acceptor;
use self::accept::Side;
pub(crate) use self::connect::{Connector, Identity};
pub(crate) use self::expiry::Expiries;
pub(crate) use self::policy::Policy;
#[cfg(test)]
pub(crate) use self::tests::self_signed_pair;
pub(crate) use self::x509::public_key;
use crate::config::Config;
use crate::config::settings::TlsSide;
use crate::config::urls::Url;

/// The text for an error on a connection; about certificates it is etcd's.
pub(crate) fn told(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::AlertReceived(
            AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA,
        )) => "remote error: tls: bad certificate".to_owned(),
        Some(rustls::Error::InvalidCertificate(error)) => verify::told(error),
        _ => system_words(error),
    }
}

/// A system error in Go's form, which tools search logs for: lower case, without the error's
/// number.
pub(crate) fn system_words(error: &io::Error) -> String {
    let text = error.to_string();
    match error.raw_os_error() {
        Some(_) => text.split(" (os error").next().unwrap_or_default().to_lowercase(),
        None => text,
    }
}

/// The TLS configuration of a server, for the URLs that it listens on and dials.
pub(crate) struct Security {
    /// For clients, if one of the URLs uses TLS.
    pub(crate) clients: Option<Arc<Acceptor>>,
    /// For peers, if one of the URLs uses TLS.
    pub(crate) peers: Option<Arc<Acceptor>>,
    pub(crate) to_peers: Connector,
    pub(crate) expiries: Expiries,
}

impl Security {
    /// Reads all files that `config` names. With `--auto-tls`, creates the missing certificates.
    pub(crate) fn new(config: &Config) -> Result<Security, String> {
        let tls = &config.tls;
        let policy = Policy::new(&tls.cipher_suites, &tls.min_version, &tls.max_version)?;
        if !policy.left_out.is_empty() {
            let suites = policy.left_out.join(",");
            tracing::warn!(
                suites,
                "ignoring TLS cipher suites that are not implemented: weak ones"
            );
        }
        let client_urls = [
            config.listen_client_urls.as_slice(),
            config.listen_client_http_urls.as_slice(),
            config.listen_metrics_urls.as_slice(),
            config.listen_console_urls.as_slice(),
        ];
        let client_urls = client_urls.concat();
        let years = tls.self_signed_validity_years;
        let with_own = |files: &TlsSide, side: &str, urls: &[Url]| {
            let folder = config.data_dir.join("fixtures").join(side);
            with_own_certificate(files, side, &folder, urls, years)
        };
        let clients = with_own(&tls.client, "client", &client_urls)?;
        let peers = with_own(&tls.peer, "peer", &config.listen_peer_urls)?;
        let serving = [&config.listen_client_urls[..], &config.listen_client_http_urls].concat();
        check_urls(&serving, &clients, "--cert-file, --key-file", "client")?;
        check_urls(&config.listen_console_urls, &clients, "--cert-file, --key-file", "console")?;
        let has_files = !(clients.cert_file.is_empty() && clients.key_file.is_empty());
        if !has_files && config.listen_metrics_urls.iter().any(|url| url.secure) {
            let text = "client TLS key/cert (--cert-file, --key-file) must be provided for \
                        metrics secure url";
            return Err(text.to_owned());
        }
        check_urls(&config.listen_peer_urls, &peers, "--peer-cert-file, --peer-key-file", "peer")?;
        let acceptor = |urls: &[Url], files: &TlsSide, side: Side| {
            let is_secure = urls.iter().any(|url| url.secure);
            is_secure.then(|| Acceptor::new(files, side, &policy).map(Arc::new)).transpose()
        };
        Ok(Security {
            clients: acceptor(&client_urls, &clients, Side::Clients)?,
            peers: acceptor(&config.listen_peer_urls, &peers, Side::Peers)?,
            to_peers: Connector::to_peers(&peers, &policy)?,
            expiries: Expiries::new(&clients, &peers),
        })
    }
}

/// `files`, completed by a self-signed certificate if that is wanted and no other is given.
fn with_own_certificate(
    files: &TlsSide,
    side: &str,
    folder: &Path,
    urls: &[Url],
    years: u64,
) -> Result<TlsSide, String> {
    let mut files = files.clone();
    if files.auto && !(files.cert_file.is_empty() && files.key_file.is_empty()) {
        tracing::warn!("ignoring {side} auto TLS since certs given");
        files.auto = false;
    }
    if files.auto {
        let hosts: Vec<_> = urls.iter().map(|url| url.host().to_owned()).collect();
        (files.cert_file, files.key_file) = self_signed::self_signed(folder, &hosts, years)?;
    }
    Ok(files)
}

/// Fails or warns if URLs and files contradict each other, with etcd's texts.
fn check_urls(urls: &[Url], files: &TlsSide, flags: &str, side: &str) -> Result<(), String> {
    let has_files = !(files.cert_file.is_empty() && files.key_file.is_empty());
    for url in urls {
        if url.secure && !has_files {
            return Err(format!(
                "TLS key/cert ({flags}) must be provided for {side} url {url} with HTTPS scheme"
            ));
        }
        if !url.secure && has_files {
            tracing::warn!(
                %url,
                "scheme is http or unix while key and cert files are present; ignoring key and \
                 cert files"
            );
        }
        if !url.secure && files.client_cert_auth {
            tracing::warn!(
                %url,
                "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert \
                 auth for this URL"
            );
        }
    }
    Ok(())
}
