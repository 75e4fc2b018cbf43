//! Writes the report of `coracle test --faults` as HTML and JSON.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use coracle_checks::report::{Font, Report};
use tempfile::NamedTempFile;

use crate::console::assets::WebAssets;

/// The paths of the HTML and the JSON file; `None` if the user wants neither.
pub(super) struct ReportFiles(Option<[PathBuf; 2]>);

impl ReportFiles {
    /// Checks before the run that the files can be written. An earlier run's files are deleted, so
    /// that they are not taken for the result of this one if it is interrupted.
    pub(super) fn prepare(name: &str) -> Result<ReportFiles> {
        let stem = name.strip_suffix(".html").or(name.strip_suffix(".json")).unwrap_or(name);
        let paths = ["html", "json"].map(|extension| PathBuf::from(format!("{stem}.{extension}")));
        let paths = (!name.is_empty()).then_some(paths);
        for path in paths.iter().flatten() {
            let deleted = fs::remove_file(path).or_else(|error| match error.kind() {
                ErrorKind::NotFound => Ok(()),
                _ => Err(error),
            });
            deleted
                .and_then(|()| temp_file_for(path))
                .with_context(|| write_error_message(path))?;
        }
        Ok(ReportFiles(paths))
    }

    /// Writes the report files. Returns a line with their paths, if there are any.
    pub(super) fn write(&self, report: &Report) -> Result<Option<String>> {
        let Some([html, json]) = &self.0 else { return Ok(None) };
        for (path, text) in [(html, report.html(&fonts())), (json, report.json())] {
            // Write atomically, so that parallel runs in one directory do not mix their files'
            // contents.
            let write = || {
                let mut file = temp_file_for(path)?;
                file.write_all(text.as_bytes())?;
                io::Result::Ok(file.persist(path)?)
            };
            write().with_context(|| write_error_message(path))?;
        }
        Ok(Some(format!("{} (timeline, recipes), {}", html.display(), json.display())))
    }
}

/// The fonts of the web UI; empty if the UI is not embedded in this binary.
fn fonts() -> Vec<Font> {
    let Ok(page) = WebAssets::load() else { return Vec::new() };
    let font =
        |family, name| Some(Font { family, file: page.file(&format!("/fonts/{name}.woff2"))? });
    let fonts = [font("Inter Variable", "inter"), font("JetBrains Mono", "jetbrains-mono")];
    fonts.into_iter().flatten().collect()
}

/// A temporary file next to `path`, which only its owner can read: a report contains keys, values
/// and the program's output.
fn temp_file_for(path: &Path) -> io::Result<NamedTempFile> {
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(".".as_ref());
    NamedTempFile::new_in(directory)
}

fn write_error_message(path: &Path) -> String {
    format!("cannot write {}; choose another --report, or --report= for none", path.display())
}
