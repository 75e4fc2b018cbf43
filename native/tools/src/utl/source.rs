//! Opens the state in a data directory, a database file or a snapshot, without changing it.
//!
//! As in a running member, the key index is in memory, and the values stay on disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::apply::ReplicatedState;
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::{MemberIdentity, Members};
use coracle_core::error::Fatal;
use coracle_core::mvcc::Store;
use coracle_core::node::{Divergence, DivergenceLog};
use coracle_core::platform::{CORRUPT_FILE_PREFIX, Disk};
use coracle_core::quota::Quota;
use coracle_core::raft::storage::stopped::{ReplayedMember, replay, replay_remains};
use coracle_core::watch::WatchOptions;
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::{NativeDisk, is_wal_file};
use tempfile::TempDir;

use super::data_dir::{DataDir, is_placeholder, list_files};
use super::maintain::retry_while_locked;
use super::overlay::OverlayDisk;
use super::{Failure, restore, salvage, snapshot_file};

#[derive(Clone, Copy)]
pub(super) enum SourceKind {
    /// A data directory, with its committed entries applied and its `uncommitted` entries left out.
    Directory { uncommitted: usize },
    /// Coracle's database without its log.
    Database,
    /// A file in etcd's format.
    Snapshot,
}

pub(super) struct StateSource {
    pub(super) kind: SourceKind,
    pub(super) state: ReplicatedState,
    /// The temporary directory that holds an imported snapshot.
    _temp_dir: Option<TempDir>,
}

impl StateSource {
    pub(super) fn open(
        path: &str,
        wal_dir: Option<&Path>,
        parsed: &ParsedArgs,
    ) -> Result<StateSource, Failure> {
        let given = Path::new(path);
        if let Some(root) = coracle_data_dir(path).or(given.is_dir().then_some(given)) {
            let member = StoppedMember::open(&DataDir::new(root, wal_dir), parsed)?.replayed;
            let kind = SourceKind::Directory { uncommitted: member.uncommitted_count() };
            return Ok(StateSource { kind, state: member.state, _temp_dir: None });
        }
        let is_own = salvage::is_coracle_database(path)?;
        if wal_dir.is_some() {
            let text = format!("{path} is a file; only a data directory has a WAL directory");
            return Err(Failure::arguments(text));
        }
        if is_own {
            let state = open_database(path, parsed)?;
            return Ok(StateSource { kind: SourceKind::Database, state, _temp_dir: None });
        }
        import_snapshot(path).map_err(|failure| {
            Failure::error(format!("cannot read {path} as a snapshot: {}", failure.message))
        })
    }
}

/// The number of keys visible to clients. The store's count also includes the empty key that etcd
/// and earlier releases write to bump the revision.
pub(super) fn count_keys(store: &Store) -> u64 {
    let (key, range_end) = (Bytes::from_static(&[0]), Bytes::from_static(&[0]));
    let all = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    let counted = store.view().range(&all).ok().and_then(Result::ok);
    counted.map_or_else(|| store.key_count(), |response| response.count as u64)
}

/// The Coracle data directory that `path` refers to, either directly or through its
/// `member/snap/db` placeholder.
pub(super) fn coracle_data_dir(path: &str) -> Option<&Path> {
    let path = Path::new(path);
    let root = match is_placeholder(path) && path.ends_with("member/snap/db") {
        true => path.ancestors().nth(3)?,
        false => path,
    };
    DataDir::new(root, None).has_coracle_database().ok()?.then_some(root)
}

pub(super) struct StoppedMember {
    pub(super) identity: MemberIdentity,
    pub(super) replayed: ReplayedMember,
    pub(super) divergences: Vec<Divergence>,
}

impl StoppedMember {
    /// Opens the member in `dir` read-only. No member can start there while the result exists.
    pub(super) fn open(dir: &DataDir, parsed: &ParsedArgs) -> Result<StoppedMember, Failure> {
        let root = dir.root.display();
        if !dir.root.join("member").try_exists().is_ok_and(|exists| exists) {
            let cause = dir.root.read_dir().and_then(|_| dir.root.join("member").try_exists());
            let cause =
                cause.map_or_else(|it| it.to_string(), |_| "it has no member subdirectory".into());
            return Err(Failure::error(format!(
                "cannot read {root} as a data directory ({cause}): specify the member's \
                 --data-dir. `snapshot status` and `diff` also read files"
            )));
        }
        StoppedMember::read(dir, retry_while_locked(parsed, || open_overlay(dir))?)
    }

