//! The static files of the site: the console, the lessons and the laboratory.

use std::collections::HashMap;
use std::path::Path;
use std::{env, fs, io};

use bytes::Bytes;
use coracle_gateway::responses::{error, method_not_allowed, not_found, ok_response};
use http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Method, Response, StatusCode, request};

/// The path and the content of each file that `build.rs` has embedded.
const EMBEDDED_FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));
/// The environment variable that names a directory to serve instead of the embedded files.
pub const DIR_ENV_VAR: &str = "CORACLE_PAGE_DIR";
const INDEX: &str = "/index.html";

/// The message that explains how to get the web UI, for a binary built without it.
pub const MISSING_UI_MESSAGE: &str = "This binary was built without the web UI. `cargo \
                                  xtask install` and the packages of `cargo xtask dist` include \
                                  it. Or run `cargo xtask www` in Coracle's source, and set \
                                  CORACLE_PAGE_DIR to its www/dist directory.";

/// The site's files, each with its checksum, keyed by a path that starts with a slash.
pub struct WebAssets(HashMap<String, (Bytes, u32)>);

impl WebAssets {
    /// Loads the files from `CORACLE_PAGE_DIR` if it is set, and otherwise the embedded ones, of
    /// which there may be none.
    pub fn load() -> io::Result<WebAssets> {
        let mut assets = WebAssets(HashMap::new());
        match env::var_os(DIR_ENV_VAR).filter(|dir| !dir.is_empty()) {
            None => {
                EMBEDDED_FILES.iter().for_each(|(path, file)| assets.add(path, Bytes::from(*file)))
            }
            Some(dir) => assets.load_dir(dir.as_ref()).map_err(|cause| {
                let text = format!("{DIR_ENV_VAR} is {}: {cause}", dir.display());
                io::Error::new(cause.kind(), text)
            })?,
        }
        Ok(assets)
    }

    fn load_dir(&mut self, dir: &Path) -> io::Result<()> {
        // Never publish an unrelated directory, such as a home directory, by mistake.
        if !["index.html", "coracle.wasm"].iter().all(|file| dir.join(file).is_file()) {
            return Err(io::Error::other("it is not a directory built by `cargo xtask www`"));
        }
        let mut dirs = vec![(dir.to_owned(), String::new())];
        while let Some((dir, url_path)) = dirs.pop() {
            for entry in fs::read_dir(dir)? {
                let entry = entry?;
                let url_path = format!("{url_path}/{}", entry.file_name().display());
                match entry.file_type()?.is_dir() {
                    true => dirs.push((entry.path(), url_path)),
                    false => self.add(&url_path, fs::read(entry.path())?.into()),
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &str, file: Bytes) {
        let checksum = crc32c::crc32c(&file);
        self.0.insert(path.to_owned(), (file, checksum));
    }

    pub fn has_index_page(&self) -> bool {
        self.0.contains_key(INDEX)
    }

    pub fn file(&self, path: &str) -> Option<Bytes> {
        self.0.get(path).map(|(file, _)| file.clone())
    }

    pub(crate) fn respond(&self, head: &request::Parts) -> Response<Bytes> {
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return method_not_allowed();
        }
        if !self.has_index_page() {
            return error(StatusCode::NOT_FOUND, MISSING_UI_MESSAGE);
        }
        let path = Some(head.uri.path()).filter(|path| *path != "/").unwrap_or(INDEX);
        let Some((file, checksum)) = self.0.get(path) else { return not_found() };
        let tag = HeaderValue::try_from(format!("\"{checksum:x}-{:x}\"", file.len())).ok();
        let mut response = ok_response(HeaderValue::from_static(media_type(path)), file.clone());
        if tag.is_some() && head.headers.get(IF_NONE_MATCH) == tag.as_ref() {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response.body_mut().clear();
        }
        response.headers_mut().extend(tag.map(|tag| (ETAG, tag)));
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        response
    }
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "wasm" => "application/wasm",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "txt" | "md" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}
