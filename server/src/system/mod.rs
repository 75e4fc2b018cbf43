//! Operating system facilities: file descriptors, sockets, ports and process statistics.

pub(crate) mod allocator;
pub(crate) mod children;
pub mod descriptors;
pub(crate) mod ports;
pub(crate) mod private_files;
pub(crate) mod process;
pub mod sd_notify;
pub(crate) mod socket;
