//! A member's files and logs on an operating system, for the server and for `coracle utl`.

pub mod directory;
pub mod disk;
pub mod logging;
pub mod syncs;
