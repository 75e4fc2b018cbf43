//! Embeds the page in the folder `CORACLE_EMBED_PAGE`, if that variable is set. `cargo xtask dist`
//! sets it; other builds need no WebAssembly.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const VARIABLE: &str = "CORACLE_EMBED_PAGE";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let mut rows = Vec::new();
    if let Some(folder) = env::var_os(VARIABLE) {
        let folder = fs::canonicalize(folder)?;
        println!("cargo::rerun-if-changed={}", folder.display());
        list(&folder, "", &mut rows)?;
    }
    rows.sort();
    let output = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("page.rs");
    fs::write(output, format!("&[{}]", rows.concat()))
}

/// Adds a row with the name and the content of each file below `folder`.
fn list(folder: &Path, place: &str, rows: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, name) = (entry.path(), format!("{place}/{}", entry.file_name().display()));
        match path.is_dir() {
            true => list(&path, &name, rows)?,
            false => rows.push(format!("({name:?}, include_bytes!({path:?})),\n")),
        }
    }
    Ok(())
}
