//! A server whose client URL has any scheme.

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::cluster::Kind;
use crate::member::Member;
use crate::running::free_port;

/// A running server, which is killed when this value is dropped.
pub struct Server {
    /// `host:port`, or the path of the socket.
    pub address: String,
    pub member: Member,
    _folder: TempDir,
}

impl Server {
    /// Starts `kind` with a client URL of `scheme` (`both` means http and https), and waits until
    /// it is healthy. `flags` are separated by spaces; in them, `$STORE` stands for the data
    /// directory.
    pub fn start(kind: Kind, scheme: &str, flags: &str) -> Result<Server> {
        let folder = TempDir::with_prefix("coracle-tls-")?;
        let mut member = Member::new(kind, folder.path(), "one", &[])?;
        let address = match scheme {
            "unix" | "unixs" => folder.path().join("etcd.sock").to_string_lossy().into_owned(),
            _ => member.client_address(),
        };
        let url = match scheme {
            "both" => format!("http://{address},https://{address}"),
            _ => format!("{scheme}://{address}"),
        };
        member.health_address = format!("127.0.0.1:{}", free_port()?);
        // The advertised URL stays, because etcd 3.5 does not accept unix sockets there.
        member.flags = vec![
            format!("--listen-client-urls={url}"),
            format!("--listen-metrics-urls=http://{}", member.health_address),
        ];
        let mut server = Server { address, member, _folder: folder };
        let flags = server.fill(flags);
        server.member.flags.extend(flags.split_whitespace().map(str::to_owned));
        server.member.start()?;
        server.member.wait_healthy()?;
        Ok(server)
    }

    /// `text` with `$STORE` replaced by the data directory.
    pub fn fill(&self, text: &str) -> String {
        text.replace("$STORE", &self.member.data_dir.to_string_lossy())
    }
}

/// Starts a server that must reject its flags; returns its error message.
pub fn refusal(kind: Kind, flags: &[&str]) -> Result<String> {
    let folder = TempDir::with_prefix("coracle-tls-")?;
    let mut member = Member::new(kind, folder.path(), "one", flags)?;
    member.client_url = format!("https://{}", member.client_address());
    member.start()?;
    if member.wait_for_exit()?.success() {
        bail!("it started with {flags:?}");
    }
    Ok(member.log())
}
