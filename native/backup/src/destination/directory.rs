//! A backup destination in a directory. Only the owner can read its files.

use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::NamedTempFile;

use super::{Chunks, Destination, Reader, RootIdentity, spare_bytes};

/// A file is fsynced after this many bytes, so that a WAL on the same disk never waits for a larger
/// flush.
const SYNC_BYTES: usize = 8 << 20;
/// A partial file that is unmodified for this long is deleted, because the process that wrote it
/// has exited.
const PARTIAL_FILE_MAX_AGE: Duration = Duration::from_hours(1);

pub(super) struct DirectoryDestination {
    root: PathBuf,
    /// The IDs of the devices that hold the member's data, on which the backup must leave free
    /// space.
    protected_devices: Vec<u64>,
}

impl DirectoryDestination {
    pub(super) fn new(root: &Path, protected_devices: &[&Path]) -> DirectoryDestination {
        let protected_devices =
            protected_devices.iter().flat_map(fs::metadata).map(|it| it.dev()).collect();
        DirectoryDestination { root: root.to_owned(), protected_devices }
    }

    fn write(&self, path: &Path, chunks: Chunks<'_>) -> Result<()> {
        let dir = path.parent().context("a file is in a directory")?;
        let partial = dir.with_file_name("partial");
        // Do not recreate the generation's directory: it is missing while its file system is
        // unmounted.
        create_dir_synced(dir)?;
        create_dir_synced(&partial)?;
        for entry in fs::read_dir(&partial)?.flatten() {
            let changed = entry.metadata().and_then(|it| it.modified());
            if changed.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > PARTIAL_FILE_MAX_AGE)) {
                ignore_not_found(fs::remove_file(entry.path()))?;
            }
        }
        let (mut file, unfinished) = NamedTempFile::new_in(&partial)?.into_parts();
        let (is_shared, mut unsynced) =
            (self.protected_devices.contains(&file.metadata()?.dev()), 0);
        for chunk in chunks {
            let chunk = chunk?;
            ensure!(
                !is_shared || spare_bytes(rustix::fs::statvfs(dir)?) >= chunk.len() as u64,
                "the disk is nearly full, and the member needs the rest for its own data"
            );
            file.write_all(&chunk)?;
            unsynced += chunk.len();
            if unsynced >= SYNC_BYTES {
                file.sync_data()?;
                unsynced = 0;
            }
        }
        file.sync_all()?;
        unfinished.persist(path)?;
        Ok(File::open(dir)?.sync_all()?)
    }
}

/// Creates a directory durably, unless it exists. Its parent must exist.
fn create_dir_synced(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(_) if path.is_dir() => Ok(()),
        created => created.and_then(|()| File::open(parent(path))?.sync_all()),
    }
}

fn create_with_parents(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_with_parents(parent(path))?;
    create_dir_synced(path)
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
}

fn ignore_not_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for DirectoryDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

impl Destination for DirectoryDestination {
    fn list(&self, dir: &str) -> Result<Vec<(String, u64)>> {
        let list = || -> io::Result<_> {
            let generation = self.root.join(dir.split('/').next().unwrap_or_default());
            if !dir.is_empty() && generation.is_symlink() {
                // A symlink to an unmounted disk must not look like an empty generation.
                fs::metadata(generation)?;
            }
            let mut files = Vec::new();
            for entry in ignore_not_found(fs::read_dir(self.root.join(dir)))?.into_iter().flatten()
            {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                files.extend(
                    ignore_not_found(entry.metadata())?.map(|metadata| (name, metadata.len())),
                );
            }
            Ok(files)
        };
        list().with_context(|| format!("cannot list {self}/{dir}"))
    }

    fn create(&self, generation: &str) -> Result<()> {
        let created = create_with_parents(&self.root.join(generation));
        created.with_context(|| format!("cannot write to {self}"))
    }

    fn put(&self, name: &str, chunks: Chunks<'_>) -> Result<()> {
        self.write(&self.root.join(name), chunks).with_context(|| format!("cannot write to {self}"))
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        let Some(mut file) = ignore_not_found(File::open(self.root.join(name)))? else {
            return Ok(None);
        };
        if offset > 0 {
            file.seek(SeekFrom::Start(offset))?;
        }
        Ok(Some(Box::new(file)))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let removed = ignore_not_found(fs::remove_file(self.root.join(name)));
        removed.map(drop).with_context(|| format!("cannot delete {self}/{name}"))
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.root.join(name))
    }

    fn is_on_separate_mount(&self) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        let root = std::path::absolute(&self.root).unwrap_or_default();
        root.ancestors().find_map(device).is_some_and(|own| {
            Some(own) != device(Path::new("/")) && !self.protected_devices.contains(&own)
        })
    }

    fn root(&self) -> RootIdentity {
        let found = fs::metadata(&self.root);
        found.map_or(RootIdentity::Missing, |it| RootIdentity::Folder {
            device: it.dev(),
            inode: it.ino(),
        })
    }
}
