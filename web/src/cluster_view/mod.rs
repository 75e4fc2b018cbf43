//! The cluster view.

pub(crate) mod cluster;
pub mod components;
pub(crate) mod keys;
pub(crate) mod layout;
pub mod live;
pub(crate) mod log_sheet;
pub(crate) mod notices;
pub(crate) mod selection;
