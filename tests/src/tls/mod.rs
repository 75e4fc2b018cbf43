//! Servers and clients that use TLS or unix sockets, for the TLS tests.
//!
//! [`pki`] creates a directory of certificates, and [`server`] starts a server with them.
//! [`client`] connects to it with `etcdctl`, `coracle ctl` and a plain TLS connection, and
//! [`channel`] with the generated clients.

pub mod channel;
pub mod client;
pub mod pki;
pub mod server;
