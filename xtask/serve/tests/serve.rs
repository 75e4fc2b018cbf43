//! Runs the file server on a directory beside a file that it must not serve.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
fn only_files_in_the_directory_are_served_until_the_input_closes() {
    let directory = tempfile::tempdir().unwrap();
    let site = directory.path().join("site");
    fs::create_dir(&site).unwrap();
    fs::write(site.join("index.html"), "hello").unwrap();
    fs::write(site.join("coracle.wasm"), "\0asm").unwrap();
    fs::write(directory.path().join("secret"), "no").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_coracle-serve"));
    command.arg(site).arg("0").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = command.spawn().unwrap();
    let address = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let send = |request: &str| {
        let mut stream = TcpStream::connect(&address).unwrap();
        let headers = "Host: x\r\nConnection: close\r\nIf-None-Match: *";
        write!(stream, "{request} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    };

    assert!(send("GET /").ends_with("\r\n\r\nhello"));
    let head = send("HEAD /index.html?a=1");
    assert!(head.contains("cache-control: no-cache\r\n") && head.ends_with("\r\n\r\n"), "{head}");
    assert!(send("GET /coracle.wasm").contains("type: application/wasm\r\n"));
    for target in ["/../secret", "/%2e%2e/secret", "/missing", "//etc/passwd", "/site/.."] {
        let response = send(&format!("GET {target}"));
        assert!(response.starts_with("HTTP/1.1 404 "), "{target}: {response}");
    }
    assert!(send("PUT /").starts_with("HTTP/1.1 405 "));
    drop(server.stdin.take());
    assert!(server.wait().unwrap().success());
}
