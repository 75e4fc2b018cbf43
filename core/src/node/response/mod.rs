//! Long responses, and the memory budget that they share.

pub(super) mod budget;
pub(super) mod long;
