//! `coracle-serve DIR PORT` serves a directory on 127.0.0.1, on any free port if `PORT` is 0. It
//! prints its address, and exits when its standard input closes, so it never outlives its parent.
//!
//! It is a separate program because xtask compiles first in a new clone, and needs no runtime.

use std::net::Ipv4Addr;
use std::{env, io, process, thread};

use anyhow::{Context, Result, bail};
use http::header::{CACHE_CONTROL, IF_MODIFIED_SINCE, IF_NONE_MATCH};
use http::{HeaderValue, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tower_http::services::ServeDir;
use tower_http::set_header::SetResponseHeader;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args_os().skip(1));
    let [directory, port] = &arguments[..] else { bail!("usage: coracle-serve DIR PORT") };
    let port: u16 = port.to_string_lossy().parse()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener =
        listener.with_context(|| format!("cannot listen on port {port} of 127.0.0.1"))?;
    println!("{}", listener.local_addr()?);
    thread::spawn(|| {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    });
    // A rebuild replaces the files, so browsers must ask again.
    let no_cache = HeaderValue::from_static("no-cache");
    let files = SetResponseHeader::overriding(ServeDir::new(directory), CACHE_CONTROL, no_cache);
    loop {
        // An error concerns only one connection.
        let Ok((stream, _)) = listener.accept().await else { continue };
        // A response's head and body are separate writes, which Nagle's algorithm would delay.
        _ = stream.set_nodelay(true);
        let files = TowerToHyperService::new(files.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            // Always send the whole file: tests measure it, and modification times are too coarse
            // to tell two quick builds apart.
            request.headers_mut().remove(IF_MODIFIED_SINCE);
            request.headers_mut().remove(IF_NONE_MATCH);
            files.call(request)
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
