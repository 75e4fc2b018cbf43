//! Decompresses the messages of clients, with limits for memory and processor time (W-12).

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
pub(super) struct Gzip {
    /// Shared by the calls of a connection, with a permit for each decompressed byte.
    memory: Arc<Semaphore>,
    /// The permits for the latest message.
    held: Option<OwnedSemaphorePermit>,
}

impl Gzip {
    pub(super) fn new(memory: Arc<Semaphore>) -> Gzip {
        Gzip { memory, held: None }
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
        // Uses as much of the task's budget as reading the message from the socket would.
        for _ in 0..message.len() / limits::READ_PIECE {
            let Poll::Ready(budget) = poll_proceed(cx) else { break };
            budget.made_progress();
        }
        Poll::Ready(match read {
            Ok(length) if length <= limit => {
                self.hold(length).map(|()| message.into_boxed_slice().into())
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

    fn hold(&mut self, bytes: usize) -> Result<(), Status> {
        self.held = None;
        let permits = bytes.min(limits::DECOMPRESSED) as u32;
        let held = self.memory.clone().try_acquire_many_owned(permits).map_err(|_| {
            Status::new(Code::ResourceExhausted, "too much decompressed data on this connection")
        })?;
        self.held = Some(held);
        Ok(())
    }
}
