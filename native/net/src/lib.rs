//! Networking for the native programs: the server, `ctl` and the TCP gateway.

pub mod dial;
pub mod dns;
pub mod socket;
pub mod srv;
pub mod tls;
pub mod urls;

/// This machine's hostname; empty if it has none.
pub fn host_name() -> String {
    dns_lookup::get_hostname().unwrap_or_default()
}
