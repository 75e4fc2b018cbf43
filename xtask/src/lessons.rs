//! Reads and checks the page's lessons, with the program that also reads lessons from other sites.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::build::{bindgen, lesson_reader};
use crate::paths;
use crate::run::run;

/// The package of this program.
pub(crate) const PACKAGE: &str = "coracle-lessons";
/// The name of the program's files in the site. `www/boot.js` loads them.
const NAME: &str = "lessons";
/// The list of lessons for learning platforms.
const MANIFEST: &str = "imsmanifest.xml";

/// The files to publish, each with its path in the site. `compiled` is the folder with the
/// program's module.
pub(crate) fn files(compiled: &Path, work: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let sources = paths::root().join("www/lessons");
    let read = work.join("lessons");
    if read.exists() {
        fs::remove_dir_all(&read)?;
    }
    run(lesson_reader()?.arg(&sources).arg(&read)).context("a lesson has to be corrected")?;
    let mut files = Vec::new();
    for language in fs::read_dir(&read)? {
        let language = language?;
        for file in fs::read_dir(language.path())? {
            let file = file?;
            let place = match file.file_name() {
                // Learning platforms look for it here.
                name if name == MANIFEST => PathBuf::from(MANIFEST),
                name => Path::new("lessons").join(language.file_name()).join(name),
            };
            files.push((file.path(), place));
        }
    }
    run(bindgen()?.arg(compiled.join(format!("{PACKAGE}.wasm"))).arg(work).arg(NAME))?;
    files.push((work.join(format!("{NAME}.js")), PathBuf::from(format!("{NAME}.js"))));
    files.push((work.join(format!("{NAME}_bg.wasm")), PathBuf::from(format!("{NAME}.wasm"))));
    Ok(files)
}
