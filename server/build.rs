//! Embeds the web UI from the directory `CORACLE_EMBED_PAGE`, if that variable is set. `cargo xtask
//! dist` sets it; other builds need no WebAssembly.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const EMBED_DIR_VARIABLE: &str = "CORACLE_EMBED_PAGE";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={EMBED_DIR_VARIABLE}");
    let mut rows = Vec::new();
    if let Some(dir) = env::var_os(EMBED_DIR_VARIABLE) {
        let dir = fs::canonicalize(dir)?;
        println!("cargo::rerun-if-changed={}", dir.display());
        list_files(&dir, "", &mut rows)?;
    }
    rows.sort();
    let output = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("page.rs");
    fs::write(output, format!("&[{}]", rows.concat()))
}

/// Adds a row with the name and the content of each file under `dir`.
fn list_files(dir: &Path, prefix: &str, rows: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let (path, name) = (entry.path(), format!("{prefix}/{}", entry.file_name().display()));
        match path.is_dir() {
            true => list_files(&path, &name, rows)?,
            false => rows.push(format!("({name:?}, include_bytes!({path:?})),\n")),
        }
    }
    Ok(())
}
