//! `snapshot status`: shows the content of a database file or a data directory, and checks it.

use std::collections::HashSet;
use std::path::Path;

use coracle_core::api::mvccpb::KeyValue;
use coracle_core::backend::{Bucket, Contents};
use coracle_core::humanize::humanize_bytes;
use coracle_core::mvcc::Revision;
use coracle_ctl::args::ParsedArgs;
use prost::Message;
use serde::Serialize;

use super::source::{self, SourceKind, StateSource};
use super::{Failure, Report, check_format, render, salvage, single_argument, snapshot_file};

/// The result, with etcd's field names.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotStatus {
    /// CRC-32C over the buckets' names, keys and values.
    hash: u32,
    revision: i64,
    /// The number of keys that exist at the last revision.
    total_key: usize,
    total_size: u64,
    /// The storage version, which files contain since etcd 3.6. For other files it is empty, and
    /// the formats `simple` and `table` have no such column.
    version: String,
}

pub(super) fn status(parsed: &ParsedArgs) -> Result<String, Failure> {
    let path = single_argument(parsed, "snapshot status requires exactly one argument")?;
    // As in etcdutl, the file is checked first.
    let is_own = source::coracle_data_dir(&path).is_some() || salvage::is_coracle_database(&path)?;
    check_format(parsed)?;
    if is_own {
        return render(parsed, report(&status_of_coracle_data(&path, parsed)?));
    }
    let database = snapshot_file::open(&path)?;
    let mut status = SnapshotStatus { total_size: database.size(), ..SnapshotStatus::default() };
    let mut hash = 0;
    let mut keys = HashSet::new();
    snapshot_file::for_each_entry(&database, |bucket, entry| {
        let Some((key, value)) = entry else {
            hash = crc32c::crc32c_append(hash, bucket.as_bytes());
            return Ok(());
        };
        hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value);
        match bucket {
            "key" => status.revision = apply_change(&mut keys, &key, &value)?,
            "meta" if &key[..] == b"storageVersion" => {
                status.version = String::from_utf8_lossy(&value).into_owned();
            }
            _ => {}
        }
        Ok(())
    })?;
    status.revision = status.revision.max(snapshot_file::compact_revision(&database)?);
    status.hash = hash;
    status.total_key = keys.len();
    render(parsed, report(&status))
}

/// The status of Coracle's data directory, or of its database file.
fn status_of_coracle_data(path: &str, parsed: &ParsedArgs) -> Result<SnapshotStatus, Failure> {
    let source = StateSource::open(path, None, parsed)?;
    match source.kind {
        SourceKind::Directory { uncommitted } => {
            if !Path::new(path).is_dir() {
                tracing::warn!(
                    "{path} is only a placeholder, and a copy of it is not a backup; this is the \
                     status of its data directory"
                );
            }
            if uncommitted > 0 {
                tracing::warn!(uncommitted, "left out entries that are not known to be committed");
            }
        }
        SourceKind::Database | SourceKind::Snapshot => {
            tracing::warn!("this is a database without its log, which may have later writes");
        }
    }
    let state = &source.state;
    let mut hash = 0;
    for bucket in Bucket::ALL {
        hash = crc32c::crc32c_append(hash, bucket.name().as_bytes());
        state.backend.visit(bucket, &mut |key, value| {
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
            Ok(())
        })?;
    }
    Ok(SnapshotStatus {
        hash,
        revision: state.store.current_revision(),
        total_key: state.store.key_count() as usize,
        total_size: state.backend.size(),
        version: String::new(),
    })
}

/// Applies a stored put or tombstone to the set of live `keys`, and returns its revision.
fn apply_change(keys: &mut HashSet<Vec<u8>>, key: &[u8], value: &[u8]) -> Result<i64, Failure> {
    let change = Revision::from_stored_key(key);
    let change = change.ok_or_else(|| Failure::error(format!("{key:02x?} is not a revision")))?;
    let kv = KeyValue::decode(value).map_err(|error| {
        Failure::error(format!("cannot unmarshal value of revision {}: {error}", change.main))
    })?;
    if change.is_tombstone() {
        keys.remove(&kv.key[..]);
    } else {
        keys.insert(kv.key.to_vec());
    }
    Ok(change.main)
}

fn report(status: &SnapshotStatus) -> Report<'_, SnapshotStatus> {
    let mut columns = vec![
        ("HASH", format!("{:x}", status.hash)),
        ("REVISION", status.revision.to_string()),
        ("TOTAL KEYS", status.total_key.to_string()),
        ("TOTAL SIZE", humanize_bytes(status.total_size)),
    ];
    let fields = vec![
        ("Hash", status.hash.to_string()),
        ("Revision", status.revision.to_string()),
        ("Keys", status.total_key.to_string()),
        ("Size", status.total_size.to_string()),
        ("Version", status.version.clone()),
    ];
    if !status.version.is_empty() {
        columns.push(("VERSION", status.version.clone()));
    }
    Report { columns, fields, json: status }
}
