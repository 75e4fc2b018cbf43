//! What the server needs from the operating system: descriptors, sockets, ports and statistics.

pub(crate) mod children;
pub mod descriptors;
pub(crate) mod ports;
pub(crate) mod process;
pub mod sd_notify;
pub(crate) mod socket;
