//! Starts three members in this process, stops one, and uses the other two.
//!
//! Run it with `cargo run --example embed`.

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;

use coracle_server::embed::Cluster;

fn main() -> Result<(), Box<dyn Error>> {
    let mut cluster = Cluster::start(3, &[])?;
    let endpoints = cluster.endpoints();
    println!("endpoints: {}", endpoints.join(","));

    // etcd's JSON API encodes keys and values in base64. These are `greeting` and `hello`.
    post(&endpoints[0], "/v3/kv/put", r#"{"key": "Z3JlZXRpbmc=", "value": "aGVsbG8="}"#)?;
    cluster.members[0].stop();
    println!("{}", post(&endpoints[1], "/v3/kv/range", r#"{"key": "Z3JlZXRpbmc="}"#)?);
    Ok(())
}

/// Sends a request to the JSON gateway. A real program would use a client such as `etcd-client`.
fn post(endpoint: &str, path: &str, json: &str) -> Result<String, Box<dyn Error>> {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://"))?;
    write!(stream, "POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{json}", json.len())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") => Ok(body.to_owned()),
        _ => Err(response.into()),
    }
}
