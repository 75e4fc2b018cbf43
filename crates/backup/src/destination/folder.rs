//! A backup in a folder. Only its owner can read the files.

use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::NamedTempFile;

use super::{Destination, Pieces, Reader, Root, spare_bytes};

/// A file is synced after this many bytes, so that a log on the same disk never waits for more.
const SYNC_BYTES: usize = 8 << 20;
/// An unfinished file that has not changed for so long is from a process that has ended.
const ABANDONED: Duration = Duration::from_secs(3600);

pub(super) struct Folder {
    root: PathBuf,
    /// The devices that have the member's own files.
    spared: Vec<u64>,
}

impl Folder {
    pub(super) fn new(root: &Path, spared: &[&Path]) -> Folder {
        let spared = spared.iter().flat_map(fs::metadata).map(|it| it.dev()).collect();
        Folder { root: root.to_owned(), spared }
    }

    fn write(&self, path: &Path, pieces: Pieces<'_>) -> Result<()> {
        let folder = path.parent().context("a file is in a directory")?;
        let partial = folder.with_file_name("partial");
        // The history's folder is not made again: it is missing while a mount is absent.
        create_folder(folder)?;
        create_folder(&partial)?;
        for entry in fs::read_dir(&partial)?.flatten() {
            let changed = entry.metadata().and_then(|it| it.modified());
            if changed.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > ABANDONED)) {
                found(fs::remove_file(entry.path()))?;
            }
        }
        let (mut file, unfinished) = NamedTempFile::new_in(&partial)?.into_parts();
        let (is_shared, mut unsynced) = (self.spared.contains(&file.metadata()?.dev()), 0);
        for piece in pieces {
            let piece = piece?;
            ensure!(
                !is_shared || spare_bytes(rustix::fs::statvfs(folder)?) >= piece.len() as u64,
                "the disk is nearly full, and the member needs the rest for its own data"
            );
            file.write_all(&piece)?;
            unsynced += piece.len();
            if unsynced >= SYNC_BYTES {
                file.sync_data()?;
                unsynced = 0;
            }
        }
        file.sync_all()?;
        unfinished.persist(path)?;
        Ok(File::open(folder)?.sync_all()?)
    }
}

/// Creates a folder durably, unless it exists. Its parent must exist.
fn create_folder(path: &Path) -> io::Result<()> {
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
    create_folder(path)
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
}

fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

impl Destination for Folder {
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let list = || -> io::Result<_> {
            let history = self.root.join(folder.split('/').next().unwrap_or_default());
            if !folder.is_empty() && history.is_symlink() {
                // A link to an absent disk must not look like a history without files.
                fs::metadata(history)?;
            }
            let mut files = Vec::new();
            for entry in found(fs::read_dir(self.root.join(folder)))?.into_iter().flatten() {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                files.extend(found(entry.metadata())?.map(|metadata| (name, metadata.len())));
            }
            Ok(files)
        };
        list().with_context(|| format!("cannot list {self}/{folder}"))
    }

    fn create(&self, history: &str) -> Result<()> {
        let created = create_with_parents(&self.root.join(history));
        created.with_context(|| format!("cannot write to {self}"))
    }

    fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()> {
        self.write(&self.root.join(name), pieces).with_context(|| format!("cannot write to {self}"))
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        let Some(mut file) = found(File::open(self.root.join(name)))? else { return Ok(None) };
        if offset > 0 {
            file.seek(SeekFrom::Start(offset))?;
        }
        Ok(Some(Box::new(file)))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let removed = found(fs::remove_file(self.root.join(name)));
        removed.map(drop).with_context(|| format!("cannot delete {self}/{name}"))
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.root.join(name))
    }

    fn root(&self) -> Root {
        let found = fs::metadata(&self.root);
        found.map_or(Root::Missing, |it| Root::Folder { device: it.dev(), inode: it.ino() })
    }
}
