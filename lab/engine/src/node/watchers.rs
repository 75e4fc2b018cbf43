//! Tracks which client watches which keys, for queries.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};

use super::SharedState;
use crate::protocol::NodeNumber;
use crate::protocol::queries::Watch;

/// The watchers of one stream. They are removed when the stream ends.
pub(super) struct Watchers {
    shared: Arc<SharedState>,
    client: NodeNumber,
    call: u64,
    /// Create requests that have no response yet. Responses arrive in the same order.
    pending_creates: VecDeque<Watch>,
}

impl Watchers {
    pub(super) fn new(shared: Arc<SharedState>, client: NodeNumber, call: u64) -> Watchers {
        Watchers { shared, client, call, pending_creates: VecDeque::new() }
    }

    pub(super) fn on_request(&mut self, request: &WatchRequest) {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            self.pending_creates.push_back(Watch {
                client: self.client,
                key: create.key.to_vec(),
                range_end: create.range_end.to_vec(),
                next_revision: create.start_revision,
            });
        }
    }

    pub(super) fn on_response(&mut self, response: &WatchResponse) {
        let pending = if response.created { self.pending_creates.pop_front() } else { None };
        let next = response.header.as_ref().map_or(0, |header| header.revision) + 1;
        let key = (self.client, self.call, response.watch_id);
        let watches = &mut self.shared.lock().watches;
        if response.canceled {
            watches.remove(&key);
        } else if let Some(mut watch) = pending {
            if watch.next_revision == 0 {
                watch.next_revision = next;
            }
            watches.insert(key, watch);
        } else if let Some(watch) = watches.get_mut(&key) {
            // A progress notification, which has no events, also implies that all earlier events
            // were sent.
            watch.next_revision = watch.next_revision.max(next);
        }
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        let (client, call) = (self.client, self.call);
        self.shared.lock().watches.retain(|(of, stream, _), _| (*of, *stream) != (client, call));
    }
}
