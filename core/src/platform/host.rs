//! What a host provides besides files: clock, randomness, transport, and workers.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Disk;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::audit::Auditor;
use crate::error::Error;
use crate::journal::Journal;
use crate::trace::Trace;

/// Everything that a host provides to a node, except the runtime.
pub trait Platform: Any + Send + Sync {
    /// The member's files.
    fn disk(&self) -> Arc<dyn Disk>;

    /// Sends requests to other members.
    fn transport(&self) -> Arc<dyn Transport>;

    /// Time since an arbitrary start; never decreases. Leases depend on it.
    fn monotonic(&self) -> Duration;

    /// The system's clock, in milliseconds since the Unix epoch. It may jump.
    fn unix_millis(&self) -> u64;

    /// A random number, for lease and proposal IDs.
    fn random(&self) -> u64;

    /// A worker that runs blocking jobs in order of submission, on a thread of its own if the host
    /// has threads. The node asks for one for the WAL and one for the backend.
    fn worker(&self, name: &str) -> Arc<dyn Worker>;

    /// Hashes passwords. On a host without it, users have no passwords.
    fn passwords(&self) -> Option<Arc<dyn Passwords>> {
        None
    }

    /// Signs tokens that contain the user's name. Without it, tokens are simple ones, which members
    /// store.
    fn token_signer(&self) -> Option<Arc<dyn TokenSigner>> {
        None
    }

    /// A part of the last [index checkpoint](crate::node::Hibernation::index_checkpoint), if the
    /// host stores these. It may be outdated.
    fn index_checkpoint(&self, _part: usize) -> Option<Vec<u8>> {
        None
    }

    /// A host that [repairs](crate::node::Repair) its member returns the same journal at each
    /// start.
    fn journal(&self) -> Arc<Journal> {
        Arc::default()
    }

    /// Is told about the commands that the cluster proposes for itself, such as lease expiries.
    fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        None
    }

    /// Receives events from inside the node; by default nothing does.
    fn trace(&self) -> Trace {
        Trace::default()
    }
}

/// Runs jobs one after another, in order of submission.
pub trait Worker: Send + Sync + 'static {
    /// Queues `job` and returns at once.
    fn submit(&self, job: Box<dyn FnOnce() + Send>);
}

/// Hashes and compares passwords, which is slow on purpose. This runs few jobs at once, off the
/// threads that serve clients, so that a flood of logins delays only logins. AUTH-10.
pub trait Passwords: Send + Sync + 'static {
    /// Hashes a password for storage.
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>>;

    /// Whether the password matches the hash. Without a hash the result is false, after the same
    /// time.
    fn verify(
        &self,
        password: String,
        hash: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>>;
}

/// Signs and verifies tokens that carry a user's name and the auth revision (JWT). AUTH-03.
pub trait TokenSigner: Send + Sync + 'static {
    /// Fails if this member has only the key to verify.
    fn sign(&self, user: &str, revision: u64) -> Result<String, Error>;

    /// The token's content; `None` if its signature is invalid or it has expired.
    fn verify(&self, token: &str) -> Option<Claims>;
}

/// The content of a signed token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    pub user: String,
    pub revision: u64,
}

/// The receiver of a request to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTarget {
    /// The member's ID; 0 if the caller does not know it yet (before joining).
    pub id: u64,
    /// The member's peer URLs, tried in order.
    pub urls: Vec<String>,
    /// The cluster's protocol, which the peer must know. See [`crate::protocol`].
    pub protocol: u32,
}

/// Sends requests to other members. The order of calls is not guaranteed, and a call may fail after
/// the peer has carried it out.
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` and waits at most `timeout` for the answer.
    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>>;

    /// Whether two lists of peer URLs with different texts name the same addresses. A host with DNS
    /// may wait some time for a name to appear.
    fn are_same_urls<'a>(&self, _these: &'a [String], _those: &'a [String]) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Closes the connections with `member`, so that the next call looks its address up again.
    fn disconnect(&self, _member: u64) {}
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// Nothing was sent, because there was no connection.
    #[error("cannot reach the peer: {0}")]
    Unreachable(String),
    /// Nothing was sent, because the program at the peer's address does not greet like a member.
    #[error(
        "cannot reach the peer: {0}; members need a TCP connection to each other, without an HTTP \
         proxy"
    )]
    NoGreeting(String),
    /// The answer did not come in time; the peer may have carried the request out.
    #[error("the peer did not respond within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection broke while waiting; the peer may have carried the request out.
    #[error("the connection to the peer broke: {0}")]
    Broken(String),
    /// The peer belongs to another cluster, or is not the member it should be.
    #[error("the peer refused the connection: {0}")]
    Refused(Mismatch),
}

/// Why two members do not exchange requests.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("the peer belongs to cluster {theirs:x}, this member to {ours:x}")]
    Cluster { theirs: u64, ours: u64 },
    /// Their protocols, member IDs or data do not fit.
    #[error("{0}")]
    Other(String),
}
