//! Persists the duration of the leader lease: how long this member promises its leader not to vote
//! for another one (`--lease-reads`).
//!
//! The promise lasts one election timeout. After a restart, the member must honour it even if it no
//! longer has the flag, or has a shorter timeout. The record holds the duration in milliseconds, as
//! 8 little-endian bytes. In data written before 0.3.0, the record is empty.

use std::time::Duration;

use bytes::Bytes;

use crate::backend::{Backend, Bucket, local_records};
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;

/// Persists the lease duration before any lease is promised to a leader. Returns how long the
/// member must wait after startup before it votes; `None` if it never ran with `--lease-reads`.
pub(in crate::node) fn store(
    config: &NodeConfig,
    backend: &Backend,
) -> Result<Option<Duration>, Fatal> {
    let record = backend.get(Bucket::Meta, local_records::LEASE_PROMISE_KEY)?;
    if record.is_none() && !config.lease_reads {
        return Ok(None);
    }
    let millis = record.and_then(|bytes| bytes[..].try_into().ok()).map_or(0, u64::from_le_bytes);
    let stored = Duration::from_millis(millis);
    if stored < config.election_timeout {
        write_duration(backend, config.election_timeout);
        backend.flush()?;
    }
    Ok(Some(stored.max(config.election_timeout)))
}

fn write_duration(backend: &Backend, promise: Duration) {
    let record = Bytes::copy_from_slice(&(promise.as_millis() as u64).to_le_bytes());
    backend.put(Bucket::Meta, Bytes::from_static(local_records::LEASE_PROMISE_KEY), record);
}

/// Lowers the stored lease duration to the current election timeout once the previous, longer lease
/// has expired, so that the next startup waits less.
pub(in crate::node) fn shorten_after_expiry(handles: &Handles, former: Option<Duration>) {
    let (current, runtime) = (handles.config.election_timeout, handles.runtime);
    let Some(former) = former.filter(|former| *former > current) else { return };
    let (backend, worker) = (handles.state.backend.clone(), handles.shared.worker.clone());
    handles.spawner.spawn(async move {
        runtime.sleep(former).await;
        // Write on the backend worker to avoid a race with a snapshot install, which replaces the
        // backend.
        worker.submit(Box::new(move || write_duration(&backend, current)));
    });
}
