//! Files in etcd's format: a saved snapshot, or the database of a stopped etcd.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use coracle_api::go::format_io_error;
use coracle_bolt::{Database, ReadAt, ReadError};
use coracle_core::recovery::RecoverySource;
use coracle_core::snapshot::{SOURCE_CLUSTER_ID, Sha256};

use super::Failure;
use super::data_dir::is_placeholder;

/// etcd's sector size. A saved snapshot is a whole number of sectors plus its SHA-256, so the
/// file's length shows whether it has the hash.
const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: usize = 32;
/// The buffer size for hashing, chosen to fit into the CPU's L2 cache.
const HASH_BUFFER_BYTES: usize = 128 << 10;

/// A file that can be read at any position.
pub(super) struct RandomAccessFile(File);

impl ReadAt for RandomAccessFile {
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

pub(super) fn open_file(path: &str) -> Result<File, Failure> {
    let failed = |action: &str, error: io::Error| {
        Failure::error(format!("{action} {path}: {}", format_io_error(&error)))
    };
    let metadata = std::fs::metadata(path).map_err(|error| failed("stat", error))?;
    if metadata.is_dir() {
        return Err(Failure::error(format!("open {path}: is a directory")));
    }
    if metadata.is_file() && is_placeholder(path.as_ref()) {
        return Err(Failure::error(format!(
            "{path} is the placeholder that Coracle keeps at member/snap/db, and contains no data. \
             Make backups with `coracle ctl snapshot save`, or copy the whole data directory of \
             a stopped member"
        )));
    }
    File::open(path).map_err(|error| failed("open", error))
}

/// Opens the database in the file at `path`.
pub(super) fn open(path: &str) -> Result<Database<RandomAccessFile>, Failure> {
    Database::open(RandomAccessFile(open_file(path)?)).map_err(read_failure)
}

/// Converts a read error. A corrupt page gets the message of etcd's integrity check, because backup
/// scripts search for it. Only the first corrupt page is reported.
fn read_failure(error: ReadError) -> Failure {
    match error {
        ReadError::Corrupt { .. } => Failure::error(format!(
            "snapshot file integrity check failed. 1 errors found.\n{error}"
        )),
        other => Failure::error(other),
    }
}

/// Fails if the file is compressed, archived or encrypted. A database begins with zeros, so it
/// never matches these magic numbers.
pub(super) fn check_unpacked(path: &str, name: &str) -> anyhow::Result<()> {
    const PACKED_FORMATS: [(usize, &[u8], &str, &str); 8] = [
        (0, b"\x1f\x8b", "compressed with gzip", "gzip -d"),
        (0, b"\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -d"),
        (0, b"\xfd7zXZ", "compressed with xz", "xz -d"),
        (0, b"BZh", "compressed with bzip2", "bzip2 -d"),
        (0, b"\x04\x22\x4d\x18", "compressed with lz4", "lz4 -d"),
        (0, b"PK\x03\x04", "a compressed ZIP archive", "unzip"),
        (257, b"ustar", "a tar archive", "tar -xf"),
        (0, b"age-encryption.org/", "encrypted with age", "age -d"),
    ];
    let mut start = Vec::new();
    open_file(path)?.take(SECTOR_BYTES).read_to_end(&mut start)?;
    for (offset, magic, format, program) in PACKED_FORMATS {
        let is_packed = start.get(offset..).is_some_and(|rest| rest.starts_with(magic));
        anyhow::ensure!(!is_packed, "{name} is {format}; unpack it first with `{program}`");
    }
    Ok(())
}

/// Whether the file is a saved snapshot, and not a copy of etcd's database.
pub(super) fn has_hash(path: &str) -> Result<bool, Failure> {
    Ok(open_file(path)?.metadata()?.len() % SECTOR_BYTES == HASH_BYTES as u64)
}

/// Compares the file with the hash at its end; the errors are those of etcd's restore.
pub(super) fn check_hash(path: &str) -> Result<(), Failure> {
    let mut file = open_file(path)?;
    let mut check = || -> io::Result<Result<(), String>> {
        let length = file.metadata()?.len();
        if length % SECTOR_BYTES != HASH_BYTES as u64 {
            return Ok(Err("snapshot missing hash but --skip-hash-check=false".to_owned()));
        }
        let mut expected = [0; HASH_BYTES];
        file.seek(SeekFrom::End(-(HASH_BYTES as i64)))?;
        file.read_exact(&mut expected)?;
        file.rewind()?;
        let mut hash = Sha256::default();
        let mut rest = (&file).take(length - HASH_BYTES as u64);
        let mut buffer = vec![0; HASH_BUFFER_BYTES];
        loop {
            match rest.read(&mut buffer)? {
                0 => break,
                read => hash.update(&buffer[..read]),
            }
        }
        let found = hash.finish();
        if found[..] == expected {
            return Ok(Ok(()));
        }
        let list = |bytes: &[u8]| {
            let numbers: Vec<_> = bytes.iter().map(u8::to_string).collect();
            numbers.join(" ")
        };
        Ok(Err(format!("expected sha256 [{}], got [{}]", list(&expected), list(&found))))
    };
    check()
        .map_err(|error| Failure::error(format!("read {path}: {error}")))?
        .map_err(Failure::error)
}

/// Calls `visit` for all entries of all buckets. Buckets must not share pages.
pub(super) fn for_each_entry(
    database: &Database<RandomAccessFile>,
    mut visit: impl FnMut(&str, Option<(Bytes, Bytes)>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut visited = database.visited();
    for bucket in database.buckets() {
        let name = String::from_utf8_lossy(bucket.name());
        visit(&name, None)?;
        let mut entries = database.entries_unvisited(bucket, visited).map_err(read_failure)?;
        while let Some(entry) = entries.next().map_err(read_failure)? {
            visit(&name, Some((entry.key, entry.value)))?;
        }
        visited = entries.into_visited();
    }
    Ok(())
}

/// The value of `key` in the `meta` bucket.
pub(super) fn meta_value(
    database: &Database<RandomAccessFile>,
    key: &[u8],
) -> anyhow::Result<Option<Bytes>> {
    for bucket in database.buckets().iter().filter(|bucket| bucket.name() == b"meta") {
        let mut entries = database.entries(bucket)?;
        while let Some(entry) = entries.next()? {
            if entry.key == key {
                return Ok(Some(entry.value));
            }
        }
    }
    Ok(None)
}

/// The cluster that saved the file, as the source of a restore. etcd does not record it.
pub(super) fn recovery_source(
    database: &Database<RandomAccessFile>,
) -> anyhow::Result<RecoverySource> {
    let stored = meta_value(database, SOURCE_CLUSTER_ID)?.unwrap_or_default();
    let cluster_id = stored[..].try_into().map_or(0, u64::from_be_bytes);
    Ok(RecoverySource { cluster_id, generation: 0 })
}

/// The revision of the file's last compaction, or 0. After a raise, no key has so high a revision.
pub(super) fn compact_revision(database: &Database<RandomAccessFile>) -> anyhow::Result<i64> {
    let stored = meta_value(database, b"scheduledCompactRev")?.unwrap_or_default();
    Ok(stored.first_chunk().map_or(0, |main| i64::from_be_bytes(*main)))
}
