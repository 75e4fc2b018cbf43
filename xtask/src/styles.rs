//! Concatenates the style sheets that `www/styles/page.css` imports into one file.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const MAIN_STYLESHEET: &str = "styles/page.css";

/// Replaces `page.css` in `files`, a list of sources and their paths in the site, with the
/// concatenation of its imports.
pub(crate) fn bundle(files: &mut [(PathBuf, PathBuf)], work: &Path) -> Result<()> {
    let list = files.iter_mut().find(|(_, site_path)| site_path == Path::new(MAIN_STYLESHEET));
    let (source, _) = list.with_context(|| format!("the site has no {MAIN_STYLESHEET}"))?;
    let mut joined = String::new();
    for line in fs::read_to_string(&source)?.lines() {
        if let Some(name) = line.strip_prefix("@import \"").and_then(|it| it.strip_suffix("\";")) {
            let sheet = fs::read_to_string(source.with_file_name(name));
            joined += &sheet
                .with_context(|| format!("{MAIN_STYLESHEET} imports {name}, which is missing"))?;
        }
    }
    *source = work.join("page.css");
    Ok(fs::write(source, joined)?)
}
