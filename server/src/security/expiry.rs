//! When the certificates in a member's files expire, for the console and the metrics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::console::Certificate;
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::Page;
use coracle_net::tls::{TlsFlags, first_to_expire};

/// The files are read again after this time, because a rotation replaces them.
const MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Expiries(Arc<Shared>);

struct Shared {
    /// Each path with its flag.
    files: Vec<(String, String)>,
    /// The time is `None` while the files are being read.
    known: Mutex<(Option<Instant>, Vec<Certificate>)>,
}

impl Expiries {
    pub(crate) fn new(clients: &TlsFlags, peers: &TlsFlags) -> Expiries {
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
        let shared = Shared { files, known: Mutex::default() };
        shared.refresh();
        Expiries(Arc::new(shared))
    }

    /// The times when the files were last read. It does not wait for a disk: a later call gets the
    /// current ones.
    pub(crate) fn get(&self) -> Vec<Certificate> {
        let mut known = self.0.known.lock();
        if !self.0.files.is_empty() && known.0.take_if(|at| at.elapsed() > MAX_AGE).is_some() {
            let shared = self.0.clone();
            tokio::task::spawn_blocking(move || shared.refresh());
        }
        known.1.clone()
    }

    pub(crate) fn metrics(&self, page: &mut Page) {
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

impl Shared {
    fn refresh(&self) {
        let read = |(path, flag): &(String, String)| {
            // The next handshake logs a file that cannot be used.
            let (begins, expires) = first_to_expire(path)?.into_inner();
            Some(Certificate { flag: flag.clone(), expires, begins })
        };
        let found = self.files.iter().filter_map(read).collect();
        *self.known.lock() = (Some(Instant::now()), found);
    }
}
