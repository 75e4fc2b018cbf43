//! Continuous backups to a directory or an S3 bucket: periodic snapshots, and the commands applied
//! after them.
//!
//! `docs/backups.md` describes the files. A member runs a [`writer`]; `coracle utl backup` reads a
//! [`catalog`]. All calls block, so a member makes them on dedicated threads.

#![forbid(unsafe_code)]

pub mod catalog;
pub mod destination;
pub mod encoding;
pub mod format;
pub mod log_file;
pub mod problem;
pub mod succession;
pub mod time;
pub mod writer;
