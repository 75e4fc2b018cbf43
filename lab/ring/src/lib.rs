//! The geometry of the ring of nodes: where nodes, labels and clients are, and how large.
//!
//! The crate has no dependencies, so that the site's build can use it without compiling the engine.
//!
//! | module | holds |
//! |---|---|
//! | [`geometry`] | the layout of a picture, and its inputs |
//! | [`arrangement`] | the search for the largest layout that fits |
//! | [`partition_line`] | the line between the groups of a partition |
//! | [`plane`] | points and rectangles |

#![forbid(unsafe_code)]

pub mod arrangement;
pub mod geometry;
pub mod partition_line;
pub mod plane;

/// The number of a node or of a client, as in the engine's protocol.
pub type NodeNumber = u8;
/// The number of the visitor's terminal.
pub const CLIENT: NodeNumber = 0;
