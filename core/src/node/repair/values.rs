//! Replaces damaged large values by another member's. A revision has the same bytes on every
//! member, and the database has their checksum, so this needs neither a leader nor trust in the
//! sender.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;

use super::peers::{Answer, Peers};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{FetchValues, FetchedValues};
use crate::backend::{Backend, Bucket, DamagedValues};
use crate::error::Fatal;
use crate::journal::{self, Action};
use crate::limits::SCRUB_STEP_BYTES;
use crate::platform::{Worker, on_worker};

/// Checks all large values, and repairs the damaged ones. Fails at one that no peer has.
pub(super) async fn repair(
    backend: &Arc<Backend>,
    worker: &Arc<dyn Worker>,
    peers: &Peers,
) -> Result<(), Fatal> {
    let (mut from, mut count, mut first) = (Bytes::new(), 0, None);
    loop {
        let backend = backend.clone();
        let Some(damaged) = on_worker(worker, move || backend.scrub_values(&from)).await? else {
            break;
        };
        from = damaged.next.clone();
        if let Some(cause) = &damaged.cause {
            first.get_or_insert_with(|| cause.to_string());
            count += damaged.keys().len();
            fetch(damaged, worker, peers).await?;
        }
    }
    if let Some(cause) = first {
        let text = format!("fetched {count} of its values again");
        journal::record_repair(&*peers.platform, Action::RepairValues, text, cause);
    }
    Ok(())
}

async fn fetch(
    mut damaged: DamagedValues,
    worker: &Arc<dyn Worker>,
    peers: &Peers,
) -> Result<(), Fatal> {
    let mut reachable = peers.reachable();
    while damaged.cause.is_some()
        && let Some(peer) = reachable.next().await
    {
        let request = Request::FetchValues(FetchValues { revisions: damaged.keys() });
        if let Ok(Answer { response: Response::FetchValues(fetched), .. }) =
            peers.ask(&peer, request).await
        {
            damaged = on_worker(worker, move || damaged.repair(fetched.values)).await?;
        }
    }
    damaged.cause.map_or(Ok(()), Err)
}

/// Answers another member. `report` receives the errors for values that are damaged here too.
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
