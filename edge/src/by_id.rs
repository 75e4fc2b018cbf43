//! Rejects requests that would open a second, empty store under the ID of an object.
//!
//! An object that forwards requests needs its name to find the store's members. If it was woken by
//! its ID, it forwards to the store whose name is that ID, which is where stores created with
//! `newUniqueId` before 0.6.0 are kept. But if that store has no data, the ID may instead have been
//! derived from a name, and the data is then in the store of that name (`js/identity.js`).

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::platform::Disk;

use crate::member::{Context, EdgeNode};

fn opened_by_id_error() -> Error {
    let text = "this object was opened by its ID, but a store with three members or \
                CORACLE_JURISDICTION is found by its name: open it with \
                connect(env.MEMBER.getByName(name)), or, if the ID is from newUniqueId(), with \
                connect(env.MEMBER.getByName(id.toString()))";
    Error::Other(Code::FailedPrecondition, text.to_owned())
}

/// Rejects the request if the store has no files. Call this before the member starts, which would
/// create the store.
pub(crate) fn require_files(context: &Context) -> Result<(), Error> {
    if context.disk.list().is_ok_and(|files| files.is_empty()) {
        Err(opened_by_id_error())
    } else {
        Ok(())
    }
}

/// Rejects the request if the store has no data. Before 0.6.0, a read by ID was enough to create
/// the store, so its files prove nothing.
pub(crate) async fn require_data(node: &EdgeNode) -> Result<(), Error> {
    if has_data(node) {
        return Ok(());
    }
    // This member may lag behind the others, so catch up with a linearizable read.
    let barrier = RangeRequest { key: vec![0].into(), count_only: true, ..RangeRequest::default() };
    node.range(&Caller::Internal, barrier).await?;
    if has_data(node) { Ok(()) } else { Err(opened_by_id_error()) }
}

/// Whether the store has ever had a key, a user or a role, or has a lease. The store revision and
/// the auth revision both start at 1.
fn has_data(node: &EdgeNode) -> bool {
    node.progress().revision > 1 || {
        let info = node.info();
        info.auth_revision > 1 || info.leases > 0
    }
}
