//! Joins the style sheets that `www/styles/page.css` imports into one file.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const PAGE: &str = "styles/page.css";

/// Takes files with their paths in the site, and puts the joined file in the place of the list.
pub(crate) fn join(files: &mut [(PathBuf, PathBuf)], work: &Path) -> Result<()> {
    let list = files.iter_mut().find(|(_, place)| place == Path::new(PAGE));
    let (source, _) = list.with_context(|| format!("the site has no {PAGE}"))?;
    let mut joined = String::new();
    for line in fs::read_to_string(&source)?.lines() {
        if let Some(name) = line.strip_prefix("@import \"").and_then(|it| it.strip_suffix("\";")) {
            let sheet = fs::read_to_string(source.with_file_name(name));
            joined += &sheet.with_context(|| format!("{PAGE} imports {name}, which is missing"))?;
        }
    }
    *source = work.join("page.css");
    Ok(fs::write(source, joined)?)
}
