//! Chooses a member's directories in the container image.
//!
//! The image starts in `/var/lib/etcd`, as etcd's does. Up to 0.7.0 it started in `/`, so a member
//! with relative directories may have its data there, and keeps using it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::fs::{Access, access, statfs};

use super::data_dir::RESTORE_PREFIX;

/// A file that exists only in the container image. On other machines, `/var/lib/etcd` belongs to an
/// installed etcd.
const IMAGE_MARKER: &str = "etc/coracle-image";
const WORKING_DIR: &str = "var/lib/etcd";

/// A member's `--data-dir` and `--wal-dir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDirs {
    pub data: PathBuf,
    pub wal: Option<PathBuf>,
}

/// The directories to use, with a warning if they are outside `/var/lib/etcd` unexpectedly.
#[derive(Debug, PartialEq, Eq)]
pub struct Placement {
    pub directories: MemberDirs,
    pub warning: Option<String>,
}

/// The file system of a container that runs Coracle's image.
#[derive(Debug)]
pub struct ContainerImage {
    root: PathBuf,
    /// Whether the user has chosen a working directory, which then applied in 0.7.0 too.
    has_own_working_dir: bool,
}

impl ContainerImage {
    /// Returns `None` outside the container image.
    pub fn find() -> Option<ContainerImage> {
        ContainerImage::find_in(Path::new("/"), &env::current_dir().unwrap_or_default())
    }

    fn find_in(root: &Path, working_dir: &Path) -> Option<ContainerImage> {
        root.join(IMAGE_MARKER).is_file().then(|| ContainerImage {
            root: root.to_owned(),
            has_own_working_dir: working_dir != root.join(WORKING_DIR),
        })
    }

    /// `/var/lib/etcd`.
    pub fn working_dir(&self) -> PathBuf {
        self.root.join(WORKING_DIR)
    }

    /// Where the image of 0.7.0 resolved `path`.
    pub fn former_path(&self, path: &Path) -> PathBuf {
        self.root.join(path)
    }

    /// Chooses the directories for the `given` ones. If `given.data` is just the default of
    /// `--container`, `etcds_default` is the relative data directory that etcd would use.
    pub fn choose_dirs(&self, given: MemberDirs, etcds_default: Option<&Path>) -> Placement {
        self.former_placement(&given).unwrap_or_else(|| {
            let (data, warning) = match etcds_default {
                Some(name) => self.choose_default(given.data, self.working_dir().join(name)),
                None => (given.data, None),
            };
            Placement { directories: MemberDirs { data, wal: given.wal }, warning }
        })
    }

    /// The directories below `/`, if a relative one has a member's files there. Both are resolved
    /// alike, so that a database is never paired with another member's WAL.
    fn former_placement(&self, given: &MemberDirs) -> Option<Placement> {
        let is_used = |path: &Path, has_files: fn(&Path) -> bool| {
            path.is_relative() && !self.has_own_working_dir && has_files(&self.former_path(path))
        };
        let (path, has_files): (&Path, fn(&Path) -> bool) = match &given.wal {
            _ if is_used(&given.data, has_member) => (&given.data, has_member),
            Some(wal) if is_used(wal, has_log) => (wal, has_log),
            _ => return None,
        };
        let (former, new) = (self.former_path(path), self.working_dir().join(path));
        let warning = outside_warning(&former, &new, has_files(&new));
        let data = self.former_path(&given.data);
        let wal = given.wal.as_deref().map(|path| self.former_path(path));
        Some(Placement { directories: MemberDirs { data, wal }, warning: Some(warning) })
    }

    /// Chooses between the data directory of `--container` and etcd's, and returns it with any
    /// warning. The container engine mounts an anonymous volume at `own`, so only a mount at
    /// `etcds` shows the user's intent.
    fn choose_default(&self, own: PathBuf, etcds: PathBuf) -> (PathBuf, Option<String>) {
        let storage = |path: &Path| StorageKind::detect(path, &self.root);
        let is_mounted = storage(&etcds) > StorageKind::ContainerLayer;
        let is_durable = storage(&etcds) >= storage(&own);
        let is_used = has_member(&etcds);
        let is_intended = is_mounted && is_durable;
        let warning = if has_member(&own) {
            (is_used || (is_intended && is_writable(&etcds)))
                .then(|| outside_warning(&own, &etcds, is_used))
        } else if is_intended || (is_used && is_durable) {
            // With an unwritable volume, the member must fail to start: elsewhere, its data would
            // be deleted with the container.
            return (etcds, None);
        } else {
            is_used.then(|| {
                format!(
                    "storing data in {}, because the member in {} is not on a persistent volume; \
                     to use that one, pass its absolute path",
                    own.display(),
                    etcds.display()
                )
            })
        };
        (own, warning)
    }
}

