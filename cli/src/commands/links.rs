//! `coracle links`: creates symlinks to the program under the names of etcd's programs. Invoked by
//! one of these names, it behaves as that program.

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The names of the etcd programs that Coracle can stand in for.
const ETCD_PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

const USAGE: &str = "usage: coracle links [DIRECTORY]";

/// Creates the links in the directory that `arguments` name, or next to the program; returns a
/// listing of them. Fails if another program has one of the names.
pub fn create(arguments: &[String]) -> Result<String, String> {
    let program = env::current_exe().map_err(|error| format!("this program: {error}"))?;
    let program_dir = program.parent().unwrap_or(Path::new("/")).to_owned();
    let dir = match arguments {
        [] => program_dir.clone(),
        [dir] if !dir.starts_with('-') => PathBuf::from(dir),
        [help] if matches!(help.as_str(), "-h" | "--help") => return Ok(format!("{USAGE}\n")),
        _ => return Err(USAGE.to_owned()),
    };
    let is_program_dir = dir.canonicalize().is_ok_and(|dir| dir == program_dir);
    // A relative link stays valid when the directory is moved or copied.
    let target = if is_program_dir { program.file_name().map(PathBuf::from) } else { None };
    let target = target.unwrap_or_else(|| program.clone());
    let mut listing = String::new();
    for name in ETCD_PROGRAMS {
        let link = dir.join(name);
        create_symlink(&target, &program, &link)
            .map_err(|error| format!("{}: {error}", link.display()))?;
        listing += &format!("{} -> {}\n", link.display(), target.display());
    }
    Ok(listing)
}

fn create_symlink(target: &Path, program: &Path, link: &Path) -> io::Result<()> {
    match fs::symlink_metadata(link) {
        Ok(found) => {
            let is_ours = link.canonicalize().is_ok_and(|found| found == program);
            if !found.is_symlink() || link.exists() && !is_ours {
                let text =
                    "another program already has this name: remove it or choose another directory";
                return Err(io::Error::other(text));
            }
            // An existing link may point to a file that no longer exists.
            fs::remove_file(link)?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    symlink(target, link)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_symlinks_are_replaced_but_executables_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let make_all = || create(&[dir.path().to_str().unwrap().to_owned()]);
        let program = env::current_exe().unwrap();
        symlink("/nowhere", dir.path().join("etcdctl")).unwrap();
        for _ in 0..2 {
            make_all().unwrap();
            for name in ETCD_PROGRAMS {
                assert_eq!(dir.path().join(name).canonicalize().unwrap(), program);
            }
        }
        fs::remove_file(dir.path().join("etcd")).unwrap();
        fs::write(dir.path().join("etcd"), "another").unwrap();
        assert!(make_all().unwrap_err().contains("another program"));
        assert_eq!(fs::read_to_string(dir.path().join("etcd")).unwrap(), "another");
    }
}
