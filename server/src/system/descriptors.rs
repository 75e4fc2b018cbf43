//! File descriptors: raises the process's limit, and divides it among the kinds of connections.
//!
//! Without these budgets, connections could take the descriptors that a snapshot or a log segment
//! needs, and the member would stop. The limit is process-wide, so each budget is shared by all
//! listeners of its kind.

use std::io;
use std::sync::{Arc, LazyLock};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The minimum number of descriptors that are withheld from clients (etcd:
/// `reservedInternalFDNum`).
const MIN_RESERVED: u64 = 150;
/// The maximum number of descriptors that are withheld from clients.
const MAX_RESERVED: u64 = 4096;
/// A fallback limit that macOS accepts. macOS reports an infinite hard limit, but may reject it as
/// the soft limit.
const OPEN_MAX: u64 = 10_240;

/// The slots for client connections.
pub(crate) static CLIENT_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| slots(client_slot_count()));
/// Extra connection slots, for client addresses that have few connections.
pub(crate) static EXTRA_CLIENT_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| slots(extra_slot_count()));
/// The connection slots that the console uses before it takes client slots.
pub(crate) static CONSOLE_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| slots(reserved() / 18));
/// The slots for connections to `--listen-metrics-urls`, which respond even when the client slots
/// are exhausted.
pub(crate) static METRICS_SLOTS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| slots(reserved() / 8));
/// The slots for connections to the peer URLs that are not known to come from a member.
pub(crate) static UNIDENTIFIED_PEER_SLOTS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| slots(reserved() / 4));

/// Raises this process's limit of open files to the hard limit, as Go's runtime does.
///
/// # Errors
/// Fails, with etcd's message, if the limit leaves no descriptors for clients.
pub fn raise_limit() -> io::Result<()> {
    let before = limit()?;
    let set = |rlim_cur| {
        // SAFETY: the struct outlives the call, which only reads it.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..before }) == 0 }
    };
    if !(set(before.rlim_max) || before.rlim_cur < OPEN_MAX && set(OPEN_MAX)) {
        tracing::warn!(error = %io::Error::last_os_error(), "the limit of open files stays");
    }
    if limit()?.rlim_cur <= MIN_RESERVED {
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
    total().saturating_sub(reserved())
}

fn extra_slot_count() -> u64 {
    reserved() / 12
}

/// The number of client connections: the client slots and extra slots that are in use.
pub(crate) fn client_connections() -> u64 {
    let free = CLIENT_SLOTS.available_permits() + EXTRA_CLIENT_SLOTS.available_permits();
    client_slot_count() + extra_slot_count() - free as u64
}

/// The descriptor limit, cached at first use. The slots do not follow later changes.
fn total() -> u64 {
    static TOTAL: LazyLock<u64> = LazyLock::new(|| limit().map_or(u64::MAX, |it| it.rlim_cur));
    (*TOTAL).min(Semaphore::MAX_PERMITS as u64)
}

/// The descriptors that are withheld from clients. Those not used for the other kinds of slots are
/// for files, runtimes and connections between members.
fn reserved() -> u64 {
    (total() / 7).clamp(MIN_RESERVED, MAX_RESERVED)
}

fn slots(count: u64) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count as usize))
}

fn limit() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the struct outlives the call, which only writes to it.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } {
        0 => Ok(limit),
        _ => Err(io::Error::last_os_error()),
    }
}
