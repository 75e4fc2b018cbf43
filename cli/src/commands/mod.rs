//! The subcommands of `coracle` that do not run a server.

pub mod links;
pub mod outline;
pub mod restore;
pub mod suggestion;
