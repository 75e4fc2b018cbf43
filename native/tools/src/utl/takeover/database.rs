//! Reads etcd's database file, and its metadata about Raft and the members.

use std::path::Path;

use bytes::Bytes;
use coracle_bolt::Database;
use coracle_core::cluster::Version;

use super::members::{self, MemberTable};
use crate::utl::etcd_records::ConfState;
use crate::utl::snapshot_file::{self, RandomAccessFile};

const METADATA_BUCKETS: [&[u8]; 6] =
    [b"alarm", b"auth", b"cluster", b"members", b"members_removed", b"meta"];

pub(super) struct EtcdDatabase {
    pub(super) file: Database<RandomAccessFile>,
    pub(super) meta: DatabaseMeta,
}

#[derive(Default)]
pub(super) struct DatabaseMeta {
    /// The index of the last entry applied to the file (etcd's `consistent_index`). With etcd 3.4,
    /// the file may also contain later entries that changed no key.
    pub(super) applied_index: u64,
    term: Option<u64>,
    cluster_version: Option<Version>,
    conf_state: Option<ConfState>,
    pub(super) member_table: MemberTable,
    /// Whether etcd 3.6 or later wrote the file. Those releases take their members from
    /// `member_table`; in earlier ones, that table may lack a promotion or a removal.
    pub(super) is_since_3_6: bool,
    /// Whether authentication is enabled, or an alarm is raised.
    pub(super) has_auth_or_alarm: bool,
}

impl EtcdDatabase {
    pub(super) fn open(path: &Path) -> Result<EtcdDatabase, String> {
        let corrupt = |cause: String| format!("{} cannot be read ({cause})", path.display());
        let file = snapshot_file::open(&path.to_string_lossy())
            .map_err(|failure| corrupt(failure.message))?;
        let mut meta = DatabaseMeta::default();
        for bucket in
            file.buckets().iter().filter(|bucket| METADATA_BUCKETS.contains(&bucket.name()))
        {
            let mut entries = file.entries(bucket).map_err(|error| corrupt(error.to_string()))?;
            while let Some(entry) = entries.next().map_err(|error| corrupt(error.to_string()))? {
                let invalid =
                    || corrupt(format!("its record {} is invalid", entry.key.escape_ascii()));
                meta.read_record(bucket.name(), &entry.key, &entry.value).ok_or_else(invalid)?;
            }
        }
        if meta.applied_index > 0 && !file.buckets().iter().any(|bucket| bucket.name() == b"key") {
            return Err(corrupt("it has no key bucket".to_owned()));
        }
        if let Some(raft) =
            meta.conf_state.as_ref().filter(|raft| meta.is_since_3_6 && !raft.voters.is_empty())
        {
            meta.member_table.apply_conf_state(raft);
        }
        Ok(EtcdDatabase { file, meta })
    }
}

impl DatabaseMeta {
    fn read_record(&mut self, bucket: &[u8], key: &[u8], value: &Bytes) -> Option<()> {
        let number = || value[..].try_into().ok().map(u64::from_be_bytes);
        match (bucket, key) {
            (b"meta", b"consistent_index") => self.applied_index = number()?,
            (b"meta", b"term") => self.term = Some(number()?),
            (b"meta", b"confState") => self.conf_state = serde_json::from_slice(value).ok(),
            (b"meta", b"storageVersion") => self.is_since_3_6 = true,
            (b"cluster", b"clusterVersion") => {
                self.cluster_version = String::from_utf8_lossy(value).parse().ok()
            }
            (b"members", id) => {
                _ = self
                    .member_table
                    .members
                    .insert(members::parse_id(id)?, members::parse(value)?.0)
            }
            (b"members_removed", id) => {
                _ = self.member_table.removed.insert(members::parse_id(id)?)
            }
            (b"auth", b"authEnabled") => self.has_auth_or_alarm |= value[..] != [0],
            (b"alarm", _) => self.has_auth_or_alarm = true,
            _ => {}
        }
        Some(())
    }

    /// The term of the last applied entry, if it is reliable. etcd 3.4 does not update this record.
    pub(super) fn term(&self) -> Option<u64> {
        self.term.filter(|_| {
            self.is_since_3_6 || self.cluster_version >= Some(Version { major: 3, minor: 5 })
        })
    }

    /// Whether the last applied entry was applied by etcd 3.5, which recorded `term` for it. The
    /// cluster version need not be 3.5, because a cluster that has just started reports 3.0.
    pub(super) fn is_last_applied_by_3_5(&self, term: u64) -> bool {
        self.term == Some(term) && !self.is_since_3_6 && !self.is_etcd_3_4()
    }

    pub(super) fn is_etcd_3_4(&self) -> bool {
        self.cluster_version == Some(Version { major: 3, minor: 4 })
    }
}
