//! The paths of the repository, of downloads and of builds.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs};

/// The repository's root, from any directory in it.
pub(crate) fn root() -> &'static Path {
    static ROOT: OnceLock<PathBuf> = OnceLock::new();
    ROOT.get_or_init(|| {
        let directory = env::current_dir().unwrap_or_default();
        find_root(env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from), &directory)
    })
}

/// Finds the root from `CARGO_MANIFEST_DIR` at run time, or else from the current directory. A
/// compile-time path would be wrong after the checkout was moved or copied with its builds.
fn find_root(package: Option<PathBuf>, directory: &Path) -> PathBuf {
    let ancestors = package.as_deref().and_then(Path::parent);
    let ancestors = ancestors.into_iter().chain(directory.ancestors());
    let mut roots = ancestors.filter(|directory| directory.join("xtask/src/paths.rs").exists());
    roots.next().unwrap_or(directory).to_owned()
}

/// The directory for downloads: Python and Node packages, and etcd.
pub(crate) fn cache() -> PathBuf {
    root().join(".cache")
}

/// Cargo's target directory, which `CARGO_TARGET_DIR` overrides.
pub(crate) fn target() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| root().join("target"), |directory| root().join(directory))
}

/// The directory for Cargo's intermediate files: [`target`], unless `CARGO_BUILD_BUILD_DIR` is set.
pub(crate) fn build() -> PathBuf {
    match env::var_os("CARGO_BUILD_BUILD_DIR") {
        None => target(),
        // Cargo expands templates such as `{cargo-cache-home}` to absolute paths.
        Some(template) if template.as_encoded_bytes().starts_with(b"{") => template.into(),
        Some(directory) => root().join(directory),
    }
}

/// Formats `path` for output, relative to the repository's root if it is inside it.
pub(crate) fn display(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

/// The first executable file called `name` on `PATH`.
pub(crate) fn program(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .map(|directory| directory.join(name))
        .find(|path| is_program(path))
}

/// Whether `path` is a file that may be executed.
pub(crate) fn is_program(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    fs::metadata(path).is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_root_of_copied_checkout() {
        let copy = env::temp_dir().join(format!("coracle-copy-{}", std::process::id()));
        let source = copy.join("xtask/src");
        fs::create_dir_all(&source).unwrap();
        fs::write(source.join("paths.rs"), "").unwrap();
        let found = [find_root(Some(copy.join("xtask")), Path::new("/")), find_root(None, &source)];
        fs::remove_dir_all(&copy).unwrap();
        assert_eq!(found, [copy.clone(), copy]);
    }
}
