//! Continuous backups: snapshots, and the commands since, in a folder or an S3 bucket.
//!
//! `docs/backups.md` describes the files. A member runs a [`writer`]; `coracle utl backup` reads a
//! [`catalog`]. All calls block, so a member makes them on threads that do nothing else.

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
