//! Size limits and timeouts for client connections, with their reasons. Sizes are in bytes.

use std::time::Duration;

/// The flow-control window of one stream. Most requests are far smaller.
pub(super) const STREAM_WINDOW: u32 = 1024 * 1024;
/// The flow-control window of one connection.
pub(super) const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
pub(super) const MAX_FRAME_BYTES: u32 = 64 * 1024;
/// Maximum size of a request's headers, as in Go's HTTP server.
pub(super) const MAX_HEADER_LIST: u32 = 1024 * 1024;
/// Maximum total size of the decompressed messages held by one connection's calls.
pub(super) const MAX_DECOMPRESSED_BYTES: usize = 256 * 1024 * 1024;
/// How much an HTTP/2 connection reads at once.
pub(super) const READ_BYTES: usize = 128 * 1024;
/// Number of bytes of a read that are processed before the calls are polled. This lets a call see a
/// large message's length prefix and reserve a large enough buffer before most of the message is
/// copied.
pub(super) const READ_CHUNK_BYTES: usize = 16 * 1024;
/// How much an HTTP/2 connection reads and writes before yielding to the thread's other
/// connections.
pub(super) const IO_BUDGET_BYTES: usize = 512 * 1024;
/// Maximum number of new calls that are started before they are polled, so that their responses can
/// apply backpressure to further requests.
pub(super) const CALL_BATCH_SIZE: usize = 64;
/// Maximum unsent data in a socket's send buffer. A small message is delayed by all data queued
/// before it, and Linux allows 4 MiB by default. With a limit of 256 kB, large responses cost more
/// CPU time.
#[cfg(target_os = "linux")]
pub(super) const MAX_UNSENT_BYTES: u32 = 1024 * 1024;
/// Timeout for the TLS handshake and the first bytes of a connection.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the headers of an HTTP/1 request, and therefore also the idle timeout.
pub(super) const HEADER_TIMEOUT: Duration = Duration::from_mins(5);
/// Limits on draining the unread request body once the response is ready: its size, the total
/// timeout, and the idle timeout.
pub(super) const MAX_DRAIN_BYTES: usize = 1024 * 1024 * 1024;
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long in-flight calls may continue when the server stops.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(1);
/// Capacity of each front thread's queue of accepted sockets.
pub(super) const ACCEPT_QUEUE_CAPACITY: usize = 256;
/// Backoff after a failed `accept`, because file descriptors do not become available immediately.
pub(super) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
pub(super) const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
