//! File storage and logging on a native operating system, for the server and for `coracle utl`.

pub mod directory;
pub mod disk;
pub mod logging;
pub mod syncs;
