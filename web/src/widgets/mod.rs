//! Controls that depend on none of the page's state.

pub(crate) mod cells;
pub mod dialog;
pub(crate) mod dropdown;
