//! `coracle links`: links the program under the names of etcd's programs. Called by one of these
//! names, it behaves as that program.

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The names by which the program behaves as one of etcd's.
const NAMES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

const USAGE: &str = "usage: coracle links [DIRECTORY]";

/// Makes the links in the folder that `arguments` name, or beside the program; returns a text that
/// lists them. Fails if another program has one of the names.
pub fn make(arguments: &[String]) -> Result<String, String> {
    let program = env::current_exe().map_err(|error| format!("this program: {error}"))?;
    let beside = program.parent().unwrap_or(Path::new("/")).to_owned();
    let folder = match arguments {
        [] => beside.clone(),
        [folder] if !folder.starts_with('-') => PathBuf::from(folder),
        [help] if matches!(help.as_str(), "-h" | "--help") => return Ok(format!("{USAGE}\n")),
        _ => return Err(USAGE.to_owned()),
    };
    let is_beside = folder.canonicalize().is_ok_and(|folder| folder == beside);
    // A relative link stays valid when the folder is moved or copied.
    let target = if is_beside { program.file_name().map(PathBuf::from) } else { None };
    let target = target.unwrap_or_else(|| program.clone());
    let mut said = String::new();
    for name in NAMES {
        let link = folder.join(name);
        link_to(&target, &program, &link)
            .map_err(|error| format!("{}: {error}", link.display()))?;
        said += &format!("{} -> {}\n", link.display(), target.display());
    }
    Ok(said)
}

fn link_to(target: &Path, program: &Path, link: &Path) -> io::Result<()> {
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
    fn links_are_replaced_but_programs_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let make_all = || make(&[folder.path().to_str().unwrap().to_owned()]);
        let program = env::current_exe().unwrap();
        symlink("/nowhere", folder.path().join("etcdctl")).unwrap();
        for _ in 0..2 {
            make_all().unwrap();
            for name in NAMES {
                assert_eq!(folder.path().join(name).canonicalize().unwrap(), program);
            }
        }
        fs::remove_file(folder.path().join("etcd")).unwrap();
        fs::write(folder.path().join("etcd"), "another").unwrap();
        assert!(make_all().unwrap_err().contains("another program"));
        assert_eq!(fs::read_to_string(folder.path().join("etcd")).unwrap(), "another");
    }
}
