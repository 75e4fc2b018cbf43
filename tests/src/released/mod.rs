//! Makes, stores, starts and describes data of released versions.
//!
//! `tests/data/released/README.md` describes what is stored.
//!
//! | module | contains |
//! |---|---|
//! | [`archive`] | the format of the stored folders |
//! | [`member`] | members with unix sockets |
//! | [`description`] | the description of a member's data as text |
//! | [`make`] | the commands that made the members' data |
//! | [`experiments`] | the actions in the laboratory's experiments |

pub mod archive;
pub mod description;
pub mod experiments;
pub mod make;
pub mod member;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, bail};
use coracle_core::api::etcdserverpb::StatusRequest;

use self::description::describe;
use self::member::{Connection, Member};
use crate::grpc::MaintenanceClient;

/// The folders of releases that have every kind of data, the oldest first.
pub const RELEASES: [&str; 6] = [
    "data/released/0387762",
    "data/released/3637d15",
    "data/released/4d8cd792",
    "data/released/57013dc0",
    "data/released/eca9a973",
    "data/released/69dfca8d",
];

/// The folder in which a test stores this version's data: `CORACLE_KEEP_DATA`, or `temporary`.
pub fn destination(temporary: &Path) -> PathBuf {
    env::var_os("CORACLE_KEEP_DATA").map_or(temporary.to_owned(), PathBuf::from)
}

/// Compares two descriptions; the error shows the first line that differs.
pub fn check_same(found: &str, expected: &str) -> Result<()> {
    let (mut found, mut expected) = (found.lines(), expected.lines());
    loop {
        match (found.next(), expected.next()) {
            (None, None) => return Ok(()),
            (found, expected) if found == expected => {}
            (found, expected) => bail!("{found:?} instead of {expected:?}"),
        }
    }
}

/// Members whose data directories are stored together.
pub struct Stored {
    /// The folder of their data directories; `<name>.txt` beside it describes the data.
    pub name: &'static str,
    pub voters: &'static [&'static str],
    pub learners: &'static [&'static str],
    /// The name and the password of a user with the role root, if authentication is enabled.
    pub root: Option<(&'static str, &'static str)>,
}

/// One member with users and authentication.
pub const ALONE: Stored =
    Stored { name: "alone", voters: &["default"], learners: &[], root: Some(("root", "secret")) };

/// Two voters and a learner that received its data in a snapshot. The cluster had other leaders and
/// other members before.
pub const CLUSTER: Stored =
    Stored { name: "cluster", voters: &["n1", "n2"], learners: &["n4"], root: None };

/// Three voters that were stopped with SIGTERM.
pub const STOPPED: Stored =
    Stored { name: "stopped", voters: &["n1", "n2", "n3"], learners: &[], root: None };

/// Three voters that were killed directly after a write.
pub const KILLED: Stored = Stored { name: "killed", ..STOPPED };

impl Stored {
    /// Starts members on their data directories in `folder`, and connects to them in this order.
    pub async fn start(&self, folder: &Path, names: &[&str]) -> Result<Vec<(Member, Connection)>> {
        let members = names.iter().map(|name| Member::start(folder, name, &[]));
        let mut connected = Vec::new();
        for mut member in members.collect::<Result<Vec<_>>>()? {
            let connection = member.connect(self.root).await?;
            connected.push((member, connection));
        }
        Ok(connected)
    }
}

/// Raft's term, and the description of the member's data.
pub async fn term_and_data(connection: &Connection) -> Result<(u64, String)> {
    // After a restart, reading the data waits for the election.
    let data = describe(connection).await?;
    Ok((term(connection).await?, data))
}

async fn term(connection: &Connection) -> Result<u64> {
    let mut maintenance = MaintenanceClient::new(connection.clone());
    Ok(maintenance.status(StatusRequest {}).await?.into_inner().raft_term)
}

/// The stored result of [`term_and_data`].
pub fn stored_term_and_data(format: &Path, stored: &Stored) -> Result<(u64, String)> {
    let path = format.join(stored.name).with_extension("txt");
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let (term, data) = text.split_once('\n').context("a line for the term")?;
    let term = term.strip_prefix("term ").context("the term comes first")?.parse()?;
    Ok((term, data.to_owned()))
}
