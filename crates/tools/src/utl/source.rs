//! Opens the state in a data directory, a database file or a snapshot, without changing it.
//!
//! As in a member, the index of the keys is in memory, and the values stay on the disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::apply::Applier;
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::{MemberIdentity, Members};
use coracle_core::error::Fatal;
use coracle_core::mvcc::Store;
use coracle_core::node::{Difference, Ledger};
use coracle_core::platform::{DAMAGED_PREFIX, Disk};
use coracle_core::quota::Quota;
use coracle_core::raft::storage::stopped::{Replayed, replay};
use coracle_core::watch::WatchOptions;
use coracle_ctl::args::Parsed;
use coracle_native::disk::{NativeDisk, belongs_to_log};
use tempfile::TempDir;

use super::data_dir::{DataDir, files, is_placeholder};
use super::maintain::when_unlocked;
use super::overlay::OverlayDisk;
use super::{Failure, restore, salvage, snapshot_file};

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// With the committed entries of its log, and without the `uncommitted` ones after them.
    Directory { uncommitted: usize },
    /// Coracle's database without its log.
    Database,
    /// A file in etcd's format.
    Snapshot,
}

pub(super) struct Source {
    pub(super) kind: Kind,
    pub(super) state: Applier,
    /// Has the imported copy of a snapshot.
    _folder: Option<TempDir>,
}

impl Source {
    pub(super) fn open(
        path: &str,
        wal_dir: Option<&Path>,
        parsed: &Parsed,
    ) -> Result<Source, Failure> {
        let given = Path::new(path);
        if let Some(root) = own_directory(path).or(given.is_dir().then_some(given)) {
            let member = StoppedMember::open(&DataDir::new(root, wal_dir), parsed)?.replayed;
            let kind = Kind::Directory { uncommitted: member.uncommitted() };
            return Ok(Source { kind, state: member.applier, _folder: None });
        }
        let is_own = salvage::is_own(path)?;
        if wal_dir.is_some() {
            let text = format!("{path} is a file; only a data directory has a WAL directory");
            return Err(Failure::arguments(text));
        }
        if is_own {
            let state = open_database(path, parsed)?;
            return Ok(Source { kind: Kind::Database, state, _folder: None });
        }
        import_snapshot(path).map_err(|failure| {
            Failure::error(format!("cannot read {path} as a snapshot: {}", failure.message))
        })
    }
}

/// The number of keys that clients see. The store's own count includes the empty key with which a
/// restore raises the revision, as in etcd.
pub(super) fn count_keys(store: &Store) -> u64 {
    let (key, range_end) = (Bytes::from_static(&[0]), Bytes::from_static(&[0]));
    let all = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    let counted = store.view().range(&all).ok().and_then(Result::ok);
    counted.map_or_else(|| store.key_count(), |response| response.count as u64)
}

/// The data directory with Coracle's database that is at `path`, or has its placeholder there.
pub(super) fn own_directory(path: &str) -> Option<&Path> {
    let path = Path::new(path);
    let root = match is_placeholder(path) && path.ends_with("member/snap/db") {
        true => path.ancestors().nth(3)?,
        false => path,
    };
    DataDir::new(root, None).has_own_database().ok()?.then_some(root)
}

pub(super) struct StoppedMember {
    pub(super) own: MemberIdentity,
    pub(super) replayed: Replayed,
    pub(super) differences: Vec<Difference>,
}

impl StoppedMember {
    /// No member can start on `dir` while the result exists.
    pub(super) fn open(dir: &DataDir, parsed: &Parsed) -> Result<StoppedMember, Failure> {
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
        StoppedMember::read(dir, when_unlocked(parsed, || overlay(dir))?)
    }

