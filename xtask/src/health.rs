//! Checks over HTTP whether a store answers, with a plain socket.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Whether `GET /health` at this address succeeds.
pub(crate) fn answers(address: SocketAddr) -> bool {
    answer(address).is_ok_and(|text| text.starts_with("HTTP/1.1 200"))
}

fn answer(client: SocketAddr) -> std::io::Result<String> {
    let limit = Duration::from_secs(2);
    let mut stream = TcpStream::connect_timeout(&client, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    write!(stream, "GET /health HTTP/1.1\r\nHost: {client}\r\nConnection: close\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}