    pub(super) fn read(dir: &DataDir, disk: OverlayDisk) -> Result<StoppedMember, Failure> {
        StoppedMember::read_with(replay, dir, disk)
    }

    /// As [`StoppedMember::read`], but accepts a log that has lost its end.
    pub(super) fn read_remains(dir: &DataDir, disk: OverlayDisk) -> Result<StoppedMember, Failure> {
        StoppedMember::read_with(replay_remains, dir, disk)
    }

    fn read_with(
        replay: fn(Arc<dyn Disk>, Backend, MemberIdentity) -> Result<ReplayedMember, Fatal>,
        dir: &DataDir,
        disk: OverlayDisk,
    ) -> Result<StoppedMember, Failure> {
        let (root, disk): (_, Arc<dyn Disk>) = (dir.root.display(), Arc::new(disk));
        check_files(dir, &*disk)?;
        let unreadable = |fatal: Fatal| {
            let advice = fatal.corruption().map(|_| {
                format!(
                    "\n`coracle utl diff` and `snapshot status` can read an intact database \
                     {}/db-* without its log, and `snapshot restore --skip-hash-check` salvages a \
                     corrupt one",
                    dir.snap.display()
                )
            });
            Failure::error(format!("cannot read {root}: {fatal}{}", advice.unwrap_or_default()))
        };
        let backend = Backend::open(disk.clone(), BackendOptions::default()).map_err(unreadable)?;
        let identity = MemberIdentity::load(&backend).map_err(unreadable)?;
        let identity = identity.ok_or_else(|| {
            Failure::error(format!("{root} has no data: its member has never completed a start"))
        })?;
        let divergences = DivergenceLog::load(&*disk, identity.member_id).differences;
        let replayed = replay(disk, backend, identity).map_err(unreadable)?;
        Ok(StoppedMember { identity, replayed, divergences })
    }
}

/// Opens the files of `dir` as an overlay disk. Fails with [`io::ErrorKind::WouldBlock`] while a
/// member runs there.
pub(super) fn open_overlay(dir: &DataDir) -> io::Result<OverlayDisk> {
    let mut disk = OverlayDisk::new(&dir.snap, &dir.wal);
    for directory in [&dir.root.join("member"), &dir.snap, &dir.wal] {
        disk.lock(directory)?;
    }
    add_files(dir, disk)
}

/// As [`open_overlay`], for a caller that already holds the member's locks.
pub(super) fn open_locked_overlay(dir: &DataDir) -> io::Result<OverlayDisk> {
    add_files(dir, OverlayDisk::new(&dir.snap, &dir.wal))
}

fn add_files(dir: &DataDir, disk: OverlayDisk) -> io::Result<OverlayDisk> {
    let state = list_files(&dir.snap, |name| !is_wal_file(name))?;
    for path in [state, list_files(&dir.wal, is_wal_file)?].concat() {
        disk.add(&path.file_name().unwrap_or_default().to_string_lossy(), &path)?;
    }
    Ok(disk)
}

/// The revision stored in the database of `dir`, which may be etcd's. The WAL is not replayed, so
/// the result may be lower than the revision that the member has served.
pub(super) fn stored_revision(dir: &DataDir) -> Option<i64> {
    if !dir.has_etcd_database() {
        let disk =
            open_overlay(dir).ok().filter(|_| dir.has_coracle_database().unwrap_or(false))?;
        return Some(open_state(Arc::new(disk)).ok()?.store.current_revision());
    }
    let database = snapshot_file::open(dir.database().to_str()?).ok()?;
    let keys = database.buckets().iter().find(|bucket| bucket.name() == b"key")?;
    let mut entries = database.entries(keys).ok()?;
    let last = std::iter::from_fn(|| entries.next().ok()?).last()?;
    let compacted = snapshot_file::compact_revision(&database).ok()?;
    Some(i64::from_be_bytes(*last.key.first_chunk()?).max(compacted))
        .filter(|it| (1..i64::MAX / 4).contains(it))
}

