//! A minimal static file server that serves one directory, such as the site, on localhost.
//!
//! It supports HTTP/1.1 with one request per connection. Any other web server can serve the site
//! too.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

/// The longest accepted request line with its headers.
const REQUEST_BYTES_MAX: u64 = 64 * 1024;
const IO_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves `directory` on this port of 127.0.0.1 (0: any free one) from background threads, until
/// the process exits.
pub(crate) fn serve(directory: &Path, port: u16) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .with_context(|| format!("cannot listen on port {port} of 127.0.0.1"))?;
    let address = listener.local_addr()?;
    let directory: Arc<Path> = directory.into();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let directory = directory.clone();
            // Ignore I/O errors, such as a browser disconnecting.
            thread::spawn(move || handle_connection(stream, &directory));
        }
    });
    Ok(address)
}

fn handle_connection(stream: TcpStream, directory: &Path) -> std::io::Result<()> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    let mut reader = BufReader::new(&stream).take(REQUEST_BYTES_MAX);
    let mut request = String::new();
    reader.read_line(&mut request)?;
    let mut header = String::new();
    while reader.read_line(&mut header)? > 2 {
        header.clear();
    }
    let mut words = request.split_whitespace();
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let (status, content_type, body) = match (method, resolve_path(directory, target)) {
        ("GET" | "HEAD", Some(path)) => ("200 OK", media_type(&path), fs::read(&path)?),
        ("GET" | "HEAD", None) => ("404 Not Found", "text/plain", b"no such file\n".to_vec()),
        _ => ("405 Method Not Allowed", "text/plain", b"only GET\n".to_vec()),
    };
    let length = body.len();
    write!(
        &stream,
        "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\
         Cache-Control: no-cache\r\nConnection: close\r\n\r\n"
    )?;
    if method != "HEAD" {
        (&stream).write_all(&body)?;
    }
    Ok(())
}

/// The file for a request's target, if the directory contains it.
fn resolve_path(directory: &Path, target: &str) -> Option<PathBuf> {
    let path = target.split(['?', '#']).next()?.strip_prefix('/')?;
    let path = if path.is_empty() { "index.html" } else { path };
    let inside = Path::new(path).components().all(|part| matches!(part, Component::Normal(_)));
    Some(directory.join(path)).filter(|path| inside && path.is_file())
}

fn media_type(path: &Path) -> &'static str {
    match path.extension().and_then(|extension| extension.to_str()).unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "wasm" => "application/wasm",
        "json" => "application/json",
        "webmanifest" => "application/manifest+json",
        "svg" => "image/svg+xml",
        "woff2" => "font/woff2",
        "png" => "image/png",
        "ico" => "image/x-icon",
        "txt" | "md" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send_request(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).unwrap();
        write!(stream, "{request}\r\nHost: x\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn only_files_in_the_directory_are_served() {
        let directory = std::env::temp_dir().join(format!("coracle-site-{}", std::process::id()));
        fs::create_dir_all(directory.join("site")).unwrap();
        fs::write(directory.join("site/index.html"), "hello").unwrap();
        fs::write(directory.join("site/coracle.wasm"), "\0asm").unwrap();
        fs::write(directory.join("secret"), "no").unwrap();
        let address = serve(&directory.join("site"), 0).unwrap();

        assert!(send_request(address, "GET / HTTP/1.1").ends_with("\r\n\r\nhello"));
        assert!(send_request(address, "HEAD /index.html?a=1 HTTP/1.1").ends_with("close\r\n\r\n"));
        assert!(
            send_request(address, "GET /coracle.wasm HTTP/1.1")
                .contains("Type: application/wasm\r\n")
        );
        for target in ["/../secret", "/missing", "//etc/passwd", "secret", "/site/.."] {
            let response = send_request(address, &format!("GET {target} HTTP/1.1"));
            assert!(response.starts_with("HTTP/1.1 404 "), "{target}: {response}");
        }
        assert!(send_request(address, "PUT / HTTP/1.1").starts_with("HTTP/1.1 405 "));
        fs::remove_dir_all(&directory).unwrap();
    }
}
