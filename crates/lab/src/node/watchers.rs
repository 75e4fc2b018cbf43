//! Stores which client watches which keys, for looks.

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};

use super::Shared;
use crate::looks::Watch;
use crate::protocol::NodeNumber;

/// The watchers of one stream. They are removed when the stream ends.
pub(super) struct Watchers {
    shared: Arc<Shared>,
    client: NodeNumber,
    call: u64,
    /// Requests without a response. Responses arrive in the same order.
    asked: VecDeque<Watch>,
}

impl Watchers {
    pub(super) fn new(shared: Arc<Shared>, client: NodeNumber, call: u64) -> Watchers {
        Watchers { shared, client, call, asked: VecDeque::new() }
    }

    pub(super) fn asked(&mut self, request: &WatchRequest) {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            self.asked.push_back(Watch {
                client: self.client,
                key: create.key.to_vec(),
                range_end: create.range_end.to_vec(),
                next_revision: create.start_revision,
            });
        }
    }

    pub(super) fn answered(&mut self, response: &WatchResponse) {
        let asked = if response.created { self.asked.pop_front() } else { None };
        let next = response.header.as_ref().map_or(0, |header| header.revision) + 1;
        let place = (self.client, self.call, response.watch_id);
        let watches = &mut self.shared.lock().watches;
        if response.canceled {
            watches.remove(&place);
        } else if let Some(mut watch) = asked {
            if watch.next_revision == 0 {
                watch.next_revision = next;
            }
            watches.insert(place, watch);
        } else if let Some(watch) = watches.get_mut(&place) {
            // A response without events also reports that all earlier events were sent.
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
