//! Generates, stores and describes the data of released versions, and starts members on it.
//!
//! `tests/data/released/README.md` describes what is stored.
//!
//! | module | contains |
//! |---|---|
//! | [`archive`] | the format of the stored directories |
//! | [`member`] | members with unix sockets |
//! | [`description`] | the description of a member's data as text |
//! | [`generate`] | the commands that generated the members' data |
//! | [`experiments`] | the actions in the laboratory's experiments |

pub mod archive;
pub mod description;
pub mod experiments;
pub mod generate;
pub mod member;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, bail};
use coracle_core::api::etcdserverpb::StatusRequest;

use self::description::describe;
use self::member::{Connection, Member};
use crate::grpc::MaintenanceClient;

/// The fixture directories of the releases that have a full set of fixtures, oldest first.
pub const RELEASES: [&str; 7] = [
    "data/released/0387762",
    "data/released/3637d15",
    "data/released/4d8cd792",
    "data/released/57013dc0",
    "data/released/eca9a973",
    "data/released/69dfca8d",
    "data/released/23eddb99",
];

/// The directory in which a test saves this version's data: `CORACLE_KEEP_DATA` if it is set,
/// otherwise `temporary`.
pub fn output_dir(temporary: &Path) -> PathBuf {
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

/// A stored cluster: a set of members whose data directories are archived together.
pub struct Fixture {
    /// The directory that holds the members' data directories; `<name>.txt` next to it describes
    /// the data.
    pub name: &'static str,
    pub voters: &'static [&'static str],
    pub learners: &'static [&'static str],
    /// The name and the password of a user with the role root, if authentication is enabled.
    pub root_credentials: Option<(&'static str, &'static str)>,
    /// The flags with which the members start on the stored data.
    pub flags: &'static [&'static str],
}

/// One member with users and authentication.
pub const SINGLE: Fixture = Fixture {
    name: "alone",
    voters: &["default"],
    learners: &[],
    root_credentials: Some(("root", "secret")),
    flags: &[],
};

/// Two voters and a learner that received its data in a snapshot. The cluster had other leaders and
/// other members before.
pub const CLUSTER: Fixture = Fixture {
    name: "cluster",
    voters: &["n1", "n2"],
    learners: &["n4"],
    root_credentials: None,
    // Otherwise the leader disarms the stored alarm after an election timeout.
    flags: &["--self-healing=false"],
};

/// Three voters that were stopped with SIGTERM.
pub const STOPPED: Fixture = Fixture {
    name: "stopped",
    voters: &["n1", "n2", "n3"],
    learners: &[],
    root_credentials: None,
    flags: &[],
};

/// Three voters that were killed immediately after a write.
pub const KILLED: Fixture = Fixture { name: "killed", ..STOPPED };

impl Fixture {
    /// Starts members on their data directories in `dir`, and connects to them in this order.
    pub async fn start(&self, dir: &Path, names: &[&str]) -> Result<Vec<(Member, Connection)>> {
        let members = names.iter().map(|name| Member::start(dir, name, self.flags));
        let mut connected = Vec::new();
        for mut member in members.collect::<Result<Vec<_>>>()? {
            let connection = member.connect(self.root_credentials).await?;
            connected.push((member, connection));
        }
        Ok(connected)
    }
}

/// Raft's term, and the description of the member's data.
pub async fn term_and_data(connection: &Connection) -> Result<(u64, String)> {
    // The data is read first, because after a restart that read waits for the leader election.
    let data = describe(connection).await?;
    Ok((term(connection).await?, data))
}

async fn term(connection: &Connection) -> Result<u64> {
    let mut maintenance = MaintenanceClient::new(connection.clone());
    Ok(maintenance.status(StatusRequest {}).await?.into_inner().raft_term)
}

/// The stored result of [`term_and_data`].
pub fn stored_term_and_data(format: &Path, fixture: &Fixture) -> Result<(u64, String)> {
    let path = format.join(fixture.name).with_extension("txt");
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let (term, data) = text.split_once('\n').context("a line for the term")?;
    let term = term.strip_prefix("term ").context("the term comes first")?.parse()?;
    Ok((term, data.to_owned()))
}
