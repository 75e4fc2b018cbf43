//! The parts of the page. They read the state with [`crate::hooks::use_slice`] and act through
//! [`crate::hooks::Visitor`].

pub mod banners;
pub(crate) mod cells;
pub(crate) mod client_shape;
pub(crate) mod clients;
pub(crate) mod command;
pub(crate) mod consent;
pub mod dialog;
pub(crate) mod division;
pub(crate) mod dropdown;
pub(crate) mod explained;
pub mod header;
pub(crate) mod help;
pub mod icon;
pub(crate) mod link;
pub mod link_panel;
pub mod log_table;
pub(crate) mod message_panel;
pub(crate) mod node;
mod node_label;
pub mod node_menu;
pub(crate) mod node_panel;
pub(crate) mod node_select;
pub(crate) mod output;
pub mod popover;
pub(crate) mod progress;
pub(crate) mod replaying;
pub mod ring;
pub(crate) mod slider;
pub(crate) mod stage;
mod tally;
pub(crate) mod terminal;
mod terminal_queue;
mod terminal_run;
pub(crate) mod terminal_shape;
mod terminal_shell;
pub(crate) mod time_bar;
