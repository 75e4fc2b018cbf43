//! KV.RangeStream: a range of any length, sent in chunks as fast as the client reads them. RS-01.

use std::sync::Arc;

use super::kv::KvService;
use crate::api::identity::Identity;
use crate::api::{etcdserverpb as pb, validate};
use crate::auth::Caller;
use crate::error::Error;
use crate::key_range::KeyRange;
use crate::mvcc::RangeCursor;
use crate::trace::Event;

/// A streamed range. The store is read only as fast as the client consumes the messages.
pub struct NodeRangeStream {
    kv: Arc<KvService>,
    cursor: RangeCursor,
    /// The caller's identity; `None` after an error, which ends the stream.
    identity: Option<Identity>,
}

impl KvService {
    /// KV.RangeStream: the whole range is read at the store's current revision.
    pub async fn range_stream(
        self: &Arc<Self>,
        by: &Caller,
        request: pb::RangeRequest,
    ) -> Result<NodeRangeStream, Error> {
        self.range_stream_with_size(by, request, self.config.max_request_bytes).await
    }

    /// Like [`KvService::range_stream`], with messages of about `piece_bytes` bytes each.
    pub async fn range_stream_with_size(
        self: &Arc<Self>,
        by: &Caller,
        request: pb::RangeRequest,
        piece_bytes: usize,
    ) -> Result<NodeRangeStream, Error> {
        validate::check_range(&request)?;
        validate::check_range_stream(&request)?;
        if !request.serializable {
            self.router.linearize(request.revision).await?;
        }
        let who = self.authenticator.identify(by).await?;
        self.auth.check_read(&who, &KeyRange::new(&request.key, &request.range_end))?;
        let serializable = request.serializable;
        let cursor = RangeCursor::open(&self.store, request, piece_bytes)?;
        // Permissions may have changed between the check and the opening of the cursor.
        self.auth.check_unchanged(&who)?;
        let revision = cursor.current_revision();
        self.trace.emit(|| Event::Read { serializable, revision });
        Ok(NodeRangeStream { kv: self.clone(), cursor, identity: Some(who) })
    }
}

impl NodeRangeStream {
    /// The header of the last message.
    pub fn header(&self) -> pb::ResponseHeader {
        self.kv.headers.at_revision(self.cursor.current_revision())
    }

    /// The next message of the stream; `None` after the last one or an error.
    #[allow(clippy::should_implement_trait)] // The other streams have an asynchronous `next`.
    pub fn next(&mut self) -> Option<Result<pb::RangeStreamResponse, Error>> {
        let who = self.identity.as_ref()?;
        let result = self.cursor.next(&self.kv.store)?;
        // As for every read, the permissions are checked again afterwards. AUTH-07.
        let permitted = self.kv.auth.check_unchanged(who);
        let piece = self.kv.failure_policy.or_stop(result).and_then(|piece| piece);
        let piece = permitted.and(piece).map(|mut piece| {
            piece.header = piece.header.map(|header| self.kv.headers.at_revision(header.revision));
            pb::RangeStreamResponse { range_response: Some(piece) }
        });
        if piece.is_err() {
            self.identity = None;
        }
        Some(piece)
    }
}
