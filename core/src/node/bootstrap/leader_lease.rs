//! Persists the duration of the leader lease: how long this member promises its leader not to vote
//! for another one (`--lease-reads`).
//!
//! The promise lasts an election timeout. After a restart, the member must keep it even if it no
//! longer has the flag, or has a shorter timeout. The record has the milliseconds in 8 bytes,
//! little-endian. Older releases write an empty record, and only check that it exists.

use std::time::Duration;

use bytes::Bytes;

use crate::backend::{Backend, Bucket, local_records};
use crate::error::Fatal;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;

/// Persists the promise before it is given. Returns how long the member must wait after startup
/// before it votes; `None` if it never ran with `--lease-reads`.
pub(in crate::node) fn store(
    config: &NodeConfig,
    backend: &Backend,
) -> Result<Option<Duration>, Fatal> {
    let record = backend.get(Bucket::Meta, local_records::LEASE_PROMISE)?;
    if record.is_none() && !config.lease_reads {
        return Ok(None);
    }
    let millis = record.and_then(|bytes| bytes[..].try_into().ok()).map_or(0, u64::from_le_bytes);
    let stored = Duration::from_millis(millis);
    if stored < config.election_timeout {
        put(backend, config.election_timeout);
        backend.flush()?;
    }
    Ok(Some(stored.max(config.election_timeout)))
}

fn put(backend: &Backend, promise: Duration) {
    let record = Bytes::copy_from_slice(&(promise.as_millis() as u64).to_le_bytes());
    backend.put(Bucket::Meta, Bytes::from_static(local_records::LEASE_PROMISE), record);
}

/// Replaces a longer stored promise once it has expired, so that the next startup waits less.
pub(in crate::node) fn shorten(handles: &Handles, former: Option<Duration>) {
    let (current, runtime) = (handles.config.election_timeout, handles.runtime);
    let Some(former) = former.filter(|former| *former > current) else { return };
    let (backend, worker) = (handles.state.backend.clone(), handles.shared.worker.clone());
    handles.spawner.spawn(async move {
        runtime.sleep(former).await;
        // Writes on the worker to avoid a race with a snapshot install, which replaces the backend.
        worker.submit(Box::new(move || put(&backend, current)));
    });
}
