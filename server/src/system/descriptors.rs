//! File descriptors: raises the process's limit, and divides it among the kinds of connections.
//!
//! Without these budgets, connections could take the descriptors that a snapshot or a log segment
//! needs, and the member would stop. The limit is process-wide, so each budget is shared by all
//! listeners of its kind.

use std::io;
use std::sync::{Arc, LazyLock};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The minimum number of descriptors that are withheld from clients (etcd:
/// `reservedInternalFDNum`).
const MIN_RESERVED_FDS: u64 = 150;
/// The maximum number of descriptors that are withheld from clients.
const MAX_RESERVED_FDS: u64 = 4096;
/// A fallback limit that macOS accepts. macOS reports an infinite hard limit, but may reject it as
/// the soft limit.
const OPEN_MAX: u64 = 10_240;

/// The slots for client connections.
pub(crate) static CLIENT_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| new_slot_semaphore(client_slot_count()));
/// Extra connection slots, for client addresses that have few connections.
pub(crate) static EXTRA_CLIENT_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| new_slot_semaphore(extra_slot_count()));
/// The slots reserved for console connections. When they are exhausted, the console uses client
/// slots.
pub(crate) static CONSOLE_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| new_slot_semaphore(reserved_fds() / 18));
/// The slots for connections to `--listen-metrics-urls`, so that metrics are served even when the
/// client slots are exhausted.
pub(crate) static METRICS_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| new_slot_semaphore(reserved_fds() / 8));
/// The slots for connections to the peer URLs that are not known to come from a member.
pub(crate) static UNIDENTIFIED_PEER_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| new_slot_semaphore(reserved_fds() / 4));

/// Raises this process's limit of open files to the hard limit, as Go's runtime does.
///
/// # Errors
/// Fails, with etcd's message, if the limit leaves no descriptors for clients.
pub fn raise_limit() -> io::Result<()> {
    let before = getrlimit(Resource::Nofile);
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, ..before });
    let mut raised = set(before.maximum);
    if raised.is_err() && fd_limit() < OPEN_MAX {
        raised = set(Some(OPEN_MAX));
    }
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files stays");
    }
    if fd_limit() <= MIN_RESERVED_FDS {
        let text = "file descriptor limit of etcd process is too low; please set higher";
        return Err(io::Error::other(text));
    }
    Ok(())
}

/// Waits for a free slot in `slots`.
pub(crate) async fn acquire_slot(slots: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    slots.clone().acquire_owned().await.expect("the places are never closed")
}

pub(crate) fn client_slot_count() -> u64 {
    cached_fd_limit().saturating_sub(reserved_fds())
}

fn extra_slot_count() -> u64 {
    reserved_fds() / 12
}

/// The number of client connections: the client slots and extra slots that are in use.
pub(crate) fn client_connections() -> u64 {
    let free = CLIENT_SLOTS.available_permits() + EXTRA_CLIENT_SLOTS.available_permits();
    client_slot_count() + extra_slot_count() - free as u64
}

/// The file descriptor limit, cached at first use. The slot counts are not updated if the limit
/// changes later.
fn cached_fd_limit() -> u64 {
    static FD_LIMIT: LazyLock<u64> = LazyLock::new(fd_limit);
    (*FD_LIMIT).min(Semaphore::MAX_PERMITS as u64)
}

/// The number of descriptors withheld from clients. They cover the other kinds of slots, and the
/// rest is for files, runtimes and connections between members.
fn reserved_fds() -> u64 {
    (cached_fd_limit() / 7).clamp(MIN_RESERVED_FDS, MAX_RESERVED_FDS)
}

fn new_slot_semaphore(count: u64) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count as usize))
}

fn fd_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
