//! Tracks the watchers of each watch stream.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_api::etcdserverpb::watch_create_request::FilterType;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};

use super::{History, Observation, RejectedWatch, RunId};
use crate::keys::KeyRange;
use crate::operations::decode;
use crate::record::{CallId, CallOutcome, Micros};

pub(crate) struct Watch {
    pub(crate) call: CallId,
    pub(crate) run: RunId,
    pub(crate) member: usize,
    pub(crate) range: KeyRange,
    pub(crate) request: WatchCreateRequest,
    pub(crate) requested_at: Micros,
    pub(crate) created_at: Micros,
    /// The first revision that the watch reports.
    pub(crate) start_revision: i64,
    /// The read of the whole range that preceded the watch request.
    pub(crate) baseline: Option<Observation>,
    /// The index of the run's previous watch of the same range.
    pub(crate) previous: Option<usize>,
    pub(crate) last_event_at: Option<Micros>,
    /// The newest revision that the member has reported on this watch.
    pub(crate) reached_revision: i64,
    pub(crate) end: Option<WatchEnd>,
}

#[derive(Clone)]
pub(crate) struct WatchEnd {
    pub(crate) at: Micros,
    pub(crate) cause: EndCause,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum EndCause {
    Client,
    Compacted,
    Severed,
    Failed(String),
}

impl Watch {
    pub(crate) fn passes_filters(&self, is_put: bool) -> bool {
        let filter = if is_put { FilterType::Noput } else { FilterType::Nodelete };
        !self.request.filters.contains(&filter.into())
    }

    /// How the watch ended, unless it is still open or the client cancelled it.
    pub(crate) fn failure(&self) -> Option<&WatchEnd> {
        self.end.as_ref().filter(|end| end.cause != EndCause::Client)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.failure().is_some_and(|end| end.cause == EndCause::Compacted)
    }

    pub(crate) fn is_open_at(&self, time: Micros) -> bool {
        self.created_at <= time && self.end.as_ref().is_none_or(|end| end.at > time)
    }
}

struct PendingCreate {
    at: Micros,
    request: WatchCreateRequest,
    baseline: Option<Observation>,
}

#[derive(Default)]
pub(super) struct WatchStream {
    /// Pending create requests. A member responds to them in order.
    pending_creates: VecDeque<PendingCreate>,
    /// The index of each open watch, by its ID.
    open: BTreeMap<i64, usize>,
}

impl History {
    pub(super) fn record_watch_request(&mut self, at: Micros, call: CallId, message: &Bytes) {
        let stream = self.streams.entry(call).or_default();
        match decode::<WatchRequest>(message).and_then(|request| request.request_union) {
            Some(RequestUnion::CreateRequest(request)) => {
                let range = KeyRange::new(&request.key, &request.range_end);
                let baseline = self.runs[self.calls[call].run].observations.covering_read(&range);
                stream.pending_creates.push_back(PendingCreate { at, request, baseline });
            }
            Some(RequestUnion::CancelRequest(request)) => {
                if let Some(index) = stream.open.remove(&request.watch_id) {
                    self.watches[index].end = Some(WatchEnd { at, cause: EndCause::Client });
                }
            }
            _ => {}
        }
    }

    pub(super) fn record_watch_response(&mut self, at: Micros, call: CallId, message: &Bytes) {
        let Some(response) = decode::<WatchResponse>(message) else { return };
        let stream = self.streams.entry(call).or_default();
        let (run_id, member) = (self.calls[call].run, self.calls[call].member);
        let run = &mut self.runs[run_id];
        let revision = response.header.unwrap_or_default().revision;
        if response.created && response.canceled {
            let reason = response.cancel_reason.clone();
            self.rejected_watches.push(RejectedWatch { at, call, reason });
        }
        if let Some(creation) =
            response.created.then(|| stream.pending_creates.pop_front()).flatten()
            && !response.canceled
        {
            let PendingCreate { at: requested_at, request, baseline } = creation;
            let range = KeyRange::new(&request.key, &request.range_end);
            stream.open.insert(response.watch_id, self.watches.len());
            let previous = run.latest_watches.insert(range.clone(), self.watches.len());
            self.watches.push(Watch {
                call,
                run: run_id,
                member,
                range,
                start_revision: if request.start_revision > 0 {
                    request.start_revision
                } else {
                    revision + 1
                },
                request,
                requested_at,
                created_at: at,
                baseline,
                previous,
                last_event_at: None,
                reached_revision: revision,
                end: None,
            });
        }
        // A response to a progress request concerns all watches of the stream.
        let concerned =
            stream.open.iter().filter(|(id, _)| [**id, -1].contains(&response.watch_id));
        for (_, &index) in concerned.filter(|_| !response.canceled) {
            let reached = &mut self.watches[index].reached_revision;
            *reached = revision.max(*reached);
        }
        let Some(&index) = stream.open.get(&response.watch_id) else { return };
        for kv in response.events.into_iter().filter_map(|event| event.kv) {
            let watch = &mut self.watches[index];
            watch.last_event_at = Some(at);
            watch.reached_revision = watch.reached_revision.max(kv.mod_revision);
            run.observations.record_event(
                kv.key,
                Observation { at, revision: kv.mod_revision, call, has_values: true },
            );
        }
        if response.canceled && !response.created {
            stream.open.remove(&response.watch_id);
            let cause = match response.compact_revision {
                0 => EndCause::Failed(response.cancel_reason),
                _ => EndCause::Compacted,
            };
            self.watches[index].end = Some(WatchEnd { at, cause });
        }
    }

    pub(super) fn end_stream(&mut self, at: Micros, call: CallId, outcome: &CallOutcome) {
        let cause = match outcome {
            CallOutcome::Finished | CallOutcome::Cancelled => EndCause::Client,
            CallOutcome::Severed => EndCause::Severed,
            CallOutcome::Failed(error) => EndCause::Failed(error.clone()),
        };
        for index in self.streams.remove(&call).into_iter().flat_map(|it| it.open.into_values()) {
            self.watches[index].end = Some(WatchEnd { at, cause: cause.clone() });
        }
    }
}
