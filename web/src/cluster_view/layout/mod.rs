//! The geometry of the ring and its popover.

pub(crate) mod arrangement;
pub(crate) mod geometry;
pub(crate) mod groups;
pub(crate) mod partition_line;
pub(crate) mod placement;
pub(crate) mod stroke;
