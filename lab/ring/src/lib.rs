//! The geometry of the ring of nodes: where nodes, labels and clients are, and how large.
//!
//! | picture | takes |
//! |---|---|
//! | the live one (`web/src/cluster_view`) | a [`geometry::Geometry`] for its viewport |
//! | the placeholder (`www/first-picture.js`) | a table of these, from `tests/first_picture.rs` |
//! | a question's still (`lab/lessons/src/pages`) | a [`circle::Circle`] of a fixed size |
//!
//! The crate has no dependencies, so that the site's build can use it without compiling the engine.
//!
//! | module | holds |
//! |---|---|
//! | [`geometry`] | the layout of a picture, and its inputs |
//! | [`arrangement`] | the search for the largest layout that fits |
//! | [`partition_line`] | the line between the groups of a partition |
//! | [`circle`] | the nodes' positions on a circle |
//! | [`face`] | the texts inside a node, and the terminal's icon |
//! | [`plane`] | points and rectangles |

#![forbid(unsafe_code)]

pub mod arrangement;
pub mod circle;
pub mod face;
pub mod geometry;
pub mod partition_line;
pub mod plane;

/// The number of a node or of a client, as in the engine's protocol.
pub type NodeNumber = u8;
/// The number of the visitor's terminal.
pub const CLIENT: NodeNumber = 0;
