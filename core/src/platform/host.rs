//! What a host provides besides files: clock, randomness, transport, and workers.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Disk;
use super::journal::Journal;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::audit::Auditor;
use crate::error::Error;
use crate::trace::Trace;

/// Everything that a host provides to a node, except the runtime.
pub trait Platform: Any + Send + Sync {
    /// The disk that holds the member's files.
    fn disk(&self) -> Arc<dyn Disk>;

    /// Sends requests to other members.
    fn transport(&self) -> Arc<dyn Transport>;

    /// Time since an arbitrary start; never decreases. Leases depend on it.
    fn monotonic(&self) -> Duration;

    /// The system's clock, in milliseconds since the Unix epoch. It may jump.
    fn unix_millis(&self) -> u64;

    /// A random number, for lease and proposal IDs.
    fn random(&self) -> u64;

    /// A random number that selects an election timeout from its range: 0 the shortest, and
    /// `u64::MAX` the longest. Lessons bias it, to decide which node campaigns first.
    fn election_random(&self) -> u64 {
        self.random()
    }

    /// Whether an expired election timeout may start a campaign now. The laboratory holds members
    /// back while it replays a run, so that each election has its recorded winner.
    fn allows_campaign(&self) -> bool {
        true
    }

    /// Creates a worker that runs blocking jobs in order of submission, on a dedicated thread if
    /// the host has threads. The node requests one for the WAL and one for the backend.
    fn worker(&self, name: &str) -> Arc<dyn Worker>;

    /// The password hasher. On a host without one, users have no passwords.
    fn password_hasher(&self) -> Option<Arc<dyn PasswordHasher>> {
        None
    }

    /// The signer of JWTs, which contain the user's name. Without one, members issue and store
    /// simple tokens.
    fn token_signer(&self) -> Option<Arc<dyn TokenSigner>> {
        None
    }

    /// Reads one part of the last [index checkpoint](crate::node::Hibernation::index_checkpoint),
    /// if the host stores checkpoints. It may be stale.
    fn index_checkpoint(&self, _part: usize) -> Option<Vec<u8>> {
        None
    }

    /// The member's event journal. A host that [repairs](crate::node::Repair) its member returns
    /// the same journal at each start.
    fn journal(&self) -> Arc<Journal> {
        Arc::default()
    }

    /// The auditor that is notified of the commands that the cluster itself proposes, such as lease
    /// expiries.
    fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        None
    }

    /// The sink for the node's trace events; by default they are discarded.
    fn trace(&self) -> Trace {
        Trace::default()
    }
}

/// Runs jobs one after another, in order of submission.
pub trait Worker: Send + Sync + 'static {
    /// Queues `job` and returns at once.
    fn submit(&self, job: Box<dyn FnOnce() + Send>);
}

/// Hashes and verifies passwords, which is deliberately slow. An implementation limits concurrency
/// and stays off the threads that serve clients, so that a flood of logins delays only logins.
/// AUTH-10.
pub trait PasswordHasher: Send + Sync + 'static {
    /// Hashes a password for storage.
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>>;

    /// Whether the password matches the hash. Without a hash the result is false, but takes just as
    /// long, so that the timing reveals nothing.
    fn verify(
        &self,
        password: String,
        hash: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>>;
}

/// Signs and verifies tokens that carry a user's name and the auth revision (JWT). AUTH-03.
pub trait TokenSigner: Send + Sync + 'static {
    /// Signs a token for `user`. Fails if this member only has the verification key.
    fn sign(&self, user: &str, revision: u64) -> Result<String, Error>;

    /// Returns the token's claims; `None` if its signature is invalid or it has expired.
    fn verify(&self, token: &str) -> Option<Claims>;
}

/// The claims of a signed token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    pub user: String,
    pub revision: u64,
}

/// The peer to which a request is addressed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTarget {
    /// The member's ID; 0 if the caller does not know it yet (before joining).
    pub id: u64,
    /// The member's peer URLs, tried in order.
    pub urls: Vec<String>,
    /// The cluster's protocol, which the peer must support. See [`crate::protocol`].
    pub protocol: u32,
}

/// Sends requests to other members. The order of calls is not guaranteed, and a call may fail after
/// the peer has executed it.
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` and waits at most `timeout` for the response.
    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>>;

    /// Whether two textually different lists of peer URLs resolve to the same addresses. A host
    /// with DNS may wait some time for a name to resolve.
    fn are_same_urls<'a>(&self, _these: &'a [String], _those: &'a [String]) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Closes the connections to `member`, so that the next call resolves its address again.
    fn disconnect(&self, _member: u64) {}
}

/// Why a call to a peer got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// Nothing was sent, because there was no connection.
    #[error("cannot reach the peer: {0}")]
    Unreachable(String),
    /// Nothing was sent, because the program at the peer's address did not complete the peer
    /// handshake.
    #[error(
        "cannot reach the peer: {0}; members need a TCP connection to each other, without an HTTP \
         proxy"
    )]
    NoGreeting(String),
    /// The call timed out; the peer may have executed the request.
    #[error("the peer did not respond within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection broke during the call; the peer may have executed the request.
    #[error("the connection to the peer broke: {0}")]
    Broken(String),
    /// The peer belongs to another cluster, or is not the expected member.
    #[error("the peer refused the connection: {0}")]
    Refused(PeerMismatch),
}

/// Why two members reject each other's connections.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerMismatch {
    #[error("the peer belongs to cluster {theirs:x}, this member to {ours:x}")]
    Cluster { theirs: u64, ours: u64 },
    /// The members' releases, protocols, member IDs or data are incompatible.
    #[error("{0}")]
    Other(String),
}