/// Fails unless the directory has Coracle's files, and they rather than etcd's are current.
fn check_files(dir: &DataDir, disk: &dyn Disk) -> Result<(), Failure> {
    let root = dir.root.display();
    dir.check_no_unfinished_restore()?;
    if dir.has_etcd_database() {
        let others = if dir.has_coracle_database()? { ", alongside Coracle's" } else { "" };
        return Err(Failure::error(format!(
            "{root} has an etcd database{others}. `snapshot status` and `coracle utl diff` read \
             that file, {}, without etcd's log; or start Coracle on a copy of the directory",
            dir.database().display()
        )));
    }
    if !dir.has_coracle_database()? {
        return Err(Failure::error(format!(
            "{} has no complete database. If it has a db-* or {CORRUPT_FILE_PREFIX}db-* file, pass \
             that to `snapshot status` or `coracle utl diff`",
            dir.snap.display()
        )));
    }
    // A restored member that has not started yet has no WAL, only the WAL placeholder.
    if !coracle_core::wal::exists_on(disk)? && !dir.log_placeholder().exists() {
        return Err(Failure::error(format!(
            "there is no log in {}. Pass the member's --wal-dir to `coracle utl inspect`, or to \
             `diff` as --first-wal-dir or --second-wal-dir. If the log is lost, `snapshot status` \
             and `diff` read {}/db-* alone",
            dir.wal.display(),
            dir.snap.display()
        )));
    }
    Ok(())
}

/// Opens one of Coracle's database files, whether it is marked as complete or not.
fn open_database(path: &str, parsed: &ParsedArgs) -> Result<ReplicatedState, Failure> {
    let file = Path::new(path);
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let directory = std::path::absolute(file)?.with_file_name("");
    let number = salvage::database_number(&name).unwrap_or(1);
    let database = format!("db-{number:016x}");
    let values = format!("values-{number:016x}");
    let disk = retry_while_locked(parsed, || {
        let mut disk = OverlayDisk::new(&directory, &directory);
        // Lock the directory only for a live database: a running member does not write to
        // quarantined files.
        if name == database {
            disk.lock(&directory)?;
        }
        Ok(disk)
    })?;
    if name == database && !file.with_extension("complete").exists() {
        tracing::warn!("{path}.complete is missing, so the database may be an unfinished copy");
    }
    disk.add(&database, file)?;
    disk.open(&format!("{database}.complete"), true)?;
    let values_path = salvage::values_path(file).filter(|path| path.exists());
    if let Some(path) = &values_path {
        disk.add(&values, path)?;
    }
    open_state(Arc::new(disk)).map_err(|fatal| match fatal {
        Fatal::Corrupt { file, .. } if file == values && values_path.is_none() => {
            Failure::error(salvage::missing_values_message(path))
        }
        fatal if fatal.corruption().is_some() => Failure::error(format!(
            "cannot read {path}: {fatal}\n\
             To salvage it into a data directory: `coracle utl snapshot restore {path} \
             --skip-hash-check --data-dir NEW`"
        )),
        fatal => Failure::error(format!("cannot read {path}: {fatal}")),
    })
}

/// Imports the file into `$TMPDIR`, because a snapshot is ordered by revision and has no key index.
fn import_snapshot(path: &str) -> Result<StateSource, Failure> {
    if snapshot_file::has_hash(path)? {
        snapshot_file::check_hash(path)?;
    }
    let database = snapshot_file::open(path)?;
    let directory = tempfile::tempdir()?;
    let disk: Arc<dyn Disk> = Arc::new(NativeDisk::open(directory.path(), false)?);
    restore::import(&database, disk.clone(), &restore::placeholder_cluster()?, &mut |_, _| Ok(()))?;
    Ok(StateSource {
        kind: SourceKind::Snapshot,
        state: open_state(disk)?,
        _temp_dir: Some(directory),
    })
}

fn open_state(disk: Arc<dyn Disk>) -> Result<ReplicatedState, Fatal> {
    let backend = Arc::new(Backend::open(disk, BackendOptions::default())?);
    let members = Arc::new(Members::open(backend.clone())?);
    ReplicatedState::open(backend, members, Quota::new(-1), WatchOptions::default())
}
