//! What the ring's layout ([`coracle_ring`]) needs from the cluster and from the visitor's strokes,
//! and the position of its popover.

pub(crate) mod groups;
pub(crate) mod placement;
pub(crate) mod stroke;

// The geometry does not depend on the engine, so it has its own constant for the terminal.
const _: () = assert!(coracle_ring::CLIENT == coracle_lab::protocol::CLIENT);
