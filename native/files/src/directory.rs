//! File operations relative to an open directory.
//!
//! Every operation is relative to its descriptor. If an operator moves the directory and puts
//! another one at its path, as in a manual restore, the process never touches the new one.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub use rustix::fs::OFlags;
use rustix::fs::{AtFlags, Dir, FileType, Mode, openat, renameat, statat, unlinkat};

pub struct Directory {
    /// The directory's path at the time it was opened.
    path: PathBuf,
    handle: File,
}

impl Directory {
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Directory> {
        let path = path.into();
        Ok(Directory { handle: File::open(&path)?, path })
    }

    /// Opens the directory again. Unlike a duplicated descriptor, the new one does not share this
    /// descriptor's file lock.
    pub fn reopen(&self) -> io::Result<Directory> {
        Ok(Directory { path: self.path.clone(), handle: self.open_file(".", OFlags::RDONLY)? })
    }

    /// The path at which the directory was opened. Use it only in messages.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn handle(&self) -> &File {
        &self.handle
    }

    /// Whether `path` currently resolves to this directory.
    pub fn is_at(&self, path: &Path) -> bool {
        let inode = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        let own = self.handle.metadata().map(inode);
        own.is_ok_and(|own| fs::metadata(path).map(inode).is_ok_and(|other| other == own))
    }

    /// Opens the file `name`. A new file gets mode 0600.
    pub fn open_file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        Ok(openat(&self.handle, name, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// Creates the file `name`, or truncates it.
    pub fn create(&self, name: &str) -> io::Result<File> {
        self.open_file(name, OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC)
    }

    /// Creates a file that is deleted when it is closed.
    pub fn create_unnamed(&self) -> io::Result<File> {
        // A fixed name: if a crash between the create and the unlink leaves the file behind, the
        // next call reuses it.
        const NAME: &str = "unnamed.part";
        let file = self.create(NAME)?;
        self.remove(NAME).map(|()| file)
    }

    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open_file(name, OFlags::RDONLY)?.read_to_end(&mut bytes).map(|_| bytes)
    }

    /// Creates or replaces the file `name` atomically and durably.
    pub fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let partial = format!("{name}.part");
        let write = || {
            let mut file = self.create(&partial)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            self.rename(&partial, self, name)
        };
        // On failure, remove the partial file, so that a full disk gets its space back.
        write().inspect_err(|_| _ = self.remove(&partial))?;
        self.sync()
    }

    /// Renames a file into `target`. Durable only after [`Directory::sync`].
    pub fn rename(&self, name: &str, target: &Directory, new_name: &str) -> io::Result<()> {
        Ok(renameat(&self.handle, name, &target.handle, new_name)?)
    }

    /// Removes a file. Durable only after [`Directory::sync`].
    pub fn remove(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(&self.handle, name, AtFlags::empty())?)
    }

    pub fn sync(&self) -> io::Result<()> {
        self.handle.sync_all()
    }

    /// The names of the directory's regular files, except names that are not UTF-8.
    pub fn files(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::read_from(&self.handle)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { continue };
            let kind = match entry.file_type() {
                FileType::Unknown => match statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW) {
                    Err(rustix::io::Errno::NOENT) => continue,
                    status => FileType::from_raw_mode(status?.st_mode),
                },
                known => known,
            };
            if kind == FileType::RegularFile {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }
}
