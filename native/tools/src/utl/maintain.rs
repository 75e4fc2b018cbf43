//! `defrag` and `migrate`: offline maintenance of a Coracle data directory.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle_api::go::parse_i64;
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::mvcc::Store;
use coracle_core::node::STORAGE_VERSION;
use coracle_core::platform::Disk;
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;

use super::Failure;
use super::data_dir::DataDir;

/// Pause between two attempts to lock a directory that is in use.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The oldest version that etcd's migration supports.
const OLDEST_VERSION: (i64, i64) = (3, 5);

/// Opens and locks the member's directory in `data_dir`, which must contain one.
pub(super) fn open(data_dir: &str, parsed: &ParsedArgs) -> Result<Arc<dyn Disk>, Failure> {
    let dir = DataDir::new(Path::new(data_dir), None);
    if dir.has_etcd_database() && !dir.has_coracle_database()? {
        return Err(Failure::error(format!(
            "{data_dir} is an etcd data directory: convert it by starting Coracle on it, or with \
             `snapshot restore {} --skip-hash-check`",
            dir.database().display()
        )));
    }
    lock(&dir, parsed)
}

/// Locks the directories of an etcd or Coracle member. Waits for the lock for at most `--timeout`.
pub(super) fn lock(dir: &DataDir, parsed: &ParsedArgs) -> Result<Arc<dyn Disk>, Failure> {
    if !dir.root.join("member").is_dir() {
        return Err(Failure::error(format!("{} is not a data directory", dir.root.display())));
    }
    Ok(Arc::new(retry_while_locked(parsed, || {
        NativeDisk::open_with_wal(&dir.root, &dir.wal, true)
    })?))
}

/// Retries `open` while another process holds a lock that it needs, for at most `--timeout`.
pub(super) fn retry_while_locked<T>(
    parsed: &ParsedArgs,
    open: impl Fn() -> io::Result<T>,
) -> Result<T, Failure> {
    let timeout = parsed.duration("timeout");
    let started = Instant::now();
    let may_wait = || timeout.is_zero() || started.elapsed() < timeout;
    loop {
        match open() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && may_wait() => {
                thread::sleep(LOCK_RETRY_DELAY)
            }
            opened => return Ok(opened?),
        }
    }
}

pub(super) fn defrag(parsed: &ParsedArgs) -> Result<String, Failure> {
    let data_dir = parsed.text("data-dir");
    let defragment = || -> Result<(), Failure> {
        let backend = Arc::new(Backend::open(open(data_dir, parsed)?, BackendOptions::default())?);
        let before = backend.size();
        // Finish any pending compaction first, or the defragmented copy would still contain the
        // compacted revisions.
        Store::finish_compaction(&backend)?;
        backend.defragment().map_err(Failure::error)?;
        let after = backend.size();
        tracing::info!(data_dir, before, after, "finished defragmenting directory");
        Ok(())
    };
    defragment().map_err(|failure| {
        let reason = failure.message;
        Failure::error(format!("Failed to defragment etcd data[{data_dir}] ({reason})"))
    })?;
    Ok(String::new())
}

/// Only validates the target version, because Coracle's data directories have the same format for
/// all versions.
pub(super) fn migrate(parsed: &ParsedArgs) -> Result<String, Failure> {
    let target = parsed.text("target-version");
    if target.matches('.').count() != 1 {
        let message = format!("wrong target version format, expected \"X.Y\", got {target:?}");
        return Err(Failure::arguments(message));
    }
    let number = |text: &str| {
        let number = parse_i64(text, 10);
        number
            .map_err(|error| Failure::arguments(format!("failed to parse target version: {error}")))
    };
    let (major, minor) = target.split_once('.').unwrap_or((target, ""));
    let version = (number(major)?, number(minor)?);
    if version < OLDEST_VERSION {
        let message = format!("target version {target:?} not supported. Minimal \"3.5\"");
        return Err(Failure::arguments(message));
    }
    let data_dir = parsed.text("data-dir");
    open(data_dir, parsed)?;
    let (own, _) = STORAGE_VERSION.rsplit_once('.').unwrap_or((STORAGE_VERSION, ""));
    if target != own {
        return Err(Failure::error(format!(
            "a Coracle data directory always has the storage version {own}: to migrate to etcd \
             {target}, run `coracle utl to-etcd`"
        )));
    }
    tracing::info!(storage_version = own, "storage version up-to-date");
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::utl::GLOBAL_FLAGS;
    use crate::utl::commands::ROOT;

    fn parse_args(command: &str, words: &[&str]) -> ParsedArgs {
        let words: Vec<_> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let command = ROOT.subcommand(command.as_bytes()).unwrap();
        ParsedArgs::parse(&[command.flags, &GLOBAL_FLAGS], &words).unwrap()
    }

    fn data_dir() -> (TempDir, String) {
        let dir = tempfile::tempdir().unwrap();
        NativeDisk::open(dir.path(), false).unwrap();
        let path = dir.path().to_str().unwrap().to_owned();
        (dir, path)
    }

    #[test]
    fn migrating_a_directory_prints_the_same_as_etcdutl() {
        let (_dir, path) = data_dir();
        for (target, complaint) in [
            ("3", "wrong target version format, expected \"X.Y\", got \"3\""),
            ("3.7.1", "wrong target version format, expected \"X.Y\", got \"3.7.1\""),
            (
                "3.a",
                "failed to parse target version: strconv.ParseInt: parsing \"a\": invalid syntax",
            ),
            ("3.4", "target version \"3.4\" not supported. Minimal \"3.5\""),
        ] {
            let words = ["--data-dir", &path, "--target-version", target];
            let failure = migrate(&parse_args("migrate", &words)).unwrap_err();
            assert_eq!((failure.exit_code, &failure.message[..]), (128, complaint));
        }
        let words = ["--data-dir", &path, "--target-version", "3.6"];
        let failure = migrate(&parse_args("migrate", &words)).unwrap_err();
        assert!(
            failure.message.contains("to migrate to etcd 3.6, run `coracle utl to-etcd`"),
            "{}",
            failure.message
        );
        assert!(
            migrate(&parse_args("migrate", &["--data-dir", &path, "--target-version", "3.7"]))
                .is_ok()
        );
    }

    #[test]
    fn fs_01_a_command_waits_for_a_directory_in_use_until_its_timeout() {
        let (_dir, path) = data_dir();
        let disk = NativeDisk::open(Path::new(&path), false).unwrap();
        let failure = defrag(&parse_args("defrag", &["--data-dir", &path, "--timeout", "10ms"]));
        let message = failure.unwrap_err().message;
        assert!(message.contains("is in use by another process"), "{message}");
        let waiting = {
            let path = path.clone();
            thread::spawn(move || defrag(&parse_args("defrag", &["--data-dir", &path])))
        };
        thread::sleep(LOCK_RETRY_DELAY * 2);
        drop(disk);
        assert!(waiting.join().unwrap().is_ok());
    }
}
