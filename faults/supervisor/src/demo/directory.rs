//! The demo's directory: the members' data and logs, and the cluster identity that a later demo
//! needs to reuse them.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use anyhow::{Context, Result, anyhow, ensure};
use coracle_server::system::ports::ReservedPorts;
use coracle_server::system::private_files;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::MEMBER_COUNT;
use crate::local_cluster::members::name;

const IDENTITY_FILE: &str = "demo.json";
const LOCK_FILE: &str = "demo.lock";
const BACKUP_DIR: &str = "demo-backup";

/// The inputs from which the members' IDs are derived. The peer URLs are stored in their data, so
/// the ports cannot change.
#[derive(Serialize, Deserialize)]
pub(super) struct ClusterIdentity {
    pub(super) peer_ports: [u16; MEMBER_COUNT],
    pub(super) token: String,
}

pub(super) struct DemoDir {
    path: PathBuf,
    temporary: Option<TempDir>,
    /// A file lock that prevents a second demo from deleting the data.
    _lock: File,
}

impl DemoDir {
    /// Opens the directory `persistent`, or a temporary one. If `fresh` is set, deletes the data
    /// and backup of an earlier demo, and nothing else.
    pub(super) fn open(persistent: Option<&Path>, fresh: bool) -> Result<DemoDir> {
        let (path, temporary) = match persistent {
            Some(path) => (path.to_owned(), None),
            None => {
                let made = private_files::temp_dir("coracle-demo-");
                let made = made.context("cannot create a temporary directory; set --data-dir")?;
                (made.path().to_owned(), Some(made))
            }
        };
        let lock = private_files::create_dir_all(&path)
            .and_then(|()| private_files::append(&path.join(LOCK_FILE)));
        let lock = lock.with_context(|| format!("cannot use the directory {}", path.display()))?;
        lock.try_lock().map_err(|_| {
            anyhow!(
                "another demo is using {}; stop it or choose another --data-dir",
                path.display()
            )
        })?;
        let dir = DemoDir { path, temporary, _lock: lock };
        // A demo written before 0.2.0 has no identity file, and is recognised by its log files.
        let is_demo_dir = dir.path.join(IDENTITY_FILE).exists() || dir.log_path(0).exists();
        if let Some(data) =
            (0..MEMBER_COUNT).map(|index| dir.data_dir(index)).find(|it| it.exists())
        {
            ensure!(
                is_demo_dir,
                "{} was not created by a demo; choose another --data-dir",
                data.display()
            );
        }
        if fresh {
            let data = (0..MEMBER_COUNT).map(|index| dir.data_dir(index));
            let backup = is_demo_dir.then(|| dir.backup_dir());
            for data in data.chain(backup).filter(|data| data.exists()) {
                let removed = fs::remove_dir_all(&data);
                removed.with_context(|| format!("cannot delete {}", data.display()))?;
            }
        }
        Ok(dir)
    }

    pub(super) fn data_dir(&self, index: usize) -> PathBuf {
        self.path.join(name(index))
    }

    pub(super) fn log_path(&self, index: usize) -> PathBuf {
        self.data_dir(index).with_extension("log")
    }

    pub(super) fn backup_dir(&self) -> PathBuf {
        self.path.join(BACKUP_DIR)
    }

    /// The cluster's identity, and a listener on each of its peer ports.
    pub(super) fn identity(
        &self,
        ports: &mut ReservedPorts,
    ) -> Result<(ClusterIdentity, Vec<TcpListener>)> {
        let file = self.path.join(IDENTITY_FILE);
        if !(0..MEMBER_COUNT).any(|index| self.data_dir(index).exists()) {
            // Avoid etcd's usual ports: peer ports cannot change, and another program is likely to
            // be using the usual ones at a later start.
            let (mut peer_ports, mut listeners) = ([0; MEMBER_COUNT], Vec::new());
            for port in &mut peer_ports {
                let listener = ports.listen_on_random_port()?;
                *port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            let identity =
                ClusterIdentity { peer_ports, token: format!("{:x}", rand::random::<u64>()) };
            let json = serde_json::to_vec(&identity)?;
            let written = private_files::create(&file).and_then(|mut file| file.write_all(&json));
            written.with_context(|| format!("cannot write {}", file.display()))?;
            return Ok((identity, listeners));
        }
        let identity = read_identity(&file)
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

fn read_identity(file: &Path) -> io::Result<ClusterIdentity> {
    match fs::read(file) {
        Ok(json) => Ok(serde_json::from_slice(&json)?),
        // The data was written by `cargo xtask demo` before 0.2.0, without an identity file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ClusterIdentity {
            peer_ports: [2380, 22380, 32380],
            token: "coracle-demo".to_owned(),
        }),
        Err(error) => Err(error),
    }
}

impl fmt::Display for DemoDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fate = match self.temporary {
            Some(_) => "They are deleted on exit; use --data-dir to keep them",
            None => "The data is kept for the next demo; use --fresh to start over",
        };
        writeln!(f, "Data and logs are in {}. {fate}.", self.path.display())?;
        write!(f, "The members keep a backup in {}.", self.backup_dir().display())
    }
}
