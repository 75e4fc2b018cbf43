//! File descriptors: raises the process's limit, and divides it among the kinds of connections.
//!
//! Without these shares, connections could take the descriptors that a snapshot or a log segment
//! needs, and the member would stop. The limit is the process's, so each share is for all listeners
//! of its kind together.

use std::io;
use std::sync::{Arc, LazyLock};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The fewest descriptors that clients do not get (etcd: `reservedInternalFDNum`).
const RESERVED: u64 = 150;
/// The most descriptors that clients do not get.
const MOST_RESERVED: u64 = 4096;
/// A limit that macOS accepts. It reports an infinite hard limit, and may refuse to set that.
const OPEN_MAX: u64 = 10_240;

/// The places for connections of clients.
pub(crate) static CLIENTS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| places(client_places()));
/// Further places, for addresses that have few connections.
pub(crate) static NEWCOMERS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| places(newcomer_places()));
/// The places that the console takes before those of the clients.
pub(crate) static CONSOLE: LazyLock<Arc<Semaphore>> = LazyLock::new(|| places(reserved() / 18));
/// The places for connections to `--listen-metrics-urls`, which answer when clients have to wait.
pub(crate) static METRICS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| places(reserved() / 8));
/// The places for connections to the peer URLs that are not known to come from a member.
pub(crate) static NAMELESS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| places(reserved() / 4));

/// Raises this process's limit of open files to the hard limit, as Go's runtime does.
///
/// # Errors
/// If that leaves none for clients; the text is etcd's.
pub fn raise() -> io::Result<()> {
    let before = limit()?;
    let set = |rlim_cur| {
        // SAFETY: the structure lives during the call, which only reads it.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..before }) == 0 }
    };
    if !(set(before.rlim_max) || before.rlim_cur < OPEN_MAX && set(OPEN_MAX)) {
        tracing::warn!(error = %io::Error::last_os_error(), "the limit of open files stays");
    }
    if limit()?.rlim_cur <= RESERVED {
        let text = "file descriptor limit of etcd process is too low; please set higher";
        return Err(io::Error::other(text));
    }
    Ok(())
}

/// Waits for one of `places`.
pub(crate) async fn take(places: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    places.clone().acquire_owned().await.expect("the places are never closed")
}

pub(crate) fn client_places() -> u64 {
    total().saturating_sub(reserved())
}

fn newcomer_places() -> u64 {
    reserved() / 12
}

/// The places of clients and newcomers that are taken.
pub(crate) fn client_connections() -> u64 {
    let free = CLIENTS.available_permits() + NEWCOMERS.available_permits();
    client_places() + newcomer_places() - free as u64
}

/// The limit when it was first needed. The places do not follow later changes.
fn total() -> u64 {
    static TOTAL: LazyLock<u64> = LazyLock::new(|| limit().map_or(u64::MAX, |it| it.rlim_cur));
    (*TOTAL).min(Semaphore::MAX_PERMITS as u64)
}

/// The descriptors that clients do not get. What the other kinds of places leave of them is for
/// files, runtimes and connections between members.
fn reserved() -> u64 {
    (total() / 7).clamp(RESERVED, MOST_RESERVED)
}

fn places(count: u64) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count as usize))
}

fn limit() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the structure lives during the call, which only writes it.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } {
        0 => Ok(limit),
        _ => Err(io::Error::last_os_error()),
    }
}
