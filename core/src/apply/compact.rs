//! Compaction: removes the history below a revision (CMP-01).

use super::context::ApplyContext;
use super::header;
use crate::api::etcdserverpb::{CompactionRequest, CompactionResponse};
use crate::error::Error;

/// Applies a compaction. It takes effect immediately; [`Store::compact_step`](crate::mvcc::Store)
/// frees the space afterwards.
pub fn compact(
    context: &ApplyContext<'_>,
    request: &CompactionRequest,
) -> Result<CompactionResponse, Error> {
    context.store.compact(request.revision)?;
    Ok(CompactionResponse { header: header(context.store.current_revision()) })
}
