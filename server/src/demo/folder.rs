//! The folder with the members' data and logs, and what a later demo must know about that data.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use anyhow::{Context, Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::MEMBERS;
use crate::local_cluster::members::name;
use crate::system::ports::Ports;

const IDENTITY: &str = "demo.json";
const LOCK: &str = "demo.lock";
const BACKUP: &str = "demo-backup";

/// What the members' IDs are made from. Their data has these peer URLs, so the ports cannot change.
#[derive(Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) peer_ports: [u16; MEMBERS],
    pub(super) token: String,
}

pub(super) struct Folder {
    path: PathBuf,
    temporary: Option<TempDir>,
    /// Keeps a second demo from deleting the data.
    _lock: File,
}

impl Folder {
    /// Opens the folder `kept`, or a temporary one. `fresh` deletes only what a demo has written.
    pub(super) fn open(kept: Option<&Path>, fresh: bool) -> Result<Folder> {
        let (path, temporary) = match kept {
            Some(path) => (path.to_owned(), None),
            None => {
                let made = TempDir::with_prefix("coracle-demo-");
                let made = made.context("cannot create a temporary directory; set --data-dir")?;
                (made.path().to_owned(), Some(made))
            }
        };
        let lock = fs::create_dir_all(&path).and_then(|()| File::create(path.join(LOCK)));
        let lock = lock.with_context(|| format!("cannot use the directory {}", path.display()))?;
        lock.try_lock().map_err(|_| {
            anyhow!(
                "another demo is using {}; stop it or choose another --data-dir",
                path.display()
            )
        })?;
        let folder = Folder { path, temporary, _lock: lock };
        // A release without the file of the identity has left logs beside the data.
        let is_demos = folder.path.join(IDENTITY).exists() || folder.log(0).exists();
        if let Some(data) = (0..MEMBERS).map(|index| folder.data(index)).find(|it| it.exists()) {
            ensure!(
                is_demos,
                "{} was not created by a demo; choose another --data-dir",
                data.display()
            );
        }
        if fresh {
            let data = (0..MEMBERS).map(|index| folder.data(index));
            let backup = is_demos.then(|| folder.backup());
            for data in data.chain(backup).filter(|data| data.exists()) {
                let removed = fs::remove_dir_all(&data);
                removed.with_context(|| format!("cannot delete {}", data.display()))?;
            }
        }
        Ok(folder)
    }

    pub(super) fn data(&self, index: usize) -> PathBuf {
        self.path.join(name(index))
    }

    pub(super) fn log(&self, index: usize) -> PathBuf {
        self.data(index).with_extension("log")
    }

    pub(super) fn backup(&self) -> PathBuf {
        self.path.join(BACKUP)
    }

    /// The cluster's identity, and a listener on each of its peer ports.
    pub(super) fn identity(&self, ports: &mut Ports) -> Result<(Identity, Vec<TcpListener>)> {
        let file = self.path.join(IDENTITY);
        if !(0..MEMBERS).any(|index| self.data(index).exists()) {
            // Not etcd's usual ports, which another program is likely to use at a later start.
            let (mut peer_ports, mut listeners) = ([0; MEMBERS], Vec::new());
            for port in &mut peer_ports {
                let listener = ports.listen_anywhere()?;
                *port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            let identity = Identity { peer_ports, token: format!("{:x}", rand::random::<u64>()) };
            let written = fs::write(&file, serde_json::to_vec(&identity)?);
            written.with_context(|| format!("cannot write {}", file.display()))?;
            return Ok((identity, listeners));
        }
        let identity = read(&file)
            .with_context(|| format!("cannot read {}; --fresh starts over", file.display()))?;
        let listen = |port: &u16| {
            ports.listen_on(*port).with_context(|| {
                format!(
                    "the members in {} communicate on port {port}, which is in use. Stop the \
                     program using it, or start over with --fresh or another --data-dir",
                    self.path.display()
                )
            })
        };
        let listeners = identity.peer_ports.iter().map(listen).collect::<Result<_>>()?;
        Ok((identity, listeners))
    }
}

fn read(file: &Path) -> io::Result<Identity> {
    match fs::read(file) {
        Ok(json) => Ok(serde_json::from_slice(&json)?),
        // The data is from `cargo xtask demo` of a release without this file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Ok(Identity { peer_ports: [2380, 22380, 32380], token: "coracle-demo".to_owned() })
        }
        Err(error) => Err(error),
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fate = match self.temporary {
            Some(_) => "They are deleted on exit; use --data-dir to keep them",
            None => "The data is kept for the next demo; use --fresh to start over",
        };
        writeln!(f, "Data and logs are in {}. {fate}.", self.path.display())?;
        write!(f, "The members keep a backup in {}.", self.backup().display())
    }
}
