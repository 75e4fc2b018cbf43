//! Writes the report of `coracle test --faults` as HTML, JSON and JUnit XML, with its requests.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use coracle_checks::history::History;
use coracle_checks::report::{Font, Report, request_lines};
use coracle_server::console::assets::WebAssets;
use tempfile::NamedTempFile;

const EXTENSIONS: [&str; 4] = [".html", ".json", ".xml", ".requests.jsonl"];

/// The path for each of the [`EXTENSIONS`]; `None` if the user wants no files.
pub(super) struct ReportFiles(Option<[PathBuf; 4]>);

impl ReportFiles {
    /// Checks before the run that the files can be written. An earlier run's files are deleted, so
    /// that they are not taken for the result of this one if it is interrupted.
    pub(super) fn prepare(name: &str) -> Result<ReportFiles> {
        let stem = EXTENSIONS.iter().find_map(|it| name.strip_suffix(it)).unwrap_or(name);
        let paths = EXTENSIONS.map(|extension| PathBuf::from(format!("{stem}{extension}")));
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
    pub(super) fn write(&self, report: &Report, history: &History) -> Result<Option<String>> {
        let Some(paths @ [html, json, junit, requests]) = &self.0 else { return Ok(None) };
        let texts = [
            report.html(&fonts()),
            report.json(),
            report.junit(),
            request_lines(history).collect(),
        ];
        for (path, text) in paths.iter().zip(texts) {
            // Write atomically, so that parallel runs in one directory do not mix their files'
            // contents.
            let write = || {
                let mut file = temp_file_for(path)?;
                file.write_all(text.as_bytes())?;
                io::Result::Ok(file.persist(path)?)
            };
            write().with_context(|| write_error_message(path))?;
        }
        let [html, json, junit, requests] = [html, json, junit, requests].map(|it| it.display());
        Ok(Some(format!("{html} (timeline, recipes), {json}, {junit}, {requests}")))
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
