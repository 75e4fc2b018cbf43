//! The open streams of a connection.

use std::collections::VecDeque;
use std::mem;
use std::task::{Context, Waker};

use crate::queue::SendQueue;
use crate::receive_buffer::ReceiveBuffer;

/// A handle to a stream. Once the stream has ended, lookups with its key fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamKey {
    pub(crate) id: u32,
    slot: u32,
}

/// How a response ends once its data is sent.
#[derive(Debug, Default)]
pub(crate) enum ResponseEnd {
    /// The host has not ended the response yet.
    #[default]
    Open,
    /// The response ends with END_STREAM on the last DATA frame.
    Data,
    /// The response ends with trailers. Contains their encoded header block.
    Trailers(Vec<u8>),
}

/// One request and its response.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The number of bytes by which the request's header list exceeds `LARGE_HEAD_THRESHOLD`.
    pub(crate) excess_header_bytes: usize,
    /// Whether the response headers were sent.
    pub(crate) has_response_started: bool,
    /// Whether the client has sent the whole request.
    pub(crate) has_request_ended: bool,
    /// Whether the rest of the request's body is discarded.
    pub(crate) discards_body: bool,
    pub(crate) unread: ReceiveBuffer,
    /// Remaining bytes of the request's body, if it has a `content-length`.
    pub(crate) content_remaining: Option<u64>,
    /// The receive window: how many bytes the client may still send.
    pub(crate) receive_window: i64,
    /// Bytes that the host has consumed, but that no WINDOW_UPDATE has returned to the client yet.
    pub(crate) credit: i64,
    /// The send window. Can become negative when the client reduces the initial window size.
    pub(crate) send_window: i64,
    pub(crate) queue: SendQueue,
    /// The bytes of the current message that the host has not queued yet.
    pub(crate) message_remaining: usize,
    pub(crate) end: ResponseEnd,
    /// Whether the stream is in the scheduler.
    pub(crate) is_scheduled: bool,
    pub(crate) reader: Option<Waker>,
    pub(crate) writer: Option<Waker>,
}

impl Stream {
    pub(crate) fn wake(&mut self) {
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

pub(crate) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// Stores the waker of the current task in `slot`.
pub(crate) fn register_waker(slot: &mut Option<Waker>, cx: &Context<'_>) {
    match slot {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *slot = Some(cx.waker().clone()),
    }
}

/// The open streams, indexed by ID and by key. IDs only grow, so the list of IDs is always sorted.
#[derive(Default)]
pub(crate) struct Streams {
    /// Each stream with its ID, which is 0 in a free slot.
    slots: Vec<(u32, Stream)>,
    free_slots: Vec<u32>,
    /// The ID and slot of each stream.
    ids: VecDeque<(u32, u32)>,
}

/// When the last stream ends, the slots are deallocated if there are more than this.
const MAX_IDLE_SLOTS: usize = 64;

impl Streams {
    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    /// Adds a stream whose ID is higher than all others.
    pub(crate) fn insert(&mut self, id: u32, stream: Stream) -> StreamKey {
        let slot = match self.free_slots.pop() {
            Some(slot) => {
                self.slots[slot as usize] = (id, stream);
                slot
            }
            None => {
                self.slots.push((id, stream));
                (self.slots.len() - 1) as u32
            }
        };
        self.ids.push_back((id, slot));
        StreamKey { id, slot }
    }

    pub(crate) fn find(&self, id: u32) -> Option<StreamKey> {
        let slot = self.index_of(id)?;
        Some(StreamKey { id, slot: self.ids[slot].1 })
    }

    pub(crate) fn get(&mut self, key: StreamKey) -> Option<&mut Stream> {
        let (id, stream) = self.slots.get_mut(key.slot as usize)?;
        (*id == key.id).then_some(stream)
    }

    pub(crate) fn remove(&mut self, key: StreamKey) -> Option<Stream> {
        self.get(key)?;
        self.ids.remove(self.index_of(key.id)?);
        let (_, stream) = mem::take(&mut self.slots[key.slot as usize]);
        self.free_slots.push(key.slot);
        if self.ids.is_empty() && self.slots.len() > MAX_IDLE_SLOTS {
            *self = Streams::default();
        }
        Some(stream)
    }

    pub(crate) fn keys(&self) -> Vec<StreamKey> {
        self.ids.iter().map(|(id, slot)| StreamKey { id: *id, slot: *slot }).collect()
    }

    fn index_of(&self, id: u32) -> Option<usize> {
        // Most frames belong to the newest stream.
        if self.ids.back().is_some_and(|(last, _)| *last == id) {
            return Some(self.ids.len() - 1);
        }
        self.ids.binary_search_by_key(&id, |(id, _)| *id).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_key_does_not_match_a_reused_slot() {
        let mut streams = Streams::default();
        let first = streams.insert(1, Stream::default());
        let second = streams.insert(5, Stream::default());
        assert!(streams.remove(first).is_some());
        assert!(streams.remove(first).is_none());
        let third = streams.insert(7, Stream::default());
        assert_eq!(third.slot, first.slot, "the slot is used again");
        assert!(streams.get(first).is_none());
        assert_eq!(
            [1, 3, 5, 7, 9].map(|id| streams.find(id)),
            [None, None, Some(second), Some(third), None]
        );
        assert_eq!(streams.keys(), [second, third]);
    }

    #[test]
    fn slots_are_freed_after_the_last_stream_is_removed() {
        let mut streams = Streams::default();
        let keys: Vec<_> = (0..1000).map(|id| streams.insert(id + 1, Stream::default())).collect();
        for key in keys {
            assert!(streams.remove(key).is_some());
        }
        assert_eq!((streams.len(), streams.slots.capacity()), (0, 0));
    }
}
