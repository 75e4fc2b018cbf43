//! `hashkv`: hashes the key space in an etcd database file or a Coracle data directory.

use std::path::Path;
use std::sync::Arc;

use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::mvcc::Store;
use coracle_core::platform::Disk;

use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;
use serde::Serialize;

use super::source::StateSource;
use super::{
    Failure, Report, check_format, maintain, render, restore, single_argument, snapshot_file,
};

/// The result, with etcd's field names.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct HashKv {
    hash: u32,
    hash_revision: i64,
    compact_revision: i64,
}

pub(super) fn hashkv(parsed: &ParsedArgs) -> Result<String, Failure> {
    let count = parsed.arguments.len();
    let path = single_argument(parsed, &format!("accepts 1 arg(s), received {count}"));
    let path = path.map_err(|failure| Failure::error(failure.message))?;
    check_format(parsed)?;
    let hash = if Path::new(&path).is_dir() {
        match StateSource::open(&path, None, parsed) {
            Ok(source) => hash_store(&source.state.store, parsed.int64("rev"))?,
            // The WAL may be in another directory, so fall back to the backend alone.
            Err(_) => {
                let hash = hash_backend(maintain::open(&path, parsed)?, parsed.int64("rev"))?;
                eprintln!(
                    "The log was not read. After a crash, this hash can lack the last writes."
                );
                hash
            }
        }
    } else {
        hash_file(&path, parsed.int64("rev"))?
    };
    render(parsed, report(&hash))
}

/// Imports the file into a temporary backend, so that the hash is the one that a member with this
/// state would return.
fn hash_file(path: &str, revision: i64) -> Result<HashKv, Failure> {
    let database = snapshot_file::open(path)?;
    let dir = tempfile::tempdir()?;
    let disk: Arc<dyn Disk> = Arc::new(NativeDisk::open(dir.path(), false)?);
    restore::import(&database, disk.clone(), &restore::placeholder_cluster()?, &mut |_, _| Ok(()))?;
    hash_backend(disk, revision)
}

fn hash_backend(disk: Arc<dyn Disk>, revision: i64) -> Result<HashKv, Failure> {
    let (store, _) = Store::open(Arc::new(Backend::open(disk, BackendOptions::default())?))?;
    hash_store(&store, revision)
}

fn hash_store(store: &Store, revision: i64) -> Result<HashKv, Failure> {
    let hash = store.hash_kv(revision).map_err(Failure::error)?;
    let hash =
        hash.map_err(|error| Failure::error(error.message().trim_start_matches("etcdserver: ")))?;
    Ok(HashKv {
        hash: hash.hash,
        hash_revision: hash.hash_revision,
        compact_revision: hash.compact_revision,
    })
}

fn report(hash: &HashKv) -> Report<'_, HashKv> {
    let numbers =
        [hash.hash.to_string(), hash.hash_revision.to_string(), hash.compact_revision.to_string()];
    let named = |names: [&'static str; 3]| names.into_iter().zip(numbers.clone()).collect();
    Report {
        columns: named(["HASH", "HASH REVISION", "COMPACT REVISION"]),
        fields: named(["Hash", "Hash revision", "Compact revision"]),
        json: hash,
    }
}
