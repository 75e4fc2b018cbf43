//! Tells systemd that the server is ready (sd_notify(3)).
//!
//! The crate `sd-notify` offers no send timeout, and a full socket must not hold up a member.

use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Timeout for a send, in case the service manager does not read its socket.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends `READY=1` to the socket in `NOTIFY_SOCKET`. As in etcd, a line is logged before and after,
/// even without such a socket, because start scripts wait for the second line.
pub fn notify_ready() {
    tracing::info!("notifying init daemon");
    let socket = std::env::var_os("NOTIFY_SOCKET");
    match socket.map_or(Ok(()), |socket| send(&socket, b"READY=1")) {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify init daemon of readiness"),
    }
}

/// Sets the text that `systemctl status` shows. A failure is ignored, because the log has the same
/// information.
pub(crate) fn notify_status(text: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET") {
        _ = send(&socket, format!("STATUS={text}").as_bytes());
    }
}

/// Sends `message` to `socket`. A name that starts with `@` is a Linux abstract socket, which has
/// no file.
fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message, &address).map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn fs_02_readiness_is_sent_to_sockets_of_both_kinds() {
        let name = format!("coracle-notify-{}", std::process::id());
        let path = std::env::temp_dir().join(&name);
        _ = std::fs::remove_file(&path);
        let abstracted = SocketAddr::from_abstract_name(&name).unwrap();
        for (address, socket_name) in [
            (SocketAddr::from_pathname(&path).unwrap(), path.clone().into_os_string()),
            (abstracted, format!("@{name}").into()),
        ] {
            let socket = UnixDatagram::bind_addr(&address).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            send(&socket_name, b"READY=1").unwrap();
            let mut buffer = [0; 64];
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"READY=1");
        }
        std::fs::remove_file(&path).unwrap();
        assert!(send(OsStr::new("/nonexistent/socket"), b"READY=1").is_err());
    }
}
