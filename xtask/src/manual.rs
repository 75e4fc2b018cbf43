//! `cargo xtask manual`: builds `docs/` as a website with MkDocs (`xtask/manual`). A broken link or
//! anchor fails the build, and so does a page that `docs/README.md` does not list.
//!
//! Only the site's ZIP contains the manual. It stays out of `www/dist`, which the binary embeds and
//! browsers store for offline use.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::file_server::FileServer;
use crate::files::remove_dir;
use crate::run::run;
use crate::wasm::Build;
use crate::{paths, setup};

/// The manual's directory in the site, and in `target`.
const DIRECTORY: &str = "manual";
/// The attributes of the unfilled `<meta>` element. The front page links to the manual only if its
/// `content` names a directory.
const EMPTY_MANUAL_META: &str = r#"name="coracle-manual" content="""#;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Serve the manual on this port of 127.0.0.1 until Ctrl-C.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "8000")]
    serve: Option<u16>,
    /// Check in a browser that searches for common terms find the right pages.
    #[arg(long)]
    test: bool,
}

pub(crate) fn manual(options: &Options) -> Result<()> {
    let manual = build()?;
    println!("    the manual is in {}", paths::display(&manual));
    if options.test {
        test_search(&manual)?;
    }
    if let Some(port) = options.serve {
        FileServer::start(&manual, port)?.run()?;
    }
    Ok(())
}

/// Returns the directory of the built manual.
pub(crate) fn build() -> Result<PathBuf> {
    let manual = paths::target().join(DIRECTORY);
    let mut mkdocs = setup::mkdocs()?;
    mkdocs.current_dir(paths::root().join("xtask/manual"));
    run(mkdocs.args(["build", "--site-dir"]).arg(&manual))?;
    Ok(manual)
}

fn test_search(manual: &Path) -> Result<()> {
    let mut node = Command::new("node");
    setup::browser(Build::Quick)?.set_environment(&mut node);
    // Serving the parent directory also tests that the manual works under a sub-path.
    let server = FileServer::start(manual.parent().unwrap_or(manual), 0)?;
    node.env("CORACLE_URL", format!("http://{}/{DIRECTORY}/", server.address));
    run(node.arg(paths::root().join("xtask/manual/search.mjs")))
}

/// Replaces the directory `site` with a copy of `page` that contains `manual` and links to it.
pub(crate) fn assemble_site(page: &Path, manual: &Path, site: &Path) -> Result<()> {
    remove_dir(site)?;
    run(Command::new("cp").arg("-R").arg(page).arg(site))?;
    run(Command::new("cp").arg("-R").arg(manual).arg(site.join(DIRECTORY)))?;
    // Editing the page does not invalidate it for the service worker, which compares only the
    // release ID.
    let front = site.join("index.html");
    let text = fs::read_to_string(&front)?;
    ensure!(text.contains(EMPTY_MANUAL_META), "index.html needs <meta {EMPTY_MANUAL_META}>");
    let filled_meta = format!(r#"name="coracle-manual" content="{DIRECTORY}""#);
    Ok(fs::write(front, text.replace(EMPTY_MANUAL_META, &filled_meta))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assemble_site_adds_manual_without_changing_source() -> Result<()> {
        let work = tempfile::tempdir()?;
        let [page, manual, site] = ["page", "built", "site"].map(|name| work.path().join(name));
        for directory in [&page, &manual, &site] {
            fs::create_dir(directory)?;
        }
        fs::copy(paths::root().join("www/index.html"), page.join("index.html"))?;
        fs::write(manual.join("teaching.html"), "")?;
        fs::write(site.join("stale.html"), "")?;

        assemble_site(&page, &manual, &site)?;

        assert!(site.join("manual/teaching.html").exists() && !site.join("stale.html").exists());
        let front = |directory: &Path| fs::read_to_string(directory.join("index.html"));
        assert!(front(&site)?.contains(r#"<meta name="coracle-manual" content="manual">"#));
        assert!(front(&page)?.contains(EMPTY_MANUAL_META) && !page.join(DIRECTORY).exists());
        Ok(())
    }
}
