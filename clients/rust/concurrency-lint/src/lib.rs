//! Compiles the source of `clients/rust/concurrency` inside the workspace, for clippy.
//!
//! That crate cannot be a workspace member, because it needs protoc. Checked as a project of its
//! own, it would compile a second copy of tokio, tonic and their macros.

#[cfg(feature = "protoc")]
#[path = "../../concurrency/src/lib.rs"]
mod source;

#[cfg(feature = "protoc")]
pub use source::*;
