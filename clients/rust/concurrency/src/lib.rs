//! Sessions, mutexes, elections and software transactional memory on an etcd server's keys.
//!
//! The crate `etcd-client` offers every call of etcd's API. This crate adds the recipes that Go
//! programs have in `clientv3/concurrency`. It uses the same keys, so that processes using this
//! crate, Go (including `etcdctl lock` and `etcdctl elect`) or Java wait in one queue.
//!
//! - [`Session`]: a lease that is kept alive as long as its owner lives.
//! - [`Mutex`]: a lock that sessions acquire in FIFO order; [`Mutex::is_owner`] fences off writes
//!   from former owners.
//! - [`Election`]: the same queue, where each session also proclaims a value; [`Election::observe`]
//!   reports the leaders.
//! - [`transact`]: atomic reads and writes of many keys, at four isolation levels.
//!
//! Dropping a future of this crate while it waits in a queue removes its key from the queue.
//!
//! Give the client all endpoints. Sessions, mutexes and elections then keep working while a member
//! is down, frozen or isolated: they resend a request after half a second, and check a silent watch
//! every two seconds. A transaction's commit is not safe to retry, so it fails after 12 seconds.
//! Bound your own requests with `ConnectOptions::with_timeout`.

mod changes;
mod cleaner;
mod election;
mod hedge;
mod mutex;
mod queue;
mod session;
mod stm;

pub use election::{Election, Leader, Observer};
pub use mutex::Mutex;
pub use session::{DEFAULT_TTL, Session};
pub use stm::{Isolation, Stm, transact};

/// An error of a session, mutex, election or transaction.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server rejected the request or could not be reached.
    #[error(transparent)]
    Client(#[from] etcd_client::Error),
    /// The session's lease expired while its owner was waiting, so it lost its position in the
    /// queue.
    #[error("session is expired")]
    SessionExpired,
    /// [`Mutex::try_lock`] found that another session holds the lock.
    #[error("locked by another session")]
    Locked,
    /// The call requires this session to hold the lock.
    #[error("not locked by this session")]
    NotLocked,
    /// The call requires this candidate to be the leader.
    #[error("not the leader of this election")]
    NotLeader,
    /// The election has no leader.
    #[error("the election has no leader")]
    NoLeader,
    /// The server's response lacks a field that the protocol requires.
    #[error("the server's answer is incomplete: {0}")]
    Incomplete(&'static str),
    /// The server cancelled a watch.
    #[error("the watch ended: {0}")]
    WatchEnded(String),
}

/// The result of the calls in this crate.
pub type Result<T> = std::result::Result<T, Error>;
