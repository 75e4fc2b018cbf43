//! The components that draw a cluster. They read only its view.

pub mod chrome;
pub(crate) mod client_shape;
pub(crate) mod division;
pub(crate) mod link;
pub mod link_panel;
pub mod log_table;
pub(crate) mod node;
pub(crate) mod node_label;
pub mod node_menu;
pub mod popover;
pub mod ring;
pub(crate) mod tally;
pub(crate) mod terminal_shape;
