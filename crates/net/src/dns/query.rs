//! Asks the name servers one question, over UDP, and over TCP if the answer is too long.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::Srv;
use super::settings::Settings;
use crate::tls::go_system_error_text;

const MAX_DATAGRAM: usize = 4096;
const HEADER_BYTES: usize = 12;
/// The record after a question that allows datagrams of 1,232 bytes (RFC 6891).
const EDNS: [u8; 11] = [0, 0, 41, 0x04, 0xd0, 0, 0, 0, 0, 0, 0];
/// A flag in the header's third byte.
const TRUNCATED: u8 = 2;

#[derive(Debug, PartialEq)]
pub(super) enum Record {
    Address(IpAddr),
    Name(String),
    Srv(Srv),
}

/// At least one record, or the last server that was asked and Go's text for its failure.
pub(super) async fn ask(
    settings: &Settings,
    name: &str,
    kind: TYPE,
) -> Result<Vec<Record>, (SocketAddr, String)> {
    let Settings { servers, options, .. } = settings;
    let limit = Duration::from_secs(options.timeout.max(1).into());
    let mut failure = (servers[0], String::new());
    for &server in (0..options.attempts.max(1)).flat_map(|_| servers) {
        failure = match timeout(limit, exchange(name, kind, server, options.use_vc)).await {
            Ok(Ok(records)) if records.is_empty() => {
                return Err((server, "no such host".to_owned()));
            }
            Ok(Ok(records)) => return Ok(records),
            Ok(Err(error)) => (server, go_system_error_text(&error)),
            Err(_) => (server, "i/o timeout".to_owned()),
        };
    }
    Err(failure)
}

async fn exchange(
    name: &str,
    kind: TYPE,
    server: SocketAddr,
    only_tcp: bool,
) -> io::Result<Vec<Record>> {
    let question = question(name, kind)?;
    if !only_tcp {
        let answer = by_datagram(&question, false, server).await?;
        if answer[2] & TRUNCATED == 0 {
            return records(&answer, kind);
        }
    }
    // A firewall may allow only UDP, and an old server only short datagrams, so both are tried.
    tokio::select! {
        Ok(answer) = by_stream(&question, server) => records(&answer, kind),
        Some(found) = async {
            let answer = by_datagram(&question, true, server).await.ok()?;
            records(&answer, kind).ok().filter(|it| !it.is_empty() && answer[2] & TRUNCATED == 0)
        }, if !only_tcp => Ok(found),
        else => Err(io::Error::other("no response over TCP")),
    }
}

async fn by_stream(question: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&(question.len() as u16).to_be_bytes()[..], question].concat()).await?;
    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

async fn by_datagram(
    question: &[u8],
    may_be_long: bool,
    server: SocketAddr,
) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(server).await?;
    let mut extended = [question, if may_be_long { &EDNS } else { &[] }].concat();
    // The number of additional records.
    extended[HEADER_BYTES - 1] = may_be_long.into();
    socket.send(&extended).await?;
    loop {
        let mut answer = Vec::with_capacity(MAX_DATAGRAM);
        socket.recv_buf(&mut answer).await?;
        // Another datagram may be forged.
        if is_answer_to(question, &answer) {
            return Ok(answer);
        }
    }
}

fn question(name: &str, kind: TYPE) -> io::Result<Vec<u8>> {
    let mut packet = Packet::new_query(rand::random());
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    packet.build_bytes_vec().map_err(io::Error::other)
}

/// Whether `answer` repeats the ID and the question.
fn is_answer_to(question: &[u8], answer: &[u8]) -> bool {
    let repeated = answer.get(HEADER_BYTES..question.len());
    answer.starts_with(&question[..2])
        && repeated.is_some_and(|it| it.eq_ignore_ascii_case(&question[HEADER_BYTES..]))
}

/// None if the name has none. Fails if another server may know more.
fn records(answer: &[u8], kind: TYPE) -> io::Result<Vec<Record>> {
    let packet =
        Packet::parse(answer).map_err(|_| io::Error::other("cannot unmarshal DNS message"))?;
    let is_final = packet.has_flags(PacketFlag::AUTHORITATIVE_ANSWER)
        || packet.has_flags(PacketFlag::RECURSION_AVAILABLE);
    match packet.rcode() {
        RCODE::NameError => return Ok(Vec::new()),
        RCODE::NoError if is_final || !packet.answers.is_empty() => {}
        RCODE::NoError => return Err(io::Error::other("lame referral")),
        _ => return Err(io::Error::other("server misbehaving")),
    }
    let found = packet.answers.into_iter().filter_map(|record| match (record.rdata, kind) {
        (RData::A(it), TYPE::A) => Some(Record::Address(Ipv4Addr::from(it.address).into())),
        (RData::AAAA(it), TYPE::AAAA) => Some(Record::Address(Ipv6Addr::from(it.address).into())),
        (RData::PTR(it), TYPE::PTR) => Some(Record::Name(it.0.to_string())),
        (RData::SRV(it), TYPE::SRV) => {
            let target = format!("{}.", it.target);
            Some(Record::Srv(Srv {
                priority: it.priority,
                weight: it.weight,
                port: it.port,
                target,
            }))
        }
        _ => None,
    });
    Ok(found.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An answer with one record, whose owner is a pointer to the name in the question.
    fn answer(question: &[u8], target: &[u8]) -> Vec<u8> {
        let mut message = question.to_vec();
        message[2] |= 0x80;
        message[7] = 1;
        message.extend_from_slice(&[0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60]);
        message.extend_from_slice(&(6 + target.len() as u16).to_be_bytes());
        message.extend_from_slice(&[0, 1, 0, 2, 0x09, 0x4c]);
        message.extend_from_slice(target);
        message
    }

    #[test]
    fn records_are_read() {
        let question = question("_etcd-server._tcp.example.com", TYPE::SRV).unwrap();
        // "infra0" and a pointer to "example.com" in the question.
        let found = records(&answer(&question, b"\x06infra0\xc0\x1e"), TYPE::SRV).unwrap();
        let expected =
            Srv { priority: 1, weight: 2, port: 2380, target: "infra0.example.com.".to_owned() };
        assert_eq!(found, [Record::Srv(expected)]);
    }

    #[test]
    fn invalid_responses_cause_no_panic() {
        let question = question("a.b", TYPE::SRV).unwrap();
        let mut whole = answer(&question, b"\x01c\x00");
        for at in 0..whole.len() {
            assert!(records(&whole[..at], TYPE::SRV).is_err(), "{at}");
            for byte in 0..=255 {
                let changed = [&whole[..at], &[byte], &whole[at + 1..]].concat();
                assert!(records(&changed, TYPE::SRV).unwrap_or_default().len() <= 1);
            }
        }
        // A name that points to itself.
        assert!(
            records(&answer(&question, &[0xc0, (question.len() + 18) as u8]), TYPE::SRV).is_err()
        );
        whole[3] |= 3;
        assert!(is_answer_to(&question, &whole) && records(&whole, TYPE::SRV).unwrap().is_empty());
        whole[0] ^= 1;
        assert!(!is_answer_to(&question, &whole));
    }
}
