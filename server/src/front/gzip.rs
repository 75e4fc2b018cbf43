//! Decompresses client messages, with limits on memory and CPU time (W-12).

use std::io::Read;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use coracle_core::error::Code;
use flate2::bufread::MultiGzDecoder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::coop::poll_proceed;

use super::call::Status;
use super::limits;

/// The decompressor of one call.
pub(super) struct GzipDecoder {
    /// The memory budget shared by a connection's calls, with one permit per decompressed byte.
    memory: Arc<Semaphore>,
    /// The permits for the latest message.
    permits: Option<OwnedSemaphorePermit>,
}

impl GzipDecoder {
    pub(super) fn new(memory: Arc<Semaphore>) -> GzipDecoder {
        GzipDecoder { memory, permits: None }
    }

    /// Decompresses a message to at most `limit` bytes. Pending if other connections of the thread
    /// should run first.
    pub(super) fn poll_decompress(
        &mut self,
        cx: &mut Context<'_>,
        compressed: &[u8],
        limit: usize,
    ) -> Poll<Result<Bytes, Status>> {
        ready!(poll_proceed(cx)).made_progress();
        let mut message = Vec::new();
        let read = MultiGzDecoder::new(compressed).take(limit as u64 + 1).read_to_end(&mut message);
        // Consume as much of tokio's task budget as reading the message from the socket would.
        for _ in 0..message.len() / limits::READ_CHUNK_BYTES {
            let Poll::Ready(budget) = poll_proceed(cx) else { break };
            budget.made_progress();
        }
        Poll::Ready(match read {
            Ok(length) if length <= limit => {
                self.reserve_memory(length).map(|()| message.into_boxed_slice().into())
            }
            Ok(_) => {
                let text = "grpc: received message after decompression larger than max";
                Err(Status::new(Code::ResourceExhausted, format!("{text} {limit}")))
            }
            Err(error) => {
                let text = format!("grpc: failed to decompress the message: {error}");
                Err(Status::new(Code::Internal, text))
            }
        })
    }

    fn reserve_memory(&mut self, bytes: usize) -> Result<(), Status> {
        self.permits = None;
        let permits = bytes.min(limits::MAX_DECOMPRESSED_BYTES) as u32;
        let held = self.memory.clone().try_acquire_many_owned(permits).map_err(|_| {
            Status::new(Code::ResourceExhausted, "too much decompressed data on this connection")
        })?;
        self.permits = Some(held);
        Ok(())
    }
}
