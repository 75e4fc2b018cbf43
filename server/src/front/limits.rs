//! The limits of the front, with reasons. Sizes are in bytes.

use std::time::Duration;

/// Unread data that one stream may send. Most requests are far smaller.
pub(super) const STREAM_WINDOW: u32 = 1024 * 1024;
/// Unread data that one connection may send.
pub(super) const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
pub(super) const MAX_FRAME: u32 = 64 * 1024;
/// Largest head of a request, as in Go's HTTP server.
pub(super) const MAX_HEADER_LIST: u32 = 1024 * 1024;
/// Decompressed messages that the calls of one connection may hold.
pub(super) const DECOMPRESSED: usize = 256 * 1024 * 1024;
/// How much an HTTP/2 connection reads at once.
pub(super) const READ_BYTES: usize = 128 * 1024;
/// How much of that it handles before its calls run. A call thus learns the length of a large
/// message before much of it is in a buffer that is too small.
pub(super) const READ_PIECE: usize = 16 * 1024;
/// How much an HTTP/2 connection reads and writes before the thread's other connections run.
pub(super) const TURN_BYTES: usize = 512 * 1024;
/// How many calls begin before those that have begun are polled. Their responses can then hold back
/// further requests.
pub(super) const CALLS_AT_ONCE: usize = 64;
/// Unsent data in a socket's buffer. A small message waits behind it, and by default Linux allows
/// 4 MiB. With 256 kB, large responses need more processor time.
#[cfg(target_os = "linux")]
pub(super) const UNSENT_BYTES: u32 = 1024 * 1024;
/// Time limit for the TLS handshake and the first bytes of a connection.
pub(super) const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);
/// Time limit for the header of an HTTP/1 request, and so for an idle connection.
pub(super) const HEADER_DEADLINE: Duration = Duration::from_secs(300);
/// Limits for discarding the rest of a request whose answer is ready: its size, the whole time, and
/// the time without data.
pub(super) const REST_BYTES: usize = 1024 * 1024 * 1024;
pub(super) const REST_DEADLINE: Duration = Duration::from_secs(60);
pub(super) const REST_IDLE: Duration = Duration::from_secs(5);
/// How long current calls may continue when the server stops.
pub(super) const STOP_GRACE: Duration = Duration::from_secs(1);
/// Accepted sockets waiting for their thread.
pub(super) const ACCEPTED_QUEUE: usize = 256;
/// Pause after a failed `accept`, because file descriptors are not available again at once.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
pub(super) const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
