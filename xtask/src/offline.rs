//! Names the release, and lists its files with their hashes. `www/offline.js` uses both to store
//! the site for visits without a network, and to keep the files of different releases apart.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

/// The path of the list in the site.
const LIST: &str = "files.json";
const PREVIEW: &str = "preview.png";
const SITEMAP: &str = "sitemap.xml";
/// The attributes of the element in each page that receives the name of the release.
const UNNAMED: &str = r#"name="coracle-release" content="""#;
/// What stands in a page for the size of the program, whose download it shows.
const PROGRAM_BYTES: &str = "PROGRAM_BYTES";
/// How many bytes of a hash are listed.
const HASH_BYTES: usize = 8;

/// Takes the laboratory's files, each with its path in the site. Returns them with the name of the
/// release in all pages, and with the list. The name is a hash of all files, and is listed in place
/// of a page's hash.
pub(crate) fn release(
    mut files: Vec<(PathBuf, PathBuf)>,
    work: &Path,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut hashes = BTreeMap::new();
    for (from, place) in &files {
        hashes.insert(place.display().to_string(), hash(&fs::read(from)?));
    }
    let release = hash(&serde_json::to_vec(&hashes)?);
    let named = format!(r#"name="coracle-release" content="{release}""#);
    let site = site_url()?;
    let program = files.iter().find(|(_, place)| place.ends_with("coracle.wasm"));
    let bytes = fs::metadata(&program.context("the site has no program")?.0)?.len().to_string();
    for (from, place) in &mut files {
        if place.extension().is_some_and(|extension| extension == "html") {
            let page = fs::read_to_string(&from)?.replace(PROGRAM_BYTES, &bytes);
            ensure!(page.contains(UNNAMED), "{} needs <meta {UNNAMED}>", from.display());
            *from = work.join("pages").join(&place);
            fs::create_dir_all(from.parent().unwrap_or(work))?;
            let preview = preview(site.as_deref(), place);
            fs::write(from, page.replace(UNNAMED, &named).replace(PREVIEW, &preview))?;
            hashes.insert(place.display().to_string(), release.clone());
        }
    }
    // Only other sites read these files.
    hashes.remove(PREVIEW);
    hashes.remove(SITEMAP);
    let list = work.join(LIST);
    fs::write(&list, serde_json::to_string_pretty(&hashes)? + "\n")?;
    files.push((list, PathBuf::from(LIST)));
    Ok(files)
}

/// The public address of the site without a trailing slash, if `CORACLE_SITE_URL` has one.
pub(crate) fn site_url() -> Result<Option<String>> {
    let url = std::env::var("CORACLE_SITE_URL").unwrap_or_default();
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    ensure!(
        url.is_empty() || has_scheme && !url.contains([' ', '"', '?', '#']),
        "CORACLE_SITE_URL must be an address such as https://example.org/coracle, not {url}"
    );
    Ok(has_scheme.then(|| url.trim_end_matches('/').to_owned()))
}

/// The address of the picture for link previews of a page. Most sites need an absolute one.
fn preview(site: Option<&str>, page: &Path) -> String {
    match site {
        Some(site) => format!("{site}/{PREVIEW}"),
        None => format!("./{}{PREVIEW}", "../".repeat(page.components().count() - 1)),
    }
}

/// The beginning of the SHA-256, in hex.
pub(crate) fn hash(bytes: &[u8]) -> String {
    Sha256::digest(bytes)[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}
