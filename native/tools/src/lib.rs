//! The subcommands of the `coracle` binary that do not run a member, and the client that they use.

pub mod client;
pub mod ctl;
pub mod supervision;
pub mod tcp_gateway;
pub mod utl;
