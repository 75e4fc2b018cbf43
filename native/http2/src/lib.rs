//! The server side of HTTP/2 (RFC 9113), sans-I/O: without sockets, clocks or threads.
//!
//! The host passes the client's bytes to [`Connection::receive`] and writes [`Connection::output`]
//! to its socket, batching many responses into one write. Requests come from
//! [`Connection::accept`]. The functions that read a request's body and write its response take its
//! [`StreamKey`]; those named `poll_…` wake the caller's task when they can continue.
//!
//! ```text
//! socket ──receive──► frames ► HPACK ► streams ──accept, poll_data──► host
//!        ◄──output─── frames ◄─────── streams ◄──reply, send_…──────
//! ```
//!
//! The crate is optimized for many small requests with nearly identical headers: a header block
//! that was seen before is not decoded again, and a small response is written directly into the
//! output. That is why it exists beside `h2`: a small unary call takes the server 0.7 µs with this
//! crate, and 7.9 µs with `h2` 0.4 (the median of three runs of `examples/versus_h2.rs` on a
//! 2.0 GHz Xeon). It also accepts any `:authority`, as Go does.
//!
//! Other data waits in its stream's queue, and moves to the output as the host drains it. The
//! output therefore stays short, and streams are interleaved round-robin, frame by frame.
//!
//! All per-client state is bounded ([`Config`]), and frames that make no progress are rate-limited.
//! For backpressure to work, the host must read the socket only while [`Connection::wants_read`] is
//! true, and wait for [`Connection::poll_ready`] between the chunks of a response.

mod backlog;
mod connection;
mod control;
mod error;
mod flood_limiter;
mod frame;
mod head;
mod hpack;
mod outgoing;
mod queue;
mod receive;
mod receive_buffer;
mod reset_limiter;
mod respond;
mod scheduler;
mod streams;

pub use self::connection::{Config, Connection, Request};
pub use self::error::{Reason, StreamClosedError};
pub use self::head::RequestHead;
pub use self::hpack::{HeaderBlock, HeaderFields};
pub use self::streams::StreamKey;

/// The client's connection preface (RFC 9113, 3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
