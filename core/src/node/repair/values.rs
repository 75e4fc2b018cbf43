//! Replaces corrupt large values with another member's copies. A revision has the same bytes on
//! every member, and the database has their checksum, so this needs neither a leader nor trust in
//! the sender.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;

use super::peers::{RepairPeers, RepairResponse};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{FetchValues, FetchedValues};
use crate::backend::{Backend, Bucket, CorruptValues};
use crate::error::Fatal;
use crate::limits::SCRUB_STEP_BYTES;
use crate::platform::journal::{self, Action};
use crate::platform::{Worker, run_on_worker};

/// Verifies all large values, and repairs the corrupt ones. Fails if no peer has one of them.
pub(super) async fn repair(
    backend: &Arc<Backend>,
    worker: &Arc<dyn Worker>,
    peers: &RepairPeers,
) -> Result<(), Fatal> {
    let (mut from, mut count, mut first) = (Bytes::new(), 0, None);
    loop {
        let backend = backend.clone();
        let Some(corrupt) = run_on_worker(worker, move || backend.scrub_values(&from)).await?
        else {
            break;
        };
        from = corrupt.next_key.clone();
        if let Some(cause) = &corrupt.cause {
            first.get_or_insert_with(|| cause.to_string());
            count += corrupt.keys().len();
            fetch(corrupt, worker, peers).await?;
        }
    }
    if let Some(cause) = first {
        let text = format!("fetched {count} of its values again");
        journal::record_repair(&*peers.platform, Action::RepairValues, text, cause);
    }
    Ok(())
}

async fn fetch(
    mut corrupt: CorruptValues,
    worker: &Arc<dyn Worker>,
    peers: &RepairPeers,
) -> Result<(), Fatal> {
    let mut reachable = peers.reachable();
    while corrupt.cause.is_some()
        && let Some(peer) = reachable.next().await
    {
        let request = Request::FetchValues(FetchValues { revisions: corrupt.keys() });
        if let Ok(RepairResponse { response: Response::FetchValues(fetched), .. }) =
            peers.call_with_retry(&peer, request).await
        {
            corrupt = run_on_worker(worker, move || corrupt.repair(fetched.values)).await?;
        }
    }
    corrupt.cause.map_or(Ok(()), Err)
}

/// Serves a peer's request for values. `report` receives the errors for values that are corrupt
/// here too.
pub(super) fn serve(
    backend: &Backend,
    request: &FetchValues,
    report: &dyn Fn(Fatal),
) -> FetchedValues {
    let (mut values, mut bytes) = (Vec::new(), 0);
    for revision in &request.revisions {
        let value =
            backend.get(Bucket::Key, revision).map_err(report).ok().flatten().unwrap_or_default();
        bytes += value.len();
        values.push(value);
        if bytes > SCRUB_STEP_BYTES {
            break;
        }
    }
    FetchedValues { values }
}
