//! Tracks whether a store has data, and keeps an empty store from standing in for a full one.
//!
//! The number of members and the jurisdiction select a store's objects, so a change of either leads
//! to other objects. Those ask the former ones whether they have data (`js/layouts.js`). The former
//! members no longer run, so each member keeps the answer in a metadata entry.

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};

use crate::context::Context;
use crate::disk::RowStore;
use crate::node::EdgeNode;

const METADATA_KEY: &str = "usage";

/// The stored answer, which `js/layouts.js` reads as one byte. Releases up to 0.7.0 stored none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Unused = 0,
    /// The store has had data, or was restored. Only its deletion ends this state.
    Used = 1,
}

impl Usage {
    pub(crate) fn read(rows: &dyn RowStore) -> Option<Usage> {
        let is_unused = rows.read_metadata(METADATA_KEY)? == [Usage::Unused as u8];
        Some(if is_unused { Usage::Unused } else { Usage::Used })
    }

    pub(crate) fn write(self, rows: &dyn RowStore) {
        rows.write_metadata(METADATA_KEY, &[self as u8]);
    }

    /// The usage according to this member. Without a leader, it may not have replayed its log yet.
    pub(crate) fn of(node: &EdgeNode) -> Option<Usage> {
        match has_applied_data(node) {
            true => Some(Usage::Used),
            false => node.has_leader().then_some(Usage::Unused),
        }
    }
}

/// Whether the store has ever had a key, a user or a role, or has a lease.
pub(crate) async fn has_data(node: &EdgeNode) -> Result<bool, Error> {
    if has_applied_data(node) {
        return Ok(true);
    }
    // This member may lag behind the others, so catch up with a linearizable read.
    let barrier = RangeRequest { key: vec![0].into(), count_only: true, ..RangeRequest::default() };
    node.range(&Caller::Internal, barrier).await?;
    Ok(has_applied_data(node))
}

/// The store revision and the auth revision both start at 1.
fn has_applied_data(node: &EdgeNode) -> bool {
    node.progress().revision > 1 || {
        let info = node.info();
        info.auth_revision > 1 || info.leases > 0
    }
}

/// Rejects a request with `reason` unless the store has data. It never creates the store.
pub(crate) async fn require_data(context: &Context, reason: &str) -> Result<(), Error> {
    match !context.disk.is_blank() && has_data(&*context.node().await?).await? {
        true => Ok(()),
        false => Err(Error::Other(Code::FailedPrecondition, reason.to_owned())),
    }
}
