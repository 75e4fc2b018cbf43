//! Places a member's directories in `/var/lib/etcd` when the container image has a volume there.
//!
//! That is the working directory of etcd's image, so etcd resolves its default and relative data
//! directories there. Coracle's image starts in `/`, where existing members have their data and
//! their other relative paths. So only the data and WAL directories move, and only while their
//! location outside the volume has no member, and is not the safer one.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

use rustix::fs::{Access, access, statfs};

use super::data_dir::RESTORE_PREFIX;

/// Only the image has this file. On other machines, `/var/lib/etcd` belongs to an installed etcd.
const MARKER: &str = "etc/coracle-image";
/// The image lacks this directory. It exists if anything is mounted or copied at or below it.
const VOLUME: &str = "var/lib/etcd";

/// A member's `--data-dir` and `--wal-dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directories {
    pub data: PathBuf,
    pub wal: Option<PathBuf>,
}

/// The directories to use, and why they are not in the volume.
#[derive(Debug, PartialEq, Eq)]
pub struct Placement {
    pub directories: Directories,
    pub warning: Option<String>,
}

/// The volume at `/var/lib/etcd` of a container that runs Coracle's image.
#[derive(Debug)]
pub struct EtcdVolume {
    root: PathBuf,
    /// If the user has chosen a working directory, etcd resolves relative paths there too.
    starts_in_root: bool,
}

impl EtcdVolume {
    /// `None` outside the image, and without the volume.
    pub fn find() -> Option<EtcdVolume> {
        EtcdVolume::find_in(Path::new("/"), &env::current_dir().unwrap_or_default())
    }

    fn find_in(root: &Path, working_dir: &Path) -> Option<EtcdVolume> {
        let exists = root.join(MARKER).is_file() && root.join(VOLUME).is_dir();
        exists.then(|| EtcdVolume { root: root.to_owned(), starts_in_root: working_dir == root })
    }

    pub fn path(&self) -> PathBuf {
        self.root.join(VOLUME)
    }

    /// Chooses between `given` and the volume. `etcds_default` is the relative data directory that
    /// etcd would use, if `given.data` is only the default of `--container`.
    pub fn place(&self, given: Directories, etcds_default: Option<&Path>) -> Placement {
        let relocated = |path: &Path| self.inside(path).filter(|_| self.starts_in_root);
        let data = etcds_default.map_or_else(|| relocated(&given.data), |path| self.inside(path));
        let wal = given.wal.as_deref().and_then(relocated);

        // Both move or neither, so that a database is never paired with another member's log.
        let mut moves = Vec::new();
        if let Some(to) = &data {
            moves.push(Move { from: self.root.join(&given.data), to, is_used: has_member });
        }
        if let (Some(from), Some(to)) = (&given.wal, &wal) {
            moves.push(Move { from: self.root.join(from), to, is_used: has_log });
        }
        let existing = moves.iter().find(|it| (it.is_used)(&it.from));
        let is_in_volume = moves.iter().any(|it| (it.is_used)(it.to));
        let unwritable = moves.iter().find(|it| !is_writable(it.to));
        let storage = |path: &Path| Storage::of(path, &self.root);
        let endangered = moves.iter().find(|it| storage(&it.from) > storage(it.to));
        // The engine mounts an anonymous volume at the default of `--container`, so only a mount
        // at a relative directory shows where the user wants the data.
        let has_own_volume = etcds_default.is_none()
            && moves.iter().all(|it| storage(&it.from) >= storage(it.to).max(Storage::Memory));

        let warning = match (existing, unwritable) {
            (Some(Move { from, to, .. }), _) if is_in_volume => Some(format!(
                "using the member in {}, although {} has one too; to use that one, pass its \
                 absolute path",
                from.display(),
                to.display()
            )),
            _ if endangered.is_some() => {
                endangered.filter(|_| is_in_volume).map(|Move { from, to, .. }| {
                    format!(
                        "storing data in {}, because the member in {} is not on a persistent \
                         volume; to use that one, pass its absolute path",
                        from.display(),
                        to.display()
                    )
                })
            }
            (None, _) if has_own_volume && !is_in_volume => None,
            (Some(Move { from, to, .. }), None) => Some(format!(
                "using the member in {}, outside the volume; to use the volume, stop the member \
                 and move the contents of that directory to {}",
                from.display(),
                to.display()
            )),
            // The volume is there for something else, such as certificates.
            (Some(_), Some(_)) => None,
            (None, Some(Move { from, to, .. })) if !is_in_volume => Some(format!(
                "storing data in {}, because {} is not writable; to use the volume, mount it \
                 read-write and give it to the container's user",
                from.display(),
                to.display()
            )),
            // A member in an unwritable volume must fail to start, not start empty elsewhere.
            (None, _) => {
                let directories =
                    Directories { data: data.unwrap_or(given.data), wal: wal.or(given.wal) };
                return Placement { directories, warning: None };
            }
        };
        Placement { directories: given, warning }
    }

