//! Places a member's directories in `/var/lib/etcd` when the container image has a volume there.
//!
//! That is the working directory of etcd's image, so etcd resolves its default and relative data
//! directories there. Coracle's image starts in `/`, against which existing members resolve their
//! data directory and other relative paths. So only the data and WAL directories are relocated, and
//! only if their location outside the volume neither holds a member nor is on more durable storage.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

use rustix::fs::{Access, access, statfs};

use super::data_dir::RESTORE_PREFIX;

/// A file that exists only in the container image. On other machines, `/var/lib/etcd` belongs to an
/// installed etcd.
const IMAGE_MARKER: &str = "etc/coracle-image";
/// The volume's mount point. The image lacks it, so it exists only if something is mounted or
/// copied at or below it.
const VOLUME: &str = "var/lib/etcd";

/// A member's `--data-dir` and `--wal-dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDirs {
    pub data: PathBuf,
    pub wal: Option<PathBuf>,
}

/// The directories to use, with a warning if they are outside the volume unexpectedly.
#[derive(Debug, PartialEq, Eq)]
pub struct Placement {
    pub directories: MemberDirs,
    pub warning: Option<String>,
}

/// The volume at `/var/lib/etcd` of a container that runs Coracle's image.
#[derive(Debug)]
pub struct EtcdVolume {
    root: PathBuf,
    /// Whether the working directory is `/`. If the user has chosen another one, etcd would resolve
    /// relative paths there too.
    is_cwd_root: bool,
}

impl EtcdVolume {
    /// Detects the volume. Returns `None` outside the container image, or if there is no volume.
    pub fn find() -> Option<EtcdVolume> {
        EtcdVolume::find_in(Path::new("/"), &env::current_dir().unwrap_or_default())
    }

    fn find_in(root: &Path, working_dir: &Path) -> Option<EtcdVolume> {
        let exists = root.join(IMAGE_MARKER).is_file() && root.join(VOLUME).is_dir();
        exists.then(|| EtcdVolume { root: root.to_owned(), is_cwd_root: working_dir == root })
    }

    pub fn path(&self) -> PathBuf {
        self.root.join(VOLUME)
    }

    /// Chooses between the `given` directories and their equivalents in the volume. If `given.data`
    /// is just the default of `--container`, `etcds_default` is the relative data directory that
    /// etcd would use.
    pub fn choose_dirs(&self, given: MemberDirs, etcds_default: Option<&Path>) -> Placement {
        let relocated = |path: &Path| self.resolve_in_volume(path).filter(|_| self.is_cwd_root);
        let data = etcds_default
            .map_or_else(|| relocated(&given.data), |path| self.resolve_in_volume(path));
        let wal = given.wal.as_deref().and_then(relocated);

        // Relocate both directories or neither, so that a database is never paired with another
        // member's WAL.
        let mut relocations = Vec::new();
        if let Some(to) = &data {
            relocations.push(Relocation {
                from: self.root.join(&given.data),
                to,
                is_used: has_member,
            });
        }
        if let (Some(from), Some(to)) = (&given.wal, &wal) {
            relocations.push(Relocation { from: self.root.join(from), to, is_used: has_log });
        }
        let existing = relocations.iter().find(|it| (it.is_used)(&it.from));
        let is_in_volume = relocations.iter().any(|it| (it.is_used)(it.to));
        let unwritable = relocations.iter().find(|it| !is_writable(it.to));
        let storage = |path: &Path| StorageKind::detect(path, &self.root);
        let endangered = relocations.iter().find(|it| storage(&it.from) > storage(it.to));
        // The container engine mounts an anonymous volume at the default data directory of
        // `--container`, so a mount indicates the user's intent only if it is at a relative
        // directory.
        let has_own_volume = etcds_default.is_none()
            && relocations
                .iter()
                .all(|it| storage(&it.from) >= storage(it.to).max(StorageKind::Tmpfs));

        let warning = match (existing, unwritable) {
            (Some(Relocation { from, to, .. }), _) if is_in_volume => Some(format!(
                "using the member in {}, although {} has one too; to use that one, pass its \
                 absolute path",
                from.display(),
                to.display()
            )),
            _ if endangered.is_some() => {
                endangered.filter(|_| is_in_volume).map(|Relocation { from, to, .. }| {
                    format!(
                        "storing data in {}, because the member in {} is not on a persistent \
                         volume; to use that one, pass its absolute path",
                        from.display(),
                        to.display()
                    )
                })
            }
            (None, _) if has_own_volume && !is_in_volume => None,
            (Some(Relocation { from, to, .. }), None) => Some(format!(
                "using the member in {}, outside the volume; to use the volume, stop the member \
                 and move the contents of that directory to {}",
                from.display(),
                to.display()
            )),
            // An unwritable volume has another purpose, such as certificates, so do not warn.
            (Some(_), Some(_)) => None,
            (None, Some(Relocation { from, to, .. })) if !is_in_volume => Some(format!(
                "storing data in {}, because {} is not writable; to use the volume, mount it \
                 read-write and give it to the container's user",
                from.display(),
                to.display()
            )),
            // A member in an unwritable volume must fail to start, not start empty elsewhere.
            (None, _) => {
                let directories =
                    MemberDirs { data: data.unwrap_or(given.data), wal: wal.or(given.wal) };
                return Placement { directories, warning: None };
            }
        };
        Placement { directories: given, warning }
    }

