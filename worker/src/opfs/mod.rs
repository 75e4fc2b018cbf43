//! A disk in the browser's file system (OPFS). Its files survive a reload of the page.
//!
//! A node opens, creates and removes files synchronously. OPFS does this only asynchronously; only
//! reads and writes with an open *access handle* are synchronous. This module therefore opens a
//! pool of files before the node starts, and assigns a name to one of them when the node creates a
//! file. If few are free, it opens more between two steps of the node.
//!
//! ```text
//! coracle/                 the site's directory
//!   node-1/                a node's disk
//!     0, 1, 2, …           pooled files: one page of header, which holds the name, then the data
//! ```
//!
//! A handle cannot leave its thread, but [`Disk`](coracle_core::platform::Disk) requires `Send`.
//! The handles are therefore in a thread-local table, and disks and files hold only indexes into
//! it.

mod directory;
mod disk;
mod header;
mod pool;

pub(super) use directory::{Directory, root_dir, size};
pub(super) use disk::OpfsDisk;
pub(super) use header::split;
