//! The server's half of HTTP/2 (RFC 9113), without sockets, clocks or threads.
//!
//! The host passes the client's bytes to [`Connection::receive`] and writes [`Connection::output`]
//! to its socket, once for many responses. Requests come from [`Connection::accept`]. The functions
//! that read a request's body and write its response take its [`StreamKey`]; those named `poll_…`
//! wake the caller's task when they can continue.
//!
//! ```text
//! socket ──receive──► frames ► HPACK ► streams ──accept, poll_data──► host
//!        ◄──output─── frames ◄─────── streams ◄──reply, send_…──────
//! ```
//!
//! It is made for many small requests with nearly equal heads: a header block that was seen before
//! is not decoded again, and a small response is written directly into the output.
//!
//! Other data waits in a queue of its stream, and moves to the output as the host writes it. The
//! output therefore stays short, and streams take turns in it frame by frame.
//!
//! Everything that a client can make the server keep has a limit ([`Config`]), and so have frames
//! without any progress. For this the host must read the socket only while
//! [`Connection::has_room`], and wait for [`Connection::poll_ready`] between the parts of a
//! response.

mod backlog;
mod cancellations;
mod connection;
mod control;
mod error;
mod frame;
mod head;
mod hpack;
mod nuisances;
mod outgoing;
mod queue;
mod receive;
mod respond;
mod scheduler;
mod streams;
mod unread;

pub use self::connection::{Config, Connection, Request};
pub use self::error::{Gone, Reason};
pub use self::head::Head;
pub use self::hpack::{Block, Fields};
pub use self::streams::StreamKey;

/// The first bytes of every connection (RFC 9113, 3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
