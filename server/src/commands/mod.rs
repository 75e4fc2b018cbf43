//! The subcommands of `coracle` that serve nothing.

pub mod links;
pub mod outline;
pub mod restore;
pub mod suggestion;
