//! Measures the accuracy of rate limits, and their memory usage.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use socket2::{Domain, Socket, Type};

use super::flood::{Flood, LARGE_VALUE_BYTES, LIST_BYTES};
use super::{FLOOD_ADDRESS, Options};
use crate::cluster::{Cluster, Programs, System};
use crate::{load, process};

const CALLERS: u32 = 100_000;

struct Case {
    flood: Flood,
    field: &'static str,
    limit: usize,
    /// How much of the limit one operation consumes.
    cost_per_operation: usize,
}

const CASES: [Case; 4] = [
    Case {
        flood: Flood::SmallPuts,
        field: "requests-per-second",
        limit: 500,
        cost_per_operation: 1,
    },
    Case {
        flood: Flood::LargePuts,
        field: "bytes-per-second",
        limit: 5_000_000,
        cost_per_operation: LARGE_VALUE_BYTES,
    },
    Case {
        flood: Flood::Lists,
        field: "bytes-per-second",
        limit: 20_000_000,
        cost_per_operation: LIST_BYTES,
    },
    Case { flood: Flood::Leases, field: "leases-per-second", limit: 50, cost_per_operation: 1 },
];

pub(super) fn measure(options: &Options) -> Result<String> {
    let length = Duration::from_secs(options.seconds);
    let mut text =
        "| flood | limit | share of the limit, at the leader | at a follower |\n".to_owned();
    text += "|---|---|--:|--:|\n";
    for Case { flood, field, limit, cost_per_operation } in CASES {
        let cluster =
            start(&options.programs, 3, &format!("address: {FLOOD_ADDRESS}, {field}: {limit}"))?;
        let leader = cluster.leader()?;
        load::block_on(flood.prepare(cluster.endpoints()[leader]))?;
        text += &format!("| {} | `{field}: {limit}` |", flood.name());
        for member in [leader, (leader + 1) % 3] {
            let rate =
                load::block_on(flood.run(FLOOD_ADDRESS, cluster.endpoints()[member], length))?;
            text += &format!(" {:.0} % |", rate * cost_per_operation as f64 / limit as f64 * 100.0);
        }
        text += "\n";
    }
    Ok(text + &measure_memory(&options.programs)?)
}

fn start(programs: &Programs, members: usize, rule: &str) -> Result<Cluster> {
    let path = programs.dir().join("limits.yaml");
    fs::write(&path, format!("limits: [{{{rule}}}]"))?;
    super::start(programs, System::Coracle, members, &[format!("--limits-file={}", path.display())])
}

/// Measures memory as the number of callers grows. The rate limit is so low that the member must
/// keep state for every caller.
fn measure_memory(programs: &Programs) -> Result<String> {
    let member = start(programs, 1, "address: '*', per-caller: true, requests-per-second: 0.01")?;
    let mut megabytes = Vec::new();
    for number in 0..=CALLERS {
        if number.is_multiple_of(CALLERS / 4) {
            let bytes = process::anonymous_memory(member.process_ids()[0])?;
            megabytes.push((bytes / 1_000_000).to_string());
        }
        let from = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + number);
        read_a_key(from, member.endpoints()[0])?;
    }
    Ok(format!(
        "\nA member's anonymous memory at its start and after each 25,000 of 100,000 callers, each \
         with its own limit: {} MB.\n",
        megabytes.join(", ")
    ))
}

/// Reads through the JSON gateway, on a new connection from this address.
fn read_a_key(from: Ipv4Addr, member: SocketAddr) -> Result<()> {
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((from, 0)).into())?;
    socket.connect(&member.into())?;
    let body = r#"{"key":"YQ=="}"#;
    let length = body.len();
    let request = format!("POST /v3/kv/range HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes())?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    ensure!(response.contains(" 200 "), "a read has failed: {response}");
    Ok(())
}
