//! Operating system facilities: file descriptors, sockets, ports and process statistics.

pub mod allocator;
pub mod descriptors;
pub mod ports;
pub mod private_files;
pub(crate) mod process;
pub mod sd_notify;
pub(crate) mod socket;
