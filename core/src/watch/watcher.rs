//! One watcher: its range, its options and its position.

use bytes::Bytes;

use crate::api::etcdserverpb::WatchCreateRequest;
use crate::api::etcdserverpb::watch_create_request::FilterType;
use crate::api::mvccpb::Event;
use crate::api::mvccpb::event::EventType;
use crate::key_range::KeyRange;

/// A watcher of a stream. While it is synced, its position is the stream's cursor.
#[derive(Clone)]
pub(super) struct Watcher {
    /// The client-visible watch ID.
    pub(super) id: i64,
    pub(super) range: KeyRange<Bytes>,
    /// The watcher's start revision or, while it is unsynced, the next revision that it needs.
    pub(super) next: i64,
    /// Whether the watcher has caught up, and so gets its events from the ring instead of the
    /// history.
    pub(super) synced: bool,
    /// The compact revision when the watcher was created. Events up to it get no previous values.
    pub(super) compacted: i64,
    /// No progress is reported below this revision (WATCH-03, etcd #20221).
    pub(super) progress_floor: i64,
    pub(super) progress_notify: bool,
    /// Whether no event was sent since the last tick of the progress timer.
    pub(super) is_idle: bool,
    pub(super) prev_kv: bool,
    pub(super) fragment: bool,
    no_put: bool,
    no_delete: bool,
}

impl Watcher {
    /// Creates the watcher for a request, given the store's compact and current revisions.
    pub(super) fn new(
        id: i64,
        range: KeyRange<Bytes>,
        request: &WatchCreateRequest,
        compacted: i64,
        current: i64,
    ) -> Watcher {
        let filtered = |kind: FilterType| request.filters.contains(&(kind as i32));
        let start = request.start_revision;
        Watcher {
            id,
            range,
            next: if start == 0 { current + 1 } else { start },
            synced: false,
            compacted,
            progress_floor: if start == 0 { current } else { start },
            progress_notify: request.progress_notify,
            is_idle: true,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
        }
    }

    /// The create request that would recreate this watcher.
    pub(super) fn to_request(&self) -> WatchCreateRequest {
        let (key, range_end) = match self.range.clone() {
            KeyRange::Key(key) => (key, Bytes::new()),
            KeyRange::Between(from, end) => (from, end),
            KeyRange::From(from) => (from, Bytes::from_static(b"\0")),
        };
        let filters = [(self.no_put, FilterType::Noput), (self.no_delete, FilterType::Nodelete)];
        WatchCreateRequest {
            key,
            range_end,
            // Without an explicit start revision, the progress floor is just before the first
            // revision.
            start_revision: if self.next > self.progress_floor { 0 } else { self.next },
            progress_notify: self.progress_notify,
            filters: filters.iter().filter(|it| it.0).map(|it| it.1 as i32).collect(),
            prev_kv: self.prev_kv,
            watch_id: self.id,
            fragment: self.fragment,
        }
    }

    pub(super) fn matches(&self, event: &Event) -> bool {
        event.kv.as_ref().is_some_and(|kv| self.range.contains(&kv.key))
            && self.passes_filters(event)
    }

    /// Whether `event` passes the filters. Its key is not checked.
    pub(super) fn passes_filters(&self, event: &Event) -> bool {
        match event.r#type() {
            EventType::Put => !self.no_put,
            EventType::Delete => !self.no_delete,
        }
    }
}