    /// Where etcd resolves `path`; `None` if it is absolute, leaves the volume or already names it.
    fn inside(&self, path: &Path) -> Option<PathBuf> {
        let parts = PathBuf::from_iter(path.components().filter(|it| *it != Component::CurDir));
        let is_plain = parts.components().all(|it| matches!(it, Component::Normal(_)));
        (is_plain && !parts.starts_with(VOLUME)).then(|| self.path().join(parts))
    }
}

/// A directory's locations outside and inside the volume.
struct Move<'a> {
    from: PathBuf,
    to: &'a Path,
    is_used: fn(&Path) -> bool,
}

/// What holds a directory, from the least to the most deliberate choice for keeping data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Storage {
    /// The container's writable layer, which is deleted with it.
    Layer,
    /// A tmpfs.
    Memory,
    Volume,
}

impl Storage {
    fn of(directory: &Path, root: &Path) -> Storage {
        let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(root);
        // Before Linux 5.8 there are no mount IDs, but the layer is usually a device of its own.
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        if mount_id(existing) == mount_id(root) && device(existing) == device(root) {
            Storage::Layer
        } else if is_tmpfs(existing) {
            Storage::Memory
        } else {
            Storage::Volume
        }
    }
}

/// Unlike a device number, this tells bind mounts of one file system apart.
#[cfg(target_os = "linux")]
fn mount_id(path: &Path) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

    let status = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
    (status.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(status.stx_mnt_id)
}

#[cfg(not(target_os = "linux"))]
fn mount_id(_: &Path) -> Option<u64> {
    None
}

fn is_tmpfs(path: &Path) -> bool {
    const TMPFS_MAGIC: i128 = 0x0102_1994;
    statfs(path).is_ok_and(|it| i128::from(it.f_type) == TMPFS_MAGIC)
}

/// Whether the directory has files of etcd, of Coracle or of a restore. A failed start leaves empty
/// directories behind, which do not count.
fn has_member(data_dir: &Path) -> bool {
    let member = data_dir.join("member");
    has_entry(&member, |name| !matches!(name, "snap" | "wal"))
        || ["snap", "wal"].iter().any(|name| has_entry(&member.join(name), |_| true))
        || has_entry(data_dir, |name| name.starts_with(RESTORE_PREFIX))
}

fn has_log(wal_dir: &Path) -> bool {
    has_entry(wal_dir, |name| name.starts_with("wal-") || name.ends_with(".wal"))
}

/// A directory that cannot be read may have one.
fn has_entry(directory: &Path, matches: impl Fn(&str) -> bool) -> bool {
    match fs::read_dir(directory) {
        Ok(entries) => entries.flatten().any(|it| matches(&it.file_name().to_string_lossy())),
        Err(error) => {
            !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        }
    }
}

