//! Changes the owner of restored files to the member's user, because operators restore as root.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, lchown};
use std::path::Path;

use anyhow::{Context, Result, ensure};

#[derive(Clone, Copy)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl Owner {
    pub fn of_path(path: &Path) -> Option<Owner> {
        fs::metadata(path).ok().map(|it| Owner { user: it.uid(), group: it.gid() })
    }

    /// Fails if this process would create files that the owner cannot read.
    pub(super) fn check_can_chown(self) -> Result<()> {
        let own = rustix::process::geteuid();
        ensure!(
            own.is_root() || own.as_raw() == self.user,
            "the member runs as the user {}; run this command as that user or as root",
            self.user
        );
        Ok(())
    }

    /// Changes the owner of one of the member's directories, which may be a symbolic link to
    /// another disk.
    pub(super) fn chown_dir(self, directory: &Path) -> Result<()> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        chown(directory, Some(self.user), Some(self.group))
            .with_context(|| format!("cannot change the owner of {}", directory.display()))
    }

    /// Changes the owner of `path` recursively. Each directory is changed after its entries, so the
    /// new owner cannot swap an entry during the traversal.
    pub(super) fn chown_recursively(self, path: &Path) -> Result<()> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        if fs::symlink_metadata(path)?.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| self.chown_recursively(&entry?.path()))?;
        }
        lchown(path, Some(self.user), Some(self.group))
            .with_context(|| format!("cannot change the owner of {}", path.display()))?;
        Ok(fs::File::open(path)?.sync_all()?)
    }
}
