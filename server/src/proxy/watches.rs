//! Tracks the progress of each watcher of a stream, so that another member can resume it without
//! missing or duplicating events.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_api::error::Code;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use prost::Message;

use super::streams::ResumableStream;
use crate::front::call::{Status, decode};

/// The watch ID in the response to a progress request, meaning all watchers.
const ALL_WATCHERS: i64 = -1;

#[derive(Default)]
pub(super) struct WatchStreamState {
    open_watchers: BTreeMap<i64, Watcher>,
    /// The number of resumed watchers whose create response from the new member is still pending.
    /// Their requests are sent first, and a member responds in order.
    pending_resumes: usize,
    pending_creates: VecDeque<Watcher>,
    awaits_progress: bool,
    /// Whether a new member has rejected a watcher, usually because the token has expired.
    is_rejected: bool,
}

#[derive(Default)]
struct Watcher {
    /// The create request. Once the watcher is open, it has the watch ID and the next revision.
    request: WatchCreateRequest,
    wants_progress: bool,
    is_canceling: bool,
    /// Whether the client has received only some fragments of a revision.
    is_in_fragment: bool,
}

impl ResumableStream for WatchStreamState {
    fn on_request(&mut self, encoded: Bytes) -> Result<Bytes, Status> {
        match decode::<WatchRequest>(Bytes::copy_from_slice(&encoded))?.request_union {
            Some(RequestUnion::CreateRequest(mut request)) => {
                // Always request progress notifications. Otherwise the resume revision of a watcher
                // of idle keys would not advance, and could be compacted.
                let wants_progress = std::mem::replace(&mut request.progress_notify, true);
                self.pending_creates.push_back(Watcher {
                    request: request.clone(),
                    wants_progress,
                    ..Watcher::default()
                });
                return Ok(encode(RequestUnion::CreateRequest(request)));
            }
            Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: id })) => {
                let new =
                    self.pending_creates.iter_mut().find(|it| id != 0 && it.request.watch_id == id);
                self.open_watchers
                    .get_mut(&id)
                    .or(new)
                    .into_iter()
                    .for_each(|it| it.is_canceling = true);
            }
            Some(RequestUnion::ProgressRequest(_)) => self.awaits_progress = true,
            None => {}
        }
        Ok(encoded)
    }

    fn on_response(&mut self, encoded: Bytes) -> Result<Option<Bytes>, Status> {
        let response: WatchResponse = decode(encoded.clone())?;
        let (id, revision) =
            (response.watch_id, response.header.map_or(0, |header| header.revision));
        if response.created && self.pending_resumes > 0 {
            (self.pending_resumes, self.is_rejected) =
                (self.pending_resumes - 1, response.canceled);
            // If the resumed watcher is rejected, fail with `Unavailable`, so that the client opens
            // a new stream automatically.
            return if self.is_rejected {
                Err(Status::new(Code::Unavailable, response.cancel_reason))
            } else {
                Ok(None)
            };
        }
        if response.created {
            if let Some(mut watcher) =
                self.pending_creates.pop_front().filter(|_| !response.canceled)
            {
                watcher.request.watch_id = id;
                if watcher.request.start_revision == 0 {
                    watcher.request.start_revision = revision + 1;
                }
                self.open_watchers.insert(id, watcher);
            }
        } else if response.canceled {
            self.open_watchers.remove(&id);
        } else if id == ALL_WATCHERS {
            // Do not advance any watcher's revision: older etcd releases send this progress
            // notification while watchers are still catching up.
            self.awaits_progress = false;
        } else if let Some(Watcher { request, is_in_fragment, wants_progress, .. }) =
            self.open_watchers.get_mut(&id)
        {
            let last = response
                .events
                .last()
                .and_then(|event| event.kv.as_ref())
                .map_or(revision, |kv| kv.mod_revision);
            (request.start_revision, *is_in_fragment) =
                (request.start_revision.max(last + 1), response.fragment);
            return Ok((*wants_progress || !response.events.is_empty()).then_some(encoded));
        }
        Ok(Some(encoded))
    }

    fn resume(&mut self) -> Option<Vec<Bytes>> {
        if self.is_rejected || self.open_watchers.values().any(|watcher| watcher.is_in_fragment) {
            return None;
        }
        // Watch ID 0 cannot be requested explicitly. That watcher keeps its ID because it is
        // resumed first, and a member assigns 0 to the first watcher without an ID.
        self.pending_resumes = self.open_watchers.len();
        let mut requests = Vec::new();
        for Watcher { request, is_canceling, .. } in
            self.open_watchers.values().chain(&self.pending_creates)
        {
            requests.push(RequestUnion::CreateRequest(request.clone()));
            requests.extend(is_canceling.then_some(RequestUnion::CancelRequest(
                WatchCancelRequest { watch_id: request.watch_id },
            )));
        }
        requests.extend(
            self.awaits_progress.then_some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
        );
        Some(requests.into_iter().map(encode).collect())
    }
}

fn encode(request: RequestUnion) -> Bytes {
    WatchRequest { request_union: Some(request) }.encode_to_vec().into()
}
