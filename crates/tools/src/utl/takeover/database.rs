//! etcd's database file, and what it says about Raft and the members.

use std::path::Path;

use bytes::Bytes;
use coracle_bolt::Database;
use coracle_core::cluster::Version;

use super::members::{self, Table};
use crate::utl::etcd_records::ConfState;
use crate::utl::snapshot_file::{self, Positioned};

const SMALL_BUCKETS: [&[u8]; 6] =
    [b"alarm", b"auth", b"cluster", b"members", b"members_removed", b"meta"];

pub(super) struct EtcdDatabase {
    pub(super) file: Database<Positioned>,
    pub(super) facts: Facts,
}

#[derive(Default)]
pub(super) struct Facts {
    /// The last entry that the file contains. With etcd 3.4, it may contain later ones that changed
    /// no key.
    pub(super) applied: u64,
    term: Option<u64>,
    cluster_version: Option<Version>,
    conf_state: Option<ConfState>,
    pub(super) table: Table,
    /// From 3.6 on, etcd takes its members from `table`. Before, that may lack a promotion or a
    /// removal.
    pub(super) is_since_3_6: bool,
    /// Whether authentication is enabled, or an alarm is raised.
    pub(super) restricts_requests: bool,
}

impl EtcdDatabase {
    pub(super) fn open(path: &Path) -> Result<EtcdDatabase, String> {
        let damaged = |cause: String| format!("{} cannot be read ({cause})", path.display());
        let file = snapshot_file::open(&path.to_string_lossy())
            .map_err(|failure| damaged(failure.message))?;
        let mut facts = Facts::default();
        for bucket in file.buckets().iter().filter(|bucket| SMALL_BUCKETS.contains(&bucket.name()))
        {
            let mut entries = file.entries(bucket).map_err(|error| damaged(error.to_string()))?;
            while let Some(entry) = entries.next().map_err(|error| damaged(error.to_string()))? {
                let invalid =
                    || damaged(format!("its record {} is invalid", entry.key.escape_ascii()));
                facts.take(bucket.name(), &entry.key, &entry.value).ok_or_else(invalid)?;
            }
        }
        if facts.applied > 0 && !file.buckets().iter().any(|bucket| bucket.name() == b"key") {
            return Err(damaged("it has no key bucket".to_owned()));
        }
        if let Some(raft) =
            facts.conf_state.as_ref().filter(|raft| facts.is_since_3_6 && !raft.voters.is_empty())
        {
            facts.table.correct(raft);
        }
        Ok(EtcdDatabase { file, facts })
    }
}

impl Facts {
    fn take(&mut self, bucket: &[u8], key: &[u8], value: &Bytes) -> Option<()> {
        let number = || value[..].try_into().ok().map(u64::from_be_bytes);
        match (bucket, key) {
            (b"meta", b"consistent_index") => self.applied = number()?,
            (b"meta", b"term") => self.term = Some(number()?),
            (b"meta", b"confState") => self.conf_state = serde_json::from_slice(value).ok(),
            (b"meta", b"storageVersion") => self.is_since_3_6 = true,
            (b"cluster", b"clusterVersion") => {
                self.cluster_version = String::from_utf8_lossy(value).parse().ok()
            }
            (b"members", id) => {
                _ = self.table.members.insert(members::parse_id(id)?, members::parse(value)?.0)
            }
            (b"members_removed", id) => _ = self.table.removed.insert(members::parse_id(id)?),
            (b"auth", b"authEnabled") => self.restricts_requests |= value[..] != [0],
            (b"alarm", _) => self.restricts_requests = true,
            _ => {}
        }
        Some(())
    }

    /// The term of the entry `applied`. etcd 3.4 leaves the record as it has found it.
    pub(super) fn term(&self) -> Option<u64> {
        self.term.filter(|_| {
            self.is_since_3_6 || self.cluster_version >= Some(Version { major: 3, minor: 5 })
        })
    }

    /// Whether etcd 3.5 has applied the entry `applied` with this term. A cluster that has just
    /// started reports the version 3.0.
    pub(super) fn is_last_applied_by_3_5(&self, term: u64) -> bool {
        self.term == Some(term) && !self.is_since_3_6 && !self.is_of_3_4()
    }

    pub(super) fn is_of_3_4(&self) -> bool {
        self.cluster_version == Some(Version { major: 3, minor: 4 })
    }
}
