//! Sends one query to the name servers over UDP, and falls back to TCP if the response is
//! truncated.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::SrvRecord;
use super::settings::ResolverSettings;
use crate::tls::go_system_error_text;

const MAX_DATAGRAM: usize = 4096;
const HEADER_BYTES: usize = 12;
/// The EDNS OPT record that follows the question and allows datagrams of 1,232 bytes (RFC 6891).
const EDNS: [u8; 11] = [0, 0, 41, 0x04, 0xd0, 0, 0, 0, 0, 0, 0];
/// The TC (truncated) flag in the header's third byte.
const TRUNCATED: u8 = 2;

#[derive(Debug, PartialEq)]
pub(super) enum Record {
    Address(IpAddr),
    Name(String),
    Srv(SrvRecord),
}

/// Queries the name servers in turn. Returns at least one record, or the last server queried and
/// Go's error message for its failure.
pub(super) async fn resolve(
    settings: &ResolverSettings,
    name: &str,
    kind: TYPE,
) -> Result<Vec<Record>, (SocketAddr, String)> {
    let ResolverSettings { servers, options, .. } = settings;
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
    let question = encode_query(name, kind)?;
    if !only_tcp {
        let response = query_udp(&question, false, server).await?;
        if response[2] & TRUNCATED == 0 {
            return parse_records(&response, kind);
        }
    }
    // Race TCP against UDP with EDNS, because a firewall may block TCP, and an old server may not
    // support large datagrams.
    tokio::select! {
        Ok(response) = query_tcp(&question, server) => parse_records(&response, kind),
        Some(found) = async {
            let response = query_udp(&question, true, server).await.ok()?;
            let found = parse_records(&response, kind).ok();
            found.filter(|it| !it.is_empty() && response[2] & TRUNCATED == 0)
        }, if !only_tcp => Ok(found),
        else => Err(io::Error::other("no response over TCP")),
    }
}

async fn query_tcp(question: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&(question.len() as u16).to_be_bytes()[..], question].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

async fn query_udp(question: &[u8], use_edns: bool, server: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(server).await?;
    let mut extended = [question, if use_edns { &EDNS } else { &[] }].concat();
    // Set the number of additional records.
    extended[HEADER_BYTES - 1] = use_edns.into();
    socket.send(&extended).await?;
    loop {
        let mut response = Vec::with_capacity(MAX_DATAGRAM);
        socket.recv_buf(&mut response).await?;
        // Ignore datagrams that do not match the query; they may be spoofed.
        if is_response_to(question, &response) {
            return Ok(response);
        }
    }
}

fn encode_query(name: &str, kind: TYPE) -> io::Result<Vec<u8>> {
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

/// Whether `response` has the same ID and question as the query.
fn is_response_to(question: &[u8], response: &[u8]) -> bool {
    let repeated = response.get(HEADER_BYTES..question.len());
    response.starts_with(&question[..2])
        && repeated.is_some_and(|it| it.eq_ignore_ascii_case(&question[HEADER_BYTES..]))
}

/// Parses the records of a response; empty if the name has none. Fails if another server should be
/// tried.
fn parse_records(response: &[u8], kind: TYPE) -> io::Result<Vec<Record>> {
    let packet =
        Packet::parse(response).map_err(|_| io::Error::other("cannot unmarshal DNS message"))?;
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
            Some(Record::Srv(SrvRecord {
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

    /// Builds a response with one record, whose owner is a pointer to the name in the question.
    fn response(question: &[u8], target: &[u8]) -> Vec<u8> {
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
    fn parses_records_from_response() {
        let question = encode_query("_etcd-server._tcp.example.com", TYPE::SRV).unwrap();
        // "infra0" and a pointer to "example.com" in the question.
        let found = parse_records(&response(&question, b"\x06infra0\xc0\x1e"), TYPE::SRV).unwrap();
        let expected = SrvRecord {
            priority: 1,
            weight: 2,
            port: 2380,
            target: "infra0.example.com.".to_owned(),
        };
        assert_eq!(found, [Record::Srv(expected)]);
    }

    #[test]
    fn invalid_responses_cause_no_panic() {
        let question = encode_query("a.b", TYPE::SRV).unwrap();
        let mut whole = response(&question, b"\x01c\x00");
        for at in 0..whole.len() {
            assert!(parse_records(&whole[..at], TYPE::SRV).is_err(), "{at}");
            for byte in 0..=255 {
                let changed = [&whole[..at], &[byte], &whole[at + 1..]].concat();
                assert!(parse_records(&changed, TYPE::SRV).unwrap_or_default().len() <= 1);
            }
        }
        // A name whose compression pointer refers to itself.
        assert!(
            parse_records(&response(&question, &[0xc0, (question.len() + 18) as u8]), TYPE::SRV)
                .is_err()
        );
        whole[3] |= 3;
        assert!(
            is_response_to(&question, &whole)
                && parse_records(&whole, TYPE::SRV).unwrap().is_empty()
        );
        whole[0] ^= 1;
        assert!(!is_response_to(&question, &whole));
    }
}
