//! Asks a survivor's peers whether their cluster has really lost its quorum, as a member with
//! `--force-new-cluster` does.

use std::time::Duration;

use anyhow::{Result, ensure};
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{Members, MembersResponse, PeerRequest};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::describe_member;
use coracle_core::platform::{PeerTarget, Transport};
use coracle_core::protocol;
use coracle_core::recovery::{ForceRejection, ForcedMember, PeerAnswer};
use coracle_net::tls::{Connector, TlsFlags, TlsPolicy};
use coracle_server::config::Config;
use coracle_server::platform::{HandshakeThread, TcpTransport};
use futures_util::future::join_all;

/// How many election timeouts a peer has to respond, and to notice that its leader is gone.
const ELECTION_TIMEOUTS: u32 = 3;

/// The objection of the `others` to continuing from `survivor`, if any. Prints the members that do
/// not respond.
pub(super) fn check(
    config: &Config,
    survivor: &ForcedMember,
    others: &[Member],
) -> Result<Option<ForceRejection>> {
    let (tls, mut urls) = (&config.tls, others.iter().flat_map(|it| &it.peer_ur_ls));
    ensure!(
        tls.peer.auto || !tls.peer.cert_file.is_empty() || !urls.any(|it| it.starts_with("https")),
        "pass the member's --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
    );
    // Unlike a member's own set-up, this creates no certificate in the data directory.
    let policy = TlsPolicy::new(&tls.cipher_suites, &tls.min_version, &tls.max_version)?;
    // As in a member, a certificate file overrides `--peer-auto-tls`, which verifies no peer.
    let auto = tls.peer.auto && tls.peer.cert_file.is_empty();
    let connector = Connector::for_peers(&TlsFlags { auto, ..tls.peer.clone() }, &policy)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let election_timeout = config.node.election_timeout;
    let transport = TcpTransport::new(
        runtime.handle().clone(),
        HandshakeThread::start()?,
        connector,
        config.local_address(),
        election_timeout,
    );
    let rejection = runtime.block_on(ask_all(&transport, election_timeout, survivor, others));
    // Do not wait for a hung resolver.
    runtime.shutdown_background();
    Ok(rejection)
}

async fn ask_all(
    transport: &TcpTransport,
    election_timeout: Duration,
    survivor: &ForcedMember,
    others: &[Member],
) -> Option<ForceRejection> {
    let mut attempts = 0;
    loop {
        let timeout = election_timeout * ELECTION_TIMEOUTS;
        let replies = join_all(others.iter().map(|it| ask(transport, it, timeout))).await;
        let answers = others.iter().zip(&replies).map(|(member, reply)| PeerAnswer {
            member: member.clone(),
            response: reply.clone().unwrap_or_default(),
        });
        match survivor.check(&Vec::from_iter(answers)) {
            Err(ForceRejection::HasLeader(_)) if attempts < ELECTION_TIMEOUTS => {}
            Err(rejection) => return Some(rejection),
            Ok(()) => {
                for (member, reply) in others.iter().zip(replies) {
                    if let Err(cause) = reply {
                        let name = describe_member(member);
                        eprintln!("Warning: {name} may have newer writes, and is silent: {cause}");
                    }
                }
                return None;
            }
        }
        attempts += 1;
        tokio::time::sleep(election_timeout).await;
    }
}

/// Requests the member table of `member`. Returns `None` from a process that has none, such as an
/// empty member that waits to join.
async fn ask(
    transport: &TcpTransport,
    member: &Member,
    timeout: Duration,
) -> Result<Option<MembersResponse>, String> {
    let target = PeerTarget { id: 0, urls: member.peer_ur_ls.clone(), protocol: protocol::OLDEST };
    let reply = transport.call(target, PeerRequest::new(Request::Members(Members {})), timeout);
    match reply.await.map_err(|error| error.to_string())?.response {
        Some(Response::Members(response)) => Ok(Some(response)),
        Some(Response::Error(status)) => Err(status.message),
        _ => Ok(None),
    }
}
