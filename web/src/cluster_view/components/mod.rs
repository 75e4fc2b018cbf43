//! The components that draw a cluster. They depend only on the cluster view.

pub mod chrome;
pub(crate) mod client_shape;
pub(crate) mod link;
pub mod link_panel;
pub mod log_table;
pub(crate) mod node;
pub(crate) mod node_label;
pub mod node_menu;
pub(crate) mod partition;
pub mod popover;
pub mod ring;
pub(crate) mod tally;
pub(crate) mod terminal_shape;
