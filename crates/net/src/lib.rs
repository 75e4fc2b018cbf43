//! The network below the native programs: the server, `ctl` and the TCP gateway.

pub mod dns;
pub mod socket;
pub mod srv;
pub mod tls;
pub mod urls;