/// Whether this process can create `directory`, or files in it.
fn is_writable(directory: &Path) -> bool {
    let existing = directory.ancestors().find(|it| it.exists());
    existing.is_some_and(|it| it.is_dir() && access(it, Access::WRITE_OK).is_ok())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// The image with the volume and these entries. A name that ends with `/` is a directory.
    fn container(entries: &[&str]) -> TempDir {
        let root = TempDir::new().unwrap();
        for entry in entries.iter().chain(&[MARKER, "var/lib/etcd/"]) {
            let (directory, file) = entry.rsplit_once('/').unwrap();
            fs::create_dir_all(root.path().join(directory)).unwrap();
            if !file.is_empty() {
                fs::write(root.path().join(entry), "").unwrap();
            }
        }
        root
    }

    /// The directories and the warning in one line, as the container sees them.
    fn placed(entries: &[&str], data: &str, wal: Option<&str>) -> String {
        let root = container(entries);
        let volume = EtcdVolume::find_in(root.path(), root.path()).unwrap();
        let given = Directories { data: data.into(), wal: wal.map(PathBuf::from) };
        let Placement { directories, warning } = volume.place(given, None);
        let wal = directories.wal.unwrap_or_default();
        let line = format!(
            "{} {} {}",
            directories.data.display(),
            wal.display(),
            warning.unwrap_or_default()
        );
        line.replace(root.path().to_str().unwrap(), "").trim().to_owned()
    }

    #[test]
    fn only_the_image_with_a_volume_is_affected() {
        let root = container(&[]);
        fs::remove_file(root.path().join(MARKER)).unwrap();
        assert!(EtcdVolume::find_in(root.path(), root.path()).is_none());
        let root = container(&[]);
        fs::remove_dir(root.path().join(VOLUME)).unwrap();
        assert!(EtcdVolume::find_in(root.path(), root.path()).is_none());
    }

    #[test]
    fn relative_directories_move_into_the_volume() {
        assert_eq!(placed(&[], "a.etcd", None), "/var/lib/etcd/a.etcd");
        assert_eq!(placed(&[], "./a", Some("b")), "/var/lib/etcd/a /var/lib/etcd/b");
        assert_eq!(placed(&[], "/a", Some("b")), "/a /var/lib/etcd/b");
        assert_eq!(placed(&[], "a", Some("/b")), "/var/lib/etcd/a /b");
        assert_eq!(placed(&["a/member/snap/", "a/member/wal/"], "a", None), "/var/lib/etcd/a");
        for path in ["/a", "../a", "var/lib/etcd/a"] {
            assert_eq!(placed(&[], path, None), path);
        }
    }

    #[test]
    fn an_existing_member_stays_with_both_directories() {
        for file in ["a/member/snap/db", "a/member/handover.db", "a/restoring-1/", "b/wal-1"] {
            let line = placed(&[file], "a", Some("b"));
            assert!(line.starts_with("a b ") && line.contains("outside the volume"), "{line}");
        }
        let line = placed(&["a/member/snap/db", "var/lib/etcd/a/member/snap/db"], "a", None);
        assert!(line.starts_with("a ") && line.contains("/var/lib/etcd/a has one too"), "{line}");
    }

    #[test]
    fn an_unusable_volume_without_a_member_is_reported() {
        let line = placed(&["var/lib/etcd/a"], "a", None);
        assert!(line.starts_with("a ") && line.contains("is not writable"), "{line}");
        assert_eq!(placed(&["var/lib/etcd/a", "a/member/snap/db"], "a", None), "a");
    }

    #[test]
    fn another_working_directory_affects_only_relative_paths() {
        let root = container(&[]);
        let volume = EtcdVolume::find_in(root.path(), &root.path().join("work")).unwrap();
        let relative = Directories { data: "a".into(), wal: Some("b".into()) };
        assert_eq!(volume.place(relative.clone(), None).directories, relative);
        let default = Directories { data: root.path().join("var/lib/coracle"), wal: None };
        let moved = volume.place(default, Some(Path::new("a.etcd"))).directories;
        assert_eq!(moved.data, volume.path().join("a.etcd"));
    }
}
