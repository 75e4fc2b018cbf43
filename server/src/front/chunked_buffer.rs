//! Encodes a message without copying its large values.

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// A field of at least this size becomes its own chunk instead of being copied.
const MIN_SHARED_BYTES: usize = 4 * 1024;
/// The size of the buffers into which all other bytes are copied.
const COPY_BUFFER_BYTES: usize = 32 * 1024;

/// A buffer that keeps references to large [`Bytes`], and copies everything else.
#[derive(Default)]
pub(super) struct ChunkedBuffer {
    full_chunks: Vec<Bytes>,
    current_chunk: BytesMut,
}

impl ChunkedBuffer {
    /// Returns all chunks in order.
    pub(super) fn finish(self) -> impl Iterator<Item = Bytes> {
        self.full_chunks.into_iter().chain([self.current_chunk.into()])
    }
}

// SAFETY: the three required methods delegate to the `BytesMut` of the current chunk.
unsafe impl BufMut for ChunkedBuffer {
    fn remaining_mut(&self) -> usize {
        self.current_chunk.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller has initialised `count` bytes of the current chunk's spare capacity.
        unsafe { self.current_chunk.advance_mut(count) };
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.current_chunk.chunk_mut()
    }

    fn put_slice(&mut self, bytes: &[u8]) {
        self.current_chunk.extend_from_slice(bytes);
    }

    /// prost passes each field of the type [`Bytes`] to this method.
    fn put<T: Buf>(&mut self, mut field: T) {
        if field.remaining() >= MIN_SHARED_BYTES {
            self.full_chunks.push(self.current_chunk.split().freeze());
            return self.full_chunks.push(field.copy_to_bytes(field.remaining()));
        }
        // Start a new chunk, because growing a large one would copy it.
        if self.current_chunk.len() >= MIN_SHARED_BYTES
            && self.current_chunk.spare_capacity_mut().len() < MIN_SHARED_BYTES
        {
            let next = BytesMut::with_capacity(COPY_BUFFER_BYTES);
            self.full_chunks.push(std::mem::replace(&mut self.current_chunk, next).into());
        }
        self.current_chunk.put(field);
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::api::etcdserverpb::RangeResponse;
    use coracle_core::api::mvccpb::KeyValue;
    use prost::Message;

    use super::*;

    #[test]
    fn chunks_concatenate_to_the_encoding_and_share_large_values() {
        let large = Bytes::from(vec![7; 100_000]);
        let values = (0..500).map(|number| large.slice(..number * 10)).chain([large.clone()]);
        let kvs = values.map(|value| KeyValue { value, lease: 5, ..KeyValue::default() }).collect();
        let message = RangeResponse { kvs, count: 501, ..RangeResponse::default() };
        let mut chunks = ChunkedBuffer::default();
        message.encode(&mut chunks).unwrap();
        let chunks: Vec<Bytes> = chunks.finish().collect();
        assert_eq!(chunks.concat(), message.encode_to_vec());
        assert_eq!(chunks.iter().filter(|chunk| chunk.as_ptr() == large.as_ptr()).count(), 91);
    }
}
