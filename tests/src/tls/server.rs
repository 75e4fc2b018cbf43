//! A server whose client URL can have any scheme.

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::cluster::ServerKind;
use crate::member::Member;
use crate::subprocess::free_port;

/// A running server, which is killed when this value is dropped.
pub struct Server {
    /// `host:port`, or the path of the socket.
    pub address: String,
    pub member: Member,
    _dir: TempDir,
}

impl Server {
    /// Starts `kind` with a client URL of `scheme` (`both` means http and https), and waits until
    /// it is healthy. `flags` are separated by spaces; in them, `$STORE` stands for the data
    /// directory.
    pub fn start(kind: ServerKind, scheme: &str, flags: &str) -> Result<Server> {
        let dir = TempDir::with_prefix("coracle-tls-")?;
        let mut member = Member::new(kind, dir.path(), "one", &[])?;
        let address = match scheme {
            "unix" | "unixs" => dir.path().join("etcd.sock").to_string_lossy().into_owned(),
            _ => member.client_address(),
        };
        let url = match scheme {
            "both" => format!("http://{address},https://{address}"),
            _ => format!("{scheme}://{address}"),
        };
        member.health_address = format!("127.0.0.1:{}", free_port()?);
        // The advertised URL is left unchanged, because etcd 3.5 does not accept unix sockets
        // there.
        member.flags = vec![
            format!("--listen-client-urls={url}"),
            format!("--listen-metrics-urls=http://{}", member.health_address),
        ];
        let mut server = Server { address, member, _dir: dir };
        let flags = server.expand(flags);
        server.member.flags.extend(flags.split_whitespace().map(str::to_owned));
        server.member.start()?;
        server.member.wait_healthy()?;
        Ok(server)
    }

    /// `text` with `$STORE` replaced by the data directory.
    pub fn expand(&self, text: &str) -> String {
        text.replace("$STORE", &self.member.data_dir.to_string_lossy())
    }
}

/// Starts a server that is expected to reject its flags; returns its error message.
pub fn startup_error(kind: ServerKind, flags: &[&str]) -> Result<String> {
    let dir = TempDir::with_prefix("coracle-tls-")?;
    let mut member = Member::new(kind, dir.path(), "one", flags)?;
    member.client_url = format!("https://{}", member.client_address());
    member.start()?;
    ensure!(!member.wait_for_exit()?.success(), "it started with {flags:?}");
    Ok(member.log())
}
