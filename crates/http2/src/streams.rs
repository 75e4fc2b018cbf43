//! The open streams of a connection.

use std::collections::VecDeque;
use std::mem;
use std::task::{Context, Waker};

use crate::queue::Queue;
use crate::unread::Unread;

/// Names a stream. After the stream has ended, the name finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamKey {
    pub(crate) id: u32,
    slot: u32,
}

/// How a response ends once its data is sent.
#[derive(Debug, Default)]
pub(crate) enum End {
    /// Not yet.
    #[default]
    Open,
    /// With the last data.
    Data,
    /// With trailers, an encoded header block.
    Trailers(Vec<u8>),
}

/// One request and its response.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// By how many bytes the request's head is larger than an ordinary one.
    pub(crate) head_excess: usize,
    /// Whether the head of the response was sent.
    pub(crate) has_response_begun: bool,
    /// Whether the client has sent everything.
    pub(crate) has_request_ended: bool,
    /// Whether the host reads no further data of the request.
    pub(crate) is_ignored: bool,
    pub(crate) unread: Unread,
    /// How much data the request still has, if it has announced it.
    pub(crate) content_left: Option<u64>,
    /// How much the client may still send.
    pub(crate) receive_window: i64,
    /// Data that the host has taken, and that the client may send again once it is told so.
    pub(crate) credit: i64,
    /// How much the client still accepts. Negative after it has reduced the initial window.
    pub(crate) send_window: i64,
    pub(crate) queue: Queue,
    /// The bytes of the current message that the host has not queued yet.
    pub(crate) message_left: usize,
    pub(crate) end: End,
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

/// Remembers the task to wake.
pub(crate) fn remember(place: &mut Option<Waker>, cx: &Context<'_>) {
    match place {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *place = Some(cx.waker().clone()),
    }
}

/// Streams by number and by key. Numbers only grow, so the list of numbers is always sorted.
#[derive(Default)]
pub(crate) struct Streams {
    /// Each with its number, which is 0 in free slots.
    slots: Vec<(u32, Stream)>,
    free: Vec<u32>,
    /// Number and slot of each stream.
    numbers: VecDeque<(u32, u32)>,
}

/// Free slots above this number are given back when no stream is left.
const KEEP_SLOTS: usize = 64;

impl Streams {
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// Adds a stream whose number is higher than all others.
    pub(crate) fn insert(&mut self, id: u32, stream: Stream) -> StreamKey {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize] = (id, stream);
                slot
            }
            None => {
                self.slots.push((id, stream));
                (self.slots.len() - 1) as u32
            }
        };
        self.numbers.push_back((id, slot));
        StreamKey { id, slot }
    }

    pub(crate) fn find(&self, id: u32) -> Option<StreamKey> {
        let place = self.place(id)?;
        Some(StreamKey { id, slot: self.numbers[place].1 })
    }

    pub(crate) fn get(&mut self, key: StreamKey) -> Option<&mut Stream> {
        let (id, stream) = self.slots.get_mut(key.slot as usize)?;
        (*id == key.id).then_some(stream)
    }

    pub(crate) fn remove(&mut self, key: StreamKey) -> Option<Stream> {
        self.get(key)?;
        self.numbers.remove(self.place(key.id)?);
        let (_, stream) = mem::take(&mut self.slots[key.slot as usize]);
        self.free.push(key.slot);
        if self.numbers.is_empty() && self.slots.len() > KEEP_SLOTS {
            *self = Streams::default();
        }
        Some(stream)
    }

    pub(crate) fn keys(&self) -> Vec<StreamKey> {
        self.numbers.iter().map(|(id, slot)| StreamKey { id: *id, slot: *slot }).collect()
    }

    fn place(&self, id: u32) -> Option<usize> {
        // Most frames belong to the newest stream.
        if self.numbers.back().is_some_and(|(last, _)| *last == id) {
            return Some(self.numbers.len() - 1);
        }
        self.numbers.binary_search_by_key(&id, |(id, _)| *id).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_finds_only_its_own_stream() {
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
    fn many_streams_leave_no_memory_behind() {
        let mut streams = Streams::default();
        let keys: Vec<_> = (0..1000).map(|id| streams.insert(id + 1, Stream::default())).collect();
        for key in keys {
            assert!(streams.remove(key).is_some());
        }
        assert_eq!((streams.len(), streams.slots.capacity()), (0, 0));
    }
}