    /// The path in the volume to which etcd would resolve `path`; `None` if `path` is absolute,
    /// escapes the volume or already names the volume.
    fn resolve_in_volume(&self, path: &Path) -> Option<PathBuf> {
        let parts = PathBuf::from_iter(path.components().filter(|it| *it != Component::CurDir));
        let is_plain = parts.components().all(|it| matches!(it, Component::Normal(_)));
        (is_plain && !parts.starts_with(VOLUME)).then(|| self.path().join(parts))
    }
}

/// A directory's locations outside and inside the volume.
struct Relocation<'a> {
    from: PathBuf,
    to: &'a Path,
    is_used: fn(&Path) -> bool,
}

/// The kind of storage that backs a directory, ordered from the least to the most preferred for
/// data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StorageKind {
    /// The container's writable layer, which is deleted with the container.
    ContainerLayer,
    /// A tmpfs.
    Tmpfs,
    Volume,
}

impl StorageKind {
    fn detect(directory: &Path, root: &Path) -> StorageKind {
        let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(root);
        // Linux before 5.8 has no mount IDs, but the container layer is usually a separate device.
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        if mount_id(existing) == mount_id(root) && device(existing) == device(root) {
            StorageKind::ContainerLayer
        } else if is_tmpfs(existing) {
            StorageKind::Tmpfs
        } else {
            StorageKind::Volume
        }
    }
}

/// The ID of the mount that holds `path`. Unlike a device number, it distinguishes bind mounts of
/// one file system.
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

/// Whether `directory` has an entry with a matching name. An unreadable directory is assumed to
/// have one.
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

    /// Creates a fake image root with the volume and these entries. A name that ends with `/` is a
    /// directory.
    fn fake_image_root(entries: &[&str]) -> TempDir {
        let root = TempDir::new().unwrap();
        for entry in entries.iter().chain(&[IMAGE_MARKER, "var/lib/etcd/"]) {
            let (directory, file) = entry.rsplit_once('/').unwrap();
            fs::create_dir_all(root.path().join(directory)).unwrap();
            if !file.is_empty() {
                fs::write(root.path().join(entry), "").unwrap();
            }
        }
        root
    }

    /// Returns the chosen directories and any warning as one line, with paths as seen inside the
    /// container.
    fn describe_placement(entries: &[&str], data: &str, wal: Option<&str>) -> String {
        let root = fake_image_root(entries);
        let volume = EtcdVolume::find_in(root.path(), root.path()).unwrap();
        let given = MemberDirs { data: data.into(), wal: wal.map(PathBuf::from) };
        let Placement { directories, warning } = volume.choose_dirs(given, None);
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
    fn volume_is_detected_only_in_the_container_image() {
        let root = fake_image_root(&[]);
        fs::remove_file(root.path().join(IMAGE_MARKER)).unwrap();
        assert!(EtcdVolume::find_in(root.path(), root.path()).is_none());
        let root = fake_image_root(&[]);
        fs::remove_dir(root.path().join(VOLUME)).unwrap();
        assert!(EtcdVolume::find_in(root.path(), root.path()).is_none());
    }

    #[test]
    fn relative_directories_move_into_the_volume() {
        assert_eq!(describe_placement(&[], "a.etcd", None), "/var/lib/etcd/a.etcd");
        assert_eq!(describe_placement(&[], "./a", Some("b")), "/var/lib/etcd/a /var/lib/etcd/b");
        assert_eq!(describe_placement(&[], "/a", Some("b")), "/a /var/lib/etcd/b");
        assert_eq!(describe_placement(&[], "a", Some("/b")), "/var/lib/etcd/a /b");
        assert_eq!(
            describe_placement(&["a/member/snap/", "a/member/wal/"], "a", None),
            "/var/lib/etcd/a"
        );
        for path in ["/a", "../a", "var/lib/etcd/a"] {
            assert_eq!(describe_placement(&[], path, None), path);
        }
    }

    #[test]
    fn existing_member_keeps_its_data_and_wal_dirs() {
        for file in ["a/member/snap/db", "a/member/handover.db", "a/restoring-1/", "b/wal-1"] {
            let line = describe_placement(&[file], "a", Some("b"));
            assert!(line.starts_with("a b ") && line.contains("outside the volume"), "{line}");
        }
        let line =
            describe_placement(&["a/member/snap/db", "var/lib/etcd/a/member/snap/db"], "a", None);
        assert!(line.starts_with("a ") && line.contains("/var/lib/etcd/a has one too"), "{line}");
    }

    #[test]
    fn an_unusable_volume_without_a_member_is_reported() {
        let line = describe_placement(&["var/lib/etcd/a"], "a", None);
        assert!(line.starts_with("a ") && line.contains("is not writable"), "{line}");
        assert_eq!(describe_placement(&["var/lib/etcd/a", "a/member/snap/db"], "a", None), "a");
    }

    #[test]
    fn another_working_directory_affects_only_relative_paths() {
        let root = fake_image_root(&[]);
        let volume = EtcdVolume::find_in(root.path(), &root.path().join("work")).unwrap();
        let relative = MemberDirs { data: "a".into(), wal: Some("b".into()) };
        assert_eq!(volume.choose_dirs(relative.clone(), None).directories, relative);
        let default = MemberDirs { data: root.path().join("var/lib/coracle"), wal: None };
        let moved = volume.choose_dirs(default, Some(Path::new("a.etcd"))).directories;
        assert_eq!(moved.data, volume.path().join("a.etcd"));
    }
}
