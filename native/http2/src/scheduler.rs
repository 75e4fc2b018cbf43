//! Decides which stream sends the next frame of data.
//!
//! Streams are served round-robin, one frame each. Streams with little data, such as a lease
//! keep-alive response, have priority, so that their latency does not grow with the number of large
//! responses.

use std::collections::VecDeque;

use crate::streams::StreamKey;

/// A stream with at most this many queued bytes has priority.
const SMALL_STREAM_BYTES: usize = 1024;
/// After this many small streams in a row, a large stream is served, so that it does not starve.
const MAX_SMALL_STREAK: usize = 64;

/// The streams that have queued data and an open send window. May also contain streams that have
/// since ended.
#[derive(Default)]
pub(crate) struct Scheduler {
    small: VecDeque<StreamKey>,
    large: VecDeque<StreamKey>,
    /// Number of small streams served since the last large one.
    small_streak: usize,
}

impl Scheduler {
    pub(crate) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    /// Adds a stream that has `queued` bytes.
    pub(crate) fn push(&mut self, key: StreamKey, queued: usize) {
        if queued <= SMALL_STREAM_BYTES { &mut self.small } else { &mut self.large }.push_back(key);
    }

    /// The next stream to serve. `queued` returns a stream's current number of queued bytes.
    pub(crate) fn pop(&mut self, mut queued: impl FnMut(StreamKey) -> usize) -> Option<StreamKey> {
        while let Some(grown) = self.small.pop_front_if(|key| queued(*key) > SMALL_STREAM_BYTES) {
            self.large.push_back(grown);
        }
        if (self.small_streak < MAX_SMALL_STREAK || self.large.is_empty())
            && let Some(key) = self.small.pop_front()
        {
            self.small_streak = self.small_streak.saturating_add(1);
            return Some(key);
        }
        self.small_streak = 0;
        self.large.pop_front()
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&StreamKey) -> bool) {
        self.small.retain(&mut keeps);
        self.large.retain(keeps);
    }
}
