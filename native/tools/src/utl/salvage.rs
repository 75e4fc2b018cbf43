//! `snapshot restore` of a Coracle database file, which salvages as much as can be read.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_core::backend::Bucket;
use coracle_core::backend::salvage::{Losses, MAGIC, salvage};
use coracle_core::mvcc::Revision;
use coracle_core::platform::{self, CORRUPT_FILE_PREFIX, Disk};
use coracle_core::snapshot::{Import, NewCluster};

use super::Failure;
use super::snapshot_file::open_file;

/// The maximum number of unreadable items that are logged individually.
const MAX_LOGGED_LOSSES: usize = 20;

/// The exit code after a salvage that has lost data.
const EXIT_INCOMPLETE: u8 = 3;

/// A file wrapper that rejects writes.
struct ReadOnlyFile(File);

impl platform::File for ReadOnlyFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether the file at `path` is a Coracle database, judging by its magic bytes or its name.
pub(super) fn is_coracle_database(path: &str) -> Result<bool, Failure> {
    let mut beginning = [0; MAGIC.len()];
    let is_read = open_file(path)?.read_exact_at(&mut beginning, 0).is_ok();
    let name = Path::new(path).file_name().unwrap_or_default().to_string_lossy();
    Ok(is_read && beginning == MAGIC || database_number(&name).is_some())
}

/// The number in a database's file name: `db-N`, or, if it was quarantined, `damaged-db-N` with an
/// optional suffix such as `.2`.
pub(super) fn database_number(name: &str) -> Option<u64> {
    let name = match name.strip_prefix(CORRUPT_FILE_PREFIX) {
        Some(quarantined) => match quarantined.split_once('.') {
            Some((name, count)) => count.parse::<u64>().is_ok().then_some(name)?,
            None => quarantined,
        },
        None => name,
    };
    u64::from_str_radix(name.strip_prefix("db-")?, 16).ok()
}

/// The path of the large-values file of the database at `path`, if it can be derived from the name.
pub(super) fn values_path(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    database_number(name).map(|_| path.with_file_name(name.replacen("db-", "values-", 1)))
}

/// The error message, with advice, for a database at `path` whose large-values file is missing.
pub(super) fn missing_values_message(path: &str) -> String {
    let remedy = match values_path(path.as_ref()) {
        Some(values) => format!("put it back as {}", values.display()),
        None => {
            "copy values-N from the same directory next to it, and name it db-N with the same N"
                .to_owned()
        }
    };
    format!("{path} keeps its large values in a second file: {remedy}")
}

/// Imports everything readable in the database at `path` as the state of a new member on the empty
/// `disk`. Returns whether that was all of it.
pub(super) fn import(
    path: &str,
    disk: Arc<dyn Disk>,
    cluster: &NewCluster,
) -> Result<bool, Failure> {
    let file = ReadOnlyFile(open_file(path)?);
    let values =
        values_path(path.as_ref()).and_then(|path| File::open(path).ok()).map(ReadOnlyFile);
    let values = values.as_ref().map(|values| values as &dyn platform::File);
    let mut import = Import::with_small_buffers(disk).map_err(Failure::error)?;
    let mut rejection = None;
    let losses = salvage(&file, values, &mut |bucket, key, value| {
        // Skip alarms: if the cause of one persists, it is raised again.
        if bucket != Bucket::Alarm && rejection.is_none() {
            rejection = import.add_entry(bucket.name(), key, value).err();
        }
    });
    let losses = losses.map_err(|error| Failure::error(format!("read {path}: {error}")))?;
    if let Some(rejection) = rejection {
        return Err(Failure::error(rejection));
    }
    if losses.is_value_file_missing {
        return Err(Failure::error(format!(
            "{}. To restore without these values, create that file empty",
            missing_values_message(path)
        )));
    }
    log_losses(path, &losses);
    import.finish(cluster).map_err(Failure::error)?;
    Ok(losses.entries.is_empty() && losses.pages == 0)
}

/// The result of a salvage into `data_dir` that has lost data. Scripts must not start it unchecked.
pub(super) fn incomplete(data_dir: &str) -> Failure {
    let message = format!(
        "{data_dir} has only the readable part of the database; check it with `coracle utl diff` \
         before you start a member on it"
    );
    Failure { exit_code: EXIT_INCOMPLETE, message }
}

fn log_losses(path: &str, losses: &Losses) {
    for (bucket, key) in losses.entries.iter().take(MAX_LOGGED_LOSSES) {
        let bucket = bucket.name();
        match Revision::from_stored_key(key) {
            Some(change) => tracing::warn!(revision = change.main, "a change cannot be read"),
            None => tracing::warn!(bucket, ?key, "an entry cannot be read"),
        }
    }
    let (entries, pages) = (losses.entries.len(), losses.pages);
    if entries > 0 || pages > 0 {
        tracing::warn!(
            path,
            entries,
            pages,
            "restored the readable part of a corrupt database: keys may be missing, and deleted \
             keys may reappear"
        );
    }
}

/// Advice on how an operator can recover the corrupt member in `data_dir`.
pub fn recovery_advice(data_dir: &Path) -> String {
    let snap = data_dir.join("member/snap");
    let names = fs::read_dir(&snap).into_iter().flatten().flatten();
    // A valid database is marked by an empty `.complete` file.
    let marked = |name: String| name.strip_suffix(".complete").map(str::to_owned);
    let names = names.filter_map(|entry| marked(entry.file_name().into_string().ok()?));
    let replace = "if the cluster has other members, they have its data: restart this one with \
                   --self-healing while they are running, or replace it (`coracle ctl member \
                   remove`, then `member add`)";
    let Some(newest) = names.filter(|name| database_number(name).is_some()).max() else {
        return replace.to_owned();
    };
    format!(
        "{replace}. If it is the only one, salvage the readable data: `coracle utl snapshot \
         restore {} --skip-hash-check --data-dir {}.restored`",
        snap.join(newest).display(),
        data_dir.display()
    )
}

#[cfg(test)]
mod tests {
    use coracle_core::backend::{Backend, BackendOptions};
    use coracle_native::disk::NativeDisk;

    use super::*;

    #[test]
    fn recovery_advice_names_the_database_file() {
        let dir = tempfile::tempdir().unwrap();
        let disk = NativeDisk::open(dir.path(), false).unwrap();
        Backend::open(Arc::new(disk), BackendOptions::default()).unwrap();
        let path = dir.path().join("member/snap/db-0000000000000001");
        let path = path.to_str().unwrap();
        assert!(recovery_advice(dir.path()).contains(&format!("restore {path} --skip-hash-check")));
        assert!(is_coracle_database(path).unwrap());
    }

    #[test]
    fn the_values_file_has_the_prefix_and_suffix_of_its_database() {
        for (database, values) in [
            ("db-00000000000000db", Some("values-00000000000000db")),
            ("damaged-db-0000000000000002", Some("damaged-values-0000000000000002")),
            ("damaged-db-0000000000000002.13", Some("damaged-values-0000000000000002.13")),
            ("damaged-db-0000000000000002.complete", None),
            ("db-0000000000000002.complete", None),
            ("db", None),
        ] {
            let dir = Path::new("db-1");
            assert_eq!(values_path(&dir.join(database)), values.map(|it| dir.join(it)));
        }
    }
}