fn outside_warning(used: &Path, other: &Path, has_other_member: bool) -> String {
    let (used, other) = (used.display(), other.display());
    if has_other_member {
        format!(
            "using the member in {used}, although {other} has one too; to use that one, pass its \
             absolute path"
        )
    } else {
        format!(
            "using the member in {used}, but a new one would use {other}; pass the absolute path \
             of the directory that you intend"
        )
    }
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

    /// Creates a fake image root with these entries. A name that ends with `/` is a directory.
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
    /// container. An empty `data` stands for the default of `--container`.
    fn describe_placement(entries: &[&str], data: &str, wal: Option<&str>) -> String {
        let root = fake_image_root(entries);
        let image = ContainerImage::find_in(root.path(), &root.path().join(WORKING_DIR)).unwrap();
        let etcds_default = data.is_empty().then_some(Path::new("a.etcd"));
        let data = etcds_default.map_or(data.into(), |_| root.path().join("var/lib/coracle"));
        let given = MemberDirs { data, wal: wal.map(PathBuf::from) };
        let Placement { directories, warning } = image.choose_dirs(given, etcds_default);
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
    fn the_image_is_detected_by_its_marker() {
        let root = fake_image_root(&[]);
        fs::remove_file(root.path().join(IMAGE_MARKER)).unwrap();
        assert!(ContainerImage::find_in(root.path(), root.path()).is_none());
    }

    #[test]
    fn a_new_member_uses_the_given_directories() {
        assert_eq!(describe_placement(&[], "./a", Some("b")), "./a b");
        assert_eq!(describe_placement(&[], "/a", Some("b")), "/a b");
        assert_eq!(describe_placement(&["a/member/snap/", "a/member/wal/"], "a", None), "a");
        assert_eq!(describe_placement(&["var/lib/etcd/a/member/snap/db"], "a", None), "a");
    }

    #[test]
    fn a_member_below_the_root_keeps_its_data_and_wal_dirs() {
        for file in ["a/member/snap/db", "a/member/handover.db", "a/restoring-1/", "b/wal-1"] {
            let line = describe_placement(&[file], "a", Some("b"));
            assert!(line.starts_with("/a /b ") && line.contains("a new one would use"), "{line}");
        }
        let line = describe_placement(&["b/wal-1"], "", Some("b"));
        assert!(line.starts_with("/var/lib/coracle /b "), "{line}");
        let line =
            describe_placement(&["a/member/snap/db", "var/lib/etcd/a/member/snap/db"], "a", None);
        assert!(line.starts_with("/a ") && line.contains("/var/lib/etcd/a has one too"), "{line}");
    }

    #[test]
    fn without_a_volume_the_container_default_follows_an_existing_member() {
        let (own, etcds) = ("var/lib/coracle/member/snap/db", "var/lib/etcd/a.etcd/member/snap/db");
        assert_eq!(describe_placement(&[], "", None), "/var/lib/coracle");
        assert_eq!(describe_placement(&[own], "", None), "/var/lib/coracle");
        assert_eq!(describe_placement(&[etcds], "", None), "/var/lib/etcd/a.etcd");
        let line = describe_placement(&[own, etcds], "", None);
        assert!(line.starts_with("/var/lib/coracle ") && line.contains("has one too"), "{line}");
    }

    #[test]
    fn another_working_directory_keeps_relative_paths() {
        let root = fake_image_root(&["a/member/snap/db"]);
        let image = ContainerImage::find_in(root.path(), &root.path().join("work")).unwrap();
        let relative = MemberDirs { data: "a".into(), wal: Some("b".into()) };
        assert_eq!(image.choose_dirs(relative.clone(), None).directories, relative);
    }
}