    pub(super) fn read(dir: &DataDir, disk: OverlayDisk) -> Result<StoppedMember, Failure> {
        let (root, disk): (_, Arc<dyn Disk>) = (dir.root.display(), Arc::new(disk));
        check_files(dir, &*disk)?;
        let unreadable = |fatal: Fatal| {
            let advice = fatal.damage().map(|_| {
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
        let own = MemberIdentity::load(&backend).map_err(unreadable)?;
        let own = own.ok_or_else(|| {
            Failure::error(format!("{root} has no data: its member has never completed a start"))
        })?;
        let differences = Ledger::load(&*disk, own.member_id).differences;
        let replayed = replay(disk, backend, own).map_err(unreadable)?;
        Ok(StoppedMember { own, replayed, differences })
    }
}

/// Fails with [`io::ErrorKind::WouldBlock`] while a member runs in `dir`.
pub(super) fn overlay(dir: &DataDir) -> io::Result<OverlayDisk> {
    let mut disk = OverlayDisk::new(&dir.snap, &dir.wal);
    for folder in [&dir.root.join("member"), &dir.snap, &dir.wal] {
        disk.lock(folder)?;
    }
    let state = files(&dir.snap, |name| !belongs_to_log(name))?;
    for path in [state, files(&dir.wal, belongs_to_log)?].concat() {
        disk.add(&path.file_name().unwrap_or_default().to_string_lossy(), &path)?;
    }
    Ok(disk)
}

/// The revision in the database of `dir`, which may be etcd's. It needs no log, and so may be lower
/// than the one that the member has served.
pub(super) fn stored_revision(dir: &DataDir) -> Option<i64> {
    if !dir.has_etcds_database() {
        let disk = overlay(dir).ok().filter(|_| dir.has_own_database().unwrap_or(false))?;
        return Some(open_state(Arc::new(disk)).ok()?.store.current_revision());
    }
    let database = snapshot_file::open(dir.database().to_str()?).ok()?;
    let keys = database.buckets().iter().find(|bucket| bucket.name() == b"key")?;
    let mut entries = database.entries(keys).ok()?;
    let last = std::iter::from_fn(|| entries.next().ok()?).last()?;
    Some(i64::from_be_bytes(*last.key.first_chunk()?)).filter(|it| (1..i64::MAX / 4).contains(it))
}

/// Fails unless Coracle's files are there, and are the current ones.
fn check_files(dir: &DataDir, disk: &dyn Disk) -> Result<(), Failure> {
    let root = dir.root.display();
    dir.check_restore()?;
    if dir.has_etcds_database() {
        let others = if dir.has_own_database()? { ", alongside Coracle's" } else { "" };
        return Err(Failure::error(format!(
            "{root} has an etcd database{others}. `snapshot status` and `coracle utl diff` read \
             that file, {}, without etcd's log; or start Coracle on a copy of the directory",
            dir.database().display()
        )));
    }
    if !dir.has_own_database()? {
        return Err(Failure::error(format!(
            "{} has no complete database. If it has a db-* or {DAMAGED_PREFIX}db-* file, pass that \
             to `snapshot status` or `coracle utl diff`",
            dir.snap.display()
        )));
    }
    // A restored member that has not started yet has only the placeholder.
    if !coracle_core::wal::is_on(disk)? && !dir.log_placeholder().exists() {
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
fn open_database(path: &str, parsed: &Parsed) -> Result<Applier, Failure> {
    let file = Path::new(path);
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let folder = std::path::absolute(file)?.with_file_name("");
    let number = salvage::number(&name).unwrap_or(1);
    let database = format!("db-{number:016x}");
    let values = format!("values-{number:016x}");
    let disk = when_unlocked(parsed, || {
        let mut disk = OverlayDisk::new(&folder, &folder);
        // A running member does not write to the files that it has set aside.
        if name == database {
            disk.lock(&folder)?;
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
            Failure::error(salvage::lacks_values(path))
        }
        fatal if fatal.damage().is_some() => Failure::error(format!(
            "cannot read {path}: {fatal}\n\
             To salvage it into a data directory: `coracle utl snapshot restore {path} \
             --skip-hash-check --data-dir NEW`"
        )),
        fatal => Failure::error(format!("cannot read {path}: {fatal}")),
    })
}

/// Imports the file into `$TMPDIR`, because its keys are ordered by revision.
fn import_snapshot(path: &str) -> Result<Source, Failure> {
    if snapshot_file::has_hash(path)? {
        snapshot_file::check_hash(path)?;
    }
    let database = snapshot_file::open(path)?;
    let folder = tempfile::tempdir()?;
    let disk: Arc<dyn Disk> = Arc::new(NativeDisk::open(folder.path(), false)?);
    restore::import(&database, disk.clone(), &restore::any_cluster()?, &mut |_, _| Ok(()))?;
    Ok(Source { kind: Kind::Snapshot, state: open_state(disk)?, _folder: Some(folder) })
}

fn open_state(disk: Arc<dyn Disk>) -> Result<Applier, Fatal> {
    let backend = Arc::new(Backend::open(disk, BackendOptions::default())?);
    let members = Arc::new(Members::open(backend.clone())?);
    Applier::open(backend, members, Quota::new(-1), WatchOptions::default())
}
