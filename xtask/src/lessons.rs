//! Parses and validates the site's lessons, with the same program that loads third-party lessons.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::build::{bindgen, lesson_reader};
use crate::files::{files_below, remove_dir};
use crate::run::run;
use crate::{offline, paths};

/// The package of the lesson reader.
pub(crate) const PACKAGE: &str = "coracle-lessons";
/// The base name of the lesson reader's files in the site. `www/boot.js` loads them.
const NAME: &str = "lessons";
/// The SCORM manifest, which lists the lessons for learning management systems.
const MANIFEST: &str = "imsmanifest.xml";
/// The directory of `www` with the course.
const COURSE: &str = "lessons";
/// The directories of `www` with Markdown in the format of lessons, one subdirectory per language.
const COLLECTIONS: [&str; 2] = [COURSE, "scenarios"];
/// The directory of `www` with the sources of the questions' pages.
pub(crate) const QUESTIONS: &str = "questions";

/// The files to publish, each with its path in the site. `compiled` is the directory with the
/// program's module.
pub(crate) fn files(compiled: &Path, work: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = Vec::new();
    for collection in COLLECTIONS {
        files.extend(convert(collection, work)?);
    }
    files.extend(questions(work)?);
    run(bindgen()?.arg(compiled.join(format!("{PACKAGE}.wasm"))).arg(work).arg(NAME))?;
    files.push((work.join(format!("{NAME}.js")), PathBuf::from(format!("{NAME}.js"))));
    files.push((work.join(format!("{NAME}_bg.wasm")), PathBuf::from(format!("{NAME}.wasm"))));
    Ok(files)
}

/// Converts the files of one collection to JSON, and lists them in its `index.json`.
fn convert(collection: &str, work: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let sources = paths::root().join("www").join(collection);
    let converted = work.join(collection);
    remove_dir(&converted)?;
    run(lesson_reader()?.arg(&sources).arg(&converted)).context("a lesson has to be corrected")?;
    let mut files = Vec::new();
    for language in fs::read_dir(&converted)? {
        let language = language?;
        for file in fs::read_dir(language.path())? {
            let file = file?;
            let site_path = match file.file_name() {
                // Learning management systems expect the manifest at the site's root.
                name if name == MANIFEST && collection == COURSE => PathBuf::from(MANIFEST),
                name if name == MANIFEST => continue,
                name => Path::new(collection).join(language.file_name()).join(name),
            };
            files.push((file.path(), site_path));
        }
    }
    Ok(files)
}

/// Generates the pages of the questions and the sitemap. The course must be converted first.
fn questions(work: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let (sources, pages) = (paths::root().join("www").join(QUESTIONS), work.join(QUESTIONS));
    remove_dir(&pages)?;
    let course = work.join(COURSE).join("en/index.json");
    let mut reader = lesson_reader()?;
    reader.arg("questions").arg(sources).arg(course).arg(&pages).args(offline::site_url()?);
    run(&mut reader).context("a question has to be corrected")?;
    files_below(&pages)
}
