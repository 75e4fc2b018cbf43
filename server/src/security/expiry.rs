//! Tracks when a member's certificates expire, for the console and the metrics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::console::Certificate;
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::MetricsPage;
use coracle_net::tls::{TlsFlags, earliest_expiring_validity};

use crate::config::StandbyConfig;

/// The cache lifetime. The certificate files are then read again, because they may have been
/// rotated.
const CACHE_TTL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct CertificateExpiries(Arc<ExpiryCache>);

struct ExpiryCache {
    /// The path of each certificate file, and the flag that names it.
    files: Vec<(String, String)>,
    /// When the files were last read (`None` during a refresh), and their certificates.
    cached: Mutex<(Option<Instant>, Vec<Certificate>)>,
}

impl CertificateExpiries {
    pub(crate) fn new(
        clients: &TlsFlags,
        peers: &TlsFlags,
        standby: Option<&StandbyConfig>,
    ) -> CertificateExpiries {
        let mut files = Vec::new();
        for (side, prefix) in [(clients, "--"), (peers, "--peer-")] {
            let own = if side.auto { "auto-tls" } else { "cert-file" };
            let named = [
                (own, &side.cert_file),
                ("client-cert-file", &side.client_cert_file),
                ("trusted-ca-file", &side.trusted_ca_file),
            ];
            let given = named.into_iter().filter(|(_, path)| !path.is_empty());
            files.extend(given.map(|(flag, path)| (path.clone(), format!("{prefix}{flag}"))));
        }
        if let Some(StandbyConfig { tls, .. }) = standby {
            let named = [("cert-file", &tls.certificate), ("trusted-ca-file", &tls.trusted_ca)];
            for (flag, path) in named {
                files.extend(path.clone().map(|path| (path, format!("--standby-{flag}"))));
            }
        }
        let shared = ExpiryCache { files, cached: Mutex::default() };
        shared.refresh();
        CertificateExpiries(Arc::new(shared))
    }

    /// The expiry times as of the last read. Never blocks on the disk: stale data is refreshed in
    /// the background for a later call.
    pub(crate) fn get(&self) -> Vec<Certificate> {
        let mut cached = self.0.cached.lock();
        if !self.0.files.is_empty() && cached.0.take_if(|at| at.elapsed() > CACHE_TTL).is_some() {
            let shared = self.0.clone();
            tokio::task::spawn_blocking(move || shared.refresh());
        }
        cached.1.clone()
    }

    pub(crate) fn metrics(&self, page: &mut MetricsPage) {
        let all = self.get();
        if all.is_empty() {
            return;
        }
        let name = "coracle_certificate_expiry_timestamp_seconds";
        page.family(
            name,
            "gauge",
            "Earliest certificate expiry in the flag's file, in Unix seconds.",
        );
        all.iter().for_each(|it| page.sample(name, &[("flag", &it.flag)], it.expires));
        let name = "coracle_certificate_lifetime_seconds";
        page.family(name, "gauge", "Total validity period of that certificate.");
        all.iter().for_each(|it| page.sample(name, &[("flag", &it.flag)], it.expires - it.begins));
    }
}

impl ExpiryCache {
    fn refresh(&self) {
        let read = |(path, flag): &(String, String)| {
            // Skip an unreadable or invalid file; the next TLS handshake logs the error.
            let (begins, expires) = earliest_expiring_validity(path)?.into_inner();
            Some(Certificate { flag: flag.clone(), expires, begins })
        };
        let found = self.files.iter().filter_map(read).collect();
        *self.cached.lock() = (Some(Instant::now()), found);
    }
}
