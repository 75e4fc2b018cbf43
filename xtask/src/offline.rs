//! Computes the release ID, and lists the site's files with their hashes. `www/offline.js` uses
//! both to cache the site for offline use, and to keep the files of different releases apart.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use crate::files::write;

/// The path of the file list in the site.
const FILE_LIST: &str = "files.json";
const PREVIEW: &str = "preview.png";
const SITEMAP: &str = "sitemap.xml";
/// The attributes of the `<meta>` element in each page that receives the release ID.
const EMPTY_RELEASE_META: &str = r#"name="coracle-release" content="""#;
/// The placeholder for the size of the WebAssembly module, whose download progress the page shows.
const PROGRAM_BYTES: &str = "PROGRAM_BYTES";
/// The number of bytes to which the listed hashes are truncated.
const HASH_BYTES: usize = 8;

/// Takes the laboratory's files, each with its path in the site. Returns them with the release ID
/// inserted into every HTML page, plus the file list. The ID is a hash of all files, and is listed
/// in place of each page's hash.
pub(crate) fn stamp_release(
    mut files: Vec<(PathBuf, PathBuf)>,
    work: &Path,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut hashes = BTreeMap::new();
    for (from, site_path) in &files {
        hashes.insert(site_path.display().to_string(), hash(&fs::read(from)?));
    }
    let release = hash(&serde_json::to_vec(&hashes)?);
    let filled_meta = format!(r#"name="coracle-release" content="{release}""#);
    let site = site_url()?;
    let program = files.iter().find(|(_, site_path)| site_path.ends_with("coracle.wasm"));
    let bytes = fs::metadata(&program.context("the site has no program")?.0)?.len().to_string();
    for (from, site_path) in &mut files {
        if site_path.extension().is_some_and(|extension| extension == "html") {
            let page = fs::read_to_string(&from)?.replace(PROGRAM_BYTES, &bytes);
            ensure!(
                page.contains(EMPTY_RELEASE_META),
                "{} needs <meta {EMPTY_RELEASE_META}>",
                from.display()
            );
            *from = work.join("pages").join(&site_path);
            let preview = preview_url(site.as_deref(), site_path);
            write(from, page.replace(EMPTY_RELEASE_META, &filled_meta).replace(PREVIEW, &preview))?;
            hashes.insert(site_path.display().to_string(), release.clone());
        }
    }
    // Do not cache the preview image and the sitemap, which only crawlers and other sites fetch.
    hashes.remove(PREVIEW);
    hashes.remove(SITEMAP);
    let list = work.join(FILE_LIST);
    fs::write(&list, serde_json::to_string_pretty(&hashes)? + "\n")?;
    files.push((list, PathBuf::from(FILE_LIST)));
    Ok(files)
}

/// The site's public URL without a trailing slash, if `CORACLE_SITE_URL` is set.
pub(crate) fn site_url() -> Result<Option<String>> {
    let url = std::env::var("CORACLE_SITE_URL").unwrap_or_default();
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    ensure!(
        url.is_empty() || has_scheme && !url.contains([' ', '"', '?', '#']),
        "CORACLE_SITE_URL must be an address such as https://example.org/coracle, not {url}"
    );
    Ok(has_scheme.then(|| url.trim_end_matches('/').to_owned()))
}

/// The URL of a page's link preview image. Most sites that show previews need an absolute URL.
fn preview_url(site: Option<&str>, page: &Path) -> String {
    match site {
        Some(site) => format!("{site}/{PREVIEW}"),
        None => format!("./{}{PREVIEW}", "../".repeat(page.components().count() - 1)),
    }
}

/// The truncated SHA-256 of `bytes`, in hex.
pub(crate) fn hash(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(&Sha256::digest(bytes)[..HASH_BYTES])
}
