//! Rejects requests that would open a second, empty store under the ID of an object.
//!
//! An object that forwards requests needs its name to find the store's members. If it was woken by
//! its ID, it forwards to the store whose name is that ID, which is where stores created with
//! `newUniqueId` before 0.6.0 are kept. But if that store has no data, the ID may instead have been
//! derived from a name, and the data is then in the store of that name (`js/identity.js`).

use coracle_core::error::{Code, Error};

use crate::context::Context;
use crate::node::EdgeNode;
use crate::usage;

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
    if context.disk.is_blank() { Err(opened_by_id_error()) } else { Ok(()) }
}

/// Rejects the request if the store has no data. Before 0.6.0, a read by ID was enough to create
/// the store, so its files prove nothing.
pub(crate) async fn require_data(node: &EdgeNode) -> Result<(), Error> {
    if usage::has_data(node).await? { Ok(()) } else { Err(opened_by_id_error()) }
}
