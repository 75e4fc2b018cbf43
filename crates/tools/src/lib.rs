//! The commands of the binary `coracle` that run no member, and the client that they use.

pub mod client;
pub mod ctl;
pub mod tcp_gateway;
pub mod utl;
