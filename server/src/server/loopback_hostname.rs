//! Detects URLs whose host name resolves to a loopback address on this machine.
//!
//! Debian and Ubuntu map a machine's own host name to 127.0.1.1 in `/etc/hosts`. The other members
//! resolve it to the real address, so a local connection attempt does not show whether they can
//! connect.

use std::net::IpAddr;

use coracle_net::dns::lookup_host;
use coracle_net::urls::{Address, Url};

/// Whether `url` has a host name that resolves to a loopback address on this machine, and one of
/// `listeners` has its port and scheme.
pub(super) async fn is_served_under_loopback_name(url: &Url, listeners: &[Url]) -> bool {
    let Address::Tcp { host, port } = &url.address else { return false };
    let has_port = |listener: &Url| {
        listener.secure == url.secure
            && matches!(&listener.address, Address::Tcp { port: own, .. } if own == port)
    };
    let is_name = host != "localhost" && host.parse::<IpAddr>().is_err();
    is_name
        && listeners.iter().any(has_port)
        && lookup_host(host, *port)
            .await
            .is_ok_and(|all| all.iter().any(|it| it.ip().is_loopback()))
}
