//! The parts that the classroom and the laboratory share. They read the state with
//! [`crate::control::use_slice`] and act through [`crate::control::Controller`].

pub(crate) mod banners;
pub(crate) mod clients;
pub(crate) mod command;
pub(crate) mod command_trace;
pub(crate) mod confirm_loss;
pub(crate) mod help;
pub(crate) mod logs;
pub(crate) mod message_panel;
pub(crate) mod nav_links;
pub(crate) mod node_panel;
pub(crate) mod node_select;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod replaying;
pub(crate) mod slider;
pub(crate) mod symbol_legend;
pub(crate) mod terminal;
mod terminal_queue;
mod terminal_run;
mod terminal_shell;
pub(crate) mod time_bar;
pub(crate) mod tooltips;
