//! Copies one direction of a relayed connection, and delays or holds its bytes.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Duration, Instant, sleep_until};

/// One direction buffers at most this many reads of `READ_BYTES`, and then stops reading.
const QUEUE_CAPACITY: usize = 512;
pub(super) const READ_BYTES: usize = 16 << 10;

/// How the simulated network currently delivers bytes.
#[derive(Clone, Copy)]
pub(super) enum Delivery {
    Open {
        delay: Duration,
    },
    /// Bytes and the end of the stream are buffered but not delivered, as in a network partition.
    /// The connection fails once bytes have been held for `limit`.
    Held {
        limit: Option<Duration>,
    },
}

/// Copies `reader` to `writer` until it has forwarded the end of the stream. A change of `state`
/// also applies to bytes that are already queued.
pub(super) async fn forward<S>(
    mut reader: ReadHalf<'_>,
    mut writer: WriteHalf<'_>,
    mut state: watch::Receiver<S>,
    delivery: impl Fn(&S) -> Delivery,
) -> io::Result<()> {
    struct Chunk {
        read_at: Instant,
        /// The bytes read; empty at the end of the stream.
        bytes: Bytes,
    }
    let (queue, mut queued) = mpsc::channel(QUEUE_CAPACITY);
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let count = reader.read(&mut buffer).await.unwrap_or(0);
            let bytes = Bytes::copy_from_slice(&buffer[..count]);
            if queue.send(Chunk { read_at: Instant::now(), bytes }).await.is_err() || count == 0 {
                return Ok(());
            }
        }
    };
    let write = async move {
        while let Some(Chunk { read_at, bytes }) = queued.recv().await {
            loop {
                let current = delivery(&state.borrow_and_update());
                let due = match current {
                    Delivery::Open { delay } => Some(read_at + delay),
                    Delivery::Held { limit } => limit.map(|limit| read_at + limit),
                };
                match (current, due.is_some_and(|due| due <= Instant::now())) {
                    (Delivery::Open { .. }, true) => break,
                    (Delivery::Held { .. }, true) => return Err(io::ErrorKind::TimedOut.into()),
                    (_, false) => {}
                }
                tokio::select! {
                    () = sleep_until(due.unwrap_or(read_at)), if due.is_some() => {}
                    changed = state.changed() => changed.map_err(io::Error::other)?,
                }
            }
            writer.write_all(&bytes).await?;
        }
        writer.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
