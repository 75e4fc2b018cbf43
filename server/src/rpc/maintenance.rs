//! `etcdserverpb.Maintenance`.

use coracle_core::api::etcdserverpb::SnapshotRequest;

use super::Context;
use crate::front::call::Call;

/// Sends the maintenance snapshot in blobs, as fast as the client reads them.
pub(super) async fn snapshot(context: Context, call: Call) {
    let by = context.caller(&call);
    let (mut requests, mut responses) = call.stream::<SnapshotRequest>();
    if let Err(status) = requests.first().await {
        return responses.finish(Err(status));
    }
    let mut snapshot = match responses.unless_gone(context.member.snapshot(&by)).await {
        Some(Ok(snapshot)) => snapshot,
        Some(Err(error)) => return responses.finish(Err(error.into())),
        None => return,
    };
    loop {
        match responses.unless_gone(snapshot.next()).await {
            Some(Some(Ok(blob))) if responses.send_when_ready(&blob).await => {}
            Some(Some(Err(error))) => return responses.finish(Err(error.into())),
            Some(None) => return responses.finish(Ok(())),
            // The client is gone.
            Some(Some(Ok(_))) | None => return,
        }
    }
}
