//! Decides which stream sends the next frame of data.
//!
//! Streams take turns, one frame each. Those with little data, such as the answer to the renewal
//! of a lease, go first, so that their delay does not grow with the number of large responses.

use std::collections::VecDeque;

use crate::streams::StreamKey;

/// A stream with at most this much data goes first.
const SMALL: usize = 1024;
/// After this many small streams in a row, one of the others has its turn.
const MOST_OVERTAKERS: usize = 64;

/// The streams that have data, and room for it in their own window. It may also contain streams
/// that have ended since.
#[derive(Default)]
pub(crate) struct Scheduler {
    small: VecDeque<StreamKey>,
    large: VecDeque<StreamKey>,
    /// Small streams since the last turn of a large one.
    overtakers: usize,
}

impl Scheduler {
    pub(crate) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    /// Adds a stream that has `queued` bytes.
    pub(crate) fn push(&mut self, key: StreamKey, queued: usize) {
        if queued <= SMALL { &mut self.small } else { &mut self.large }.push_back(key);
    }

    /// The stream whose turn it is. `queued` tells how many bytes a stream has now.
    pub(crate) fn pop(&mut self, mut queued: impl FnMut(StreamKey) -> usize) -> Option<StreamKey> {
        while let Some(grown) = self.small.pop_front_if(|key| queued(*key) > SMALL) {
            self.large.push_back(grown);
        }
        if (self.overtakers < MOST_OVERTAKERS || self.large.is_empty())
            && let Some(key) = self.small.pop_front()
        {
            self.overtakers = self.overtakers.saturating_add(1);
            return Some(key);
        }
        self.overtakers = 0;
        self.large.pop_front()
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&StreamKey) -> bool) {
        self.small.retain(&mut keeps);
        self.large.retain(keeps);
    }
}
