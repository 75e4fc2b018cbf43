//! What the conformance tests compare with etcd.

use anyhow::Result;

use crate::cluster::{Cluster, ServerKind};
use crate::standby;
use crate::tls::pki::Pki;
use crate::tls::server::Server;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Checks the test itself.
    Etcd,
    Coracle,
    StandbyOfEtcd,
}

/// A cluster of one member, and what it depends on.
pub struct RunningSubject {
    pub cluster: Cluster,
    _primary: Option<Primary>,
}

struct Primary {
    _server: Server,
    _pki: Pki,
}

impl Subject {
    pub fn start(self, flags: &[&str]) -> Result<RunningSubject> {
        let kind = match self {
            Subject::Etcd => ServerKind::Etcd,
            Subject::Coracle => ServerKind::Coracle,
            Subject::StandbyOfEtcd => return start_standby(flags),
        };
        Ok(RunningSubject { cluster: Cluster::start_with(kind, 1, flags)?, _primary: None })
    }
}

/// The standby is root by its certificate, so that a test may change that user's password.
fn start_standby(flags: &[&str]) -> Result<RunningSubject> {
    let pki = Pki::new()?;
    let tls = "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
               --trusted-ca-file=$D/ca.pem ";
    let server = Server::start(ServerKind::Etcd, "https", &(pki.expand(tls) + &flags.join(" ")))?;
    let identity = pki.expand(
        "--standby-cert-file=$D/root.pem --standby-key-file=$D/root.key \
         --standby-trusted-ca-file=$D/ca.pem",
    );
    let flags = Vec::from_iter(identity.split_whitespace().chain(flags.iter().copied()));
    let cluster = standby::start(&format!("https://{}", server.address), 1, &flags)?;
    Ok(RunningSubject { cluster, _primary: Some(Primary { _server: server, _pki: pki }) })
}
