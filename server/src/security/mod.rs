//! Sets up a member's TLS from its flags: which certificate serves which URLs.

pub mod browsers;
pub(crate) mod expiry;

use std::path::Path;
use std::sync::Arc;

use coracle_net::tls::{
    Acceptor, Connector, ListenerKind, SetupError, TlsFlags, TlsPolicy, self_signed,
};
use coracle_net::urls::Url;

use self::expiry::CertificateExpiries;
use crate::config::Config;

/// The TLS configuration of a server, for the URLs that it listens on and dials.
pub(crate) struct TlsSetup {
    /// The acceptor for clients, if any client URL uses TLS.
    pub(crate) client_acceptor: Option<Arc<Acceptor>>,
    /// The acceptor for peers, if any peer URL uses TLS.
    pub(crate) peer_acceptor: Option<Arc<Acceptor>>,
    pub(crate) peer_connector: Connector,
    pub(crate) expiries: CertificateExpiries,
}

impl TlsSetup {
    /// Reads all files that `config` names. With `--auto-tls`, creates the missing certificates.
    pub(crate) fn new(config: &Config) -> Result<TlsSetup, SetupError> {
        let tls = &config.tls;
        let policy = TlsPolicy::new(&tls.cipher_suites, &tls.min_version, &tls.max_version)?;
        if !policy.unsupported_suites.is_empty() {
            let suites = policy.unsupported_suites.join(",");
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
        let resolve_files = |files: &TlsFlags, side: &str, urls: &[Url]| {
            let dir = config.data_dir.join("fixtures").join(side);
            with_auto_tls(files, side, &dir, urls, years)
        };
        let clients = resolve_files(&tls.client, "client", &client_urls)?;
        let peers = resolve_files(&tls.peer, "peer", &config.listen_peer_urls)?;
        let serving = [&config.listen_client_urls[..], &config.listen_client_http_urls].concat();
        check_urls(&serving, &clients, "--cert-file, --key-file", "client")?;
        check_urls(&config.listen_console_urls, &clients, "--cert-file, --key-file", "console")?;
        let has_files = !(clients.cert_file.is_empty() && clients.key_file.is_empty());
        if !has_files && config.listen_metrics_urls.iter().any(|url| url.secure) {
            let text = "client TLS key/cert (--cert-file, --key-file) must be provided for \
                        metrics secure url";
            return Err(SetupError::Flags(text.to_owned()));
        }
        check_urls(&config.listen_peer_urls, &peers, "--peer-cert-file, --peer-key-file", "peer")?;
        let acceptor = |urls: &[Url], files: &TlsFlags, side: ListenerKind| {
            let is_secure = urls.iter().any(|url| url.secure);
            is_secure.then(|| Acceptor::new(files, side, &policy).map(Arc::new)).transpose()
        };
        Ok(TlsSetup {
            client_acceptor: acceptor(&client_urls, &clients, ListenerKind::Clients)?,
            peer_acceptor: acceptor(&config.listen_peer_urls, &peers, ListenerKind::Peers)?,
            peer_connector: Connector::for_peers(&peers, &policy)?,
            expiries: CertificateExpiries::new(&clients, &peers, config.standby.as_ref()),
        })
    }
}

/// Returns `files` with a self-signed certificate added, if auto TLS is enabled and no certificate
/// is given.
fn with_auto_tls(
    files: &TlsFlags,
    side: &str,
    dir: &Path,
    urls: &[Url],
    years: u64,
) -> Result<TlsFlags, SetupError> {
    let mut files = files.clone();
    if files.auto && !(files.cert_file.is_empty() && files.key_file.is_empty()) {
        tracing::warn!("ignoring {side} auto TLS since certs given");
        files.auto = false;
    }
    if files.auto {
        let hosts: Vec<_> = urls.iter().map(|url| url.host().to_owned()).collect();
        (files.cert_file, files.key_file) = self_signed(dir, &hosts, years)?;
    }
    Ok(files)
}

/// Fails or warns if the URL schemes and the TLS files contradict each other, with etcd's messages.
fn check_urls(urls: &[Url], files: &TlsFlags, flags: &str, side: &str) -> Result<(), SetupError> {
    let has_files = !(files.cert_file.is_empty() && files.key_file.is_empty());
    for url in urls {
        if url.secure && !has_files {
            return Err(SetupError::Flags(format!(
                "TLS key/cert ({flags}) must be provided for {side} url {url} with HTTPS scheme"
            )));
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
