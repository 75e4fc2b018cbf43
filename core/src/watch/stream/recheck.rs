//! Cancels the watchers whose permission was removed, in steps, while their stream holds back its
//! events. WATCH-17.

use super::{WatchStream, reply};
use crate::api::etcdserverpb::WatchResponse;
use crate::key_range::KeyRange;

/// How many watchers one step checks. Cancelling all of them takes about a millisecond.
const WATCHERS_PER_STEP: usize = 512;

type RangePredicate = Box<dyn Fn(&KeyRange<&[u8]>) -> bool + Send + Sync>;

/// A recheck in progress.
pub(super) struct Recheck {
    may_read: RangePredicate,
    cancel_reason: String,
    /// The serials of the watchers that remain. Later ones were checked when they were created.
    serials: std::ops::Range<u64>,
}

impl WatchStream {
    /// Whether access may have been removed since the last call that returned true. The caller must
    /// then read the current permissions, and [restrict](Self::restrict) the stream if they have
    /// changed. A stream sends no events while this would return true.
    pub fn take_access_change(&mut self) -> bool {
        let changes = Some(self.hub.access_changes());
        self.recheck.is_none() && std::mem::replace(&mut self.access_changes, changes) != changes
    }

    /// Cancels the watchers whose range fails `may_read`, before another event is sent.
    pub fn restrict(&mut self, may_read: RangePredicate, cancel_reason: String) {
        self.recheck = Some(Recheck { may_read, cancel_reason, serials: 0..self.next_serial });
    }

    /// Does one step of a recheck, if one is in progress. Returns whether events may be sent.
    pub(super) fn continue_recheck(&mut self) -> bool {
        if let Some(mut recheck) = self.recheck.take() {
            let mut watchers = self.watchers.range(recheck.serials.clone());
            let step = watchers.by_ref().take(WATCHERS_PER_STEP);
            let denied = step.filter(|(_, watcher)| !(recheck.may_read)(&watcher.range.borrowed()));
            let denied: Vec<_> = denied.map(|(serial, watcher)| (*serial, watcher.id)).collect();
            let next = watchers.next().map(|(serial, _)| *serial);
            let current = self.hub.history.current_revision();
            for (serial, id) in denied {
                self.remove(serial);
                let cancel_reason = recheck.cancel_reason.clone();
                let response =
                    WatchResponse { canceled: true, cancel_reason, ..reply(current, id) };
                self.replies.push_back(response);
            }
            if let Some(next) = next {
                recheck.serials.start = next;
                self.recheck = Some(recheck);
            }
        }
        self.recheck.is_none() && self.access_changes == Some(self.hub.access_changes())
    }
}
