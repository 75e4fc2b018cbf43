//! The files of the page: the console, the lessons and the laboratory.

use std::collections::HashMap;
use std::path::Path;
use std::{env, fs, io};

use bytes::Bytes;
use coracle_gateway::pages::{content, error, method_not_allowed, not_found};
use http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Method, Response, StatusCode, request};

/// The path and the content of each file that `build.rs` has embedded.
const EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));
/// The variable with a folder whose files are served instead.
pub(crate) const FOLDER: &str = "CORACLE_PAGE_DIR";
const INDEX: &str = "/index.html";

/// How to get the page, for a binary without it.
pub(crate) const MISSING: &str = "This binary was built without the web UI. `cargo xtask install` \
                                  and the packages of `cargo xtask dist` include it. Or run `cargo \
                                  xtask www` in Coracle's source, and set CORACLE_PAGE_DIR to its \
                                  www/dist directory.";

/// The files by their paths, which begin with a slash, each with its checksum.
pub(crate) struct Page(HashMap<String, (Bytes, u32)>);

impl Page {
    /// The page in `CORACLE_PAGE_DIR`, or else the embedded one, which may have no files.
    pub(crate) fn load() -> io::Result<Page> {
        let mut page = Page(HashMap::new());
        match env::var_os(FOLDER).filter(|folder| !folder.is_empty()) {
            None => EMBEDDED.iter().for_each(|(path, file)| page.add(path, Bytes::from(*file))),
            Some(folder) => page.read(folder.as_ref()).map_err(|cause| {
                let text = format!("{FOLDER} is {}: {cause}", folder.display());
                io::Error::new(cause.kind(), text)
            })?,
        }
        Ok(page)
    }

    fn read(&mut self, folder: &Path) -> io::Result<()> {
        // A wrong folder, such as a home directory, must not be published.
        if !["index.html", "coracle.wasm"].iter().all(|file| folder.join(file).is_file()) {
            return Err(io::Error::other("it is not a directory built by `cargo xtask www`"));
        }
        let mut folders = vec![(folder.to_owned(), String::new())];
        while let Some((folder, place)) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let place = format!("{place}/{}", entry.file_name().display());
                match entry.file_type()?.is_dir() {
                    true => folders.push((entry.path(), place)),
                    false => self.add(&place, fs::read(entry.path())?.into()),
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &str, file: Bytes) {
        let checksum = crc32c::crc32c(&file);
        self.0.insert(path.to_owned(), (file, checksum));
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.contains_key(INDEX)
    }

    pub(crate) fn file(&self, path: &str) -> Option<Bytes> {
        self.0.get(path).map(|(file, _)| file.clone())
    }

    pub(crate) fn answer(&self, head: &request::Parts) -> Response<Bytes> {
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return method_not_allowed();
        }
        if !self.exists() {
            return error(StatusCode::NOT_FOUND, MISSING);
        }
        let path = Some(head.uri.path()).filter(|path| *path != "/").unwrap_or(INDEX);
        let Some((file, checksum)) = self.0.get(path) else { return not_found() };
        let tag = HeaderValue::try_from(format!("\"{checksum:x}-{:x}\"", file.len())).ok();
        let mut response = content(HeaderValue::from_static(media_type(path)), file.clone());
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
