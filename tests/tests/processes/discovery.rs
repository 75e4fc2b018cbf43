//! Tests cluster discovery through a discovery service and DNS SRV records, for new members,
//! clients and the gateway.

use std::net::UdpSocket;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::member::Member;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::wait::eventually;

/// Registers the size of the new cluster under `token` in the discovery service.
fn register_cluster_size(service: &Cluster, token: &str, size: usize) -> Result<()> {
    let put = commands::etcdctl(EtcdctlRelease::V35)?
        .args(["--endpoints", &service.endpoint(0), "put"])
        .args([format!("/_etcd/registry/{token}/_config/size"), size.to_string()])
        .output()?;
    ensure!(put.status.success(), "{}", String::from_utf8_lossy(&put.stderr));
    Ok(())
}

/// Starts a member that must discover its cluster.
fn start_new_member(dir: &Path, name: &str, flags: &[String]) -> Result<Member> {
    let mut member = Member::new(ServerKind::Coracle, dir, name, &[])?;
    member.flags = flags.to_vec();
    member.start()?;
    Ok(member)
}

fn check_discovery_service(kind: ServerKind) -> Result<()> {
    let service = Cluster::start(kind, 1)?;
    let dir = tempfile::tempdir()?;
    register_cluster_size(&service, "token", 3)?;
    let flags = [
        format!("--discovery-endpoints={}", service.endpoint(0)),
        "--discovery-token=token".to_owned(),
    ];
    let members = ["a", "b", "c"].map(|name| start_new_member(dir.path(), name, &flags));
    let mut members = members.into_iter().collect::<Result<Vec<_>>>()?;
    members.iter_mut().try_for_each(Member::wait_healthy)?;
    let mut late = start_new_member(dir.path(), "d", &flags)?;
    assert_eq!(late.wait_for_exit()?.code(), Some(1));
    let log = late.log();
    ensure!(log.contains("discovery: cluster is full"), "{log}");
    let mut lost = start_new_member(
        dir.path(),
        "e",
        &[
            format!("--discovery-endpoints={}", service.endpoint(0)),
            "--discovery-token=another".to_owned(),
        ],
    )?;
    assert_eq!(lost.wait_for_exit()?.code(), Some(1));
    let log = lost.log();
    ensure!(log.contains("discovery: size key not found"), "{log}");
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn cl_boot_members_find_each_other_through_etcd() -> Result<()> {
    check_discovery_service(ServerKind::Etcd)
}

#[test]
#[ignore = "needs etcd's tools"]
fn cl_boot_members_find_each_other_through_coracle() -> Result<()> {
    check_discovery_service(ServerKind::Coracle)
}

/// Starts a mock DNS server that returns SRV records for `localhost` with `ports`. `secure` selects
/// whether it serves the TLS or the plaintext service name.
fn serve_dns(ports: &[u16], secure: bool) -> Result<String> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let address = socket.local_addr()?.to_string();
    let ports = ports.to_vec();
    thread::spawn(move || {
        let mut buffer = [0; 512];
        // The thread runs until the test process exits.
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let question = &buffer[..length];
            let is_tls_query = question.windows(5).any(|part| part == b"-ssl\x04");
            let mut response = question.to_vec();
            response[2] |= 0x80;
            if is_tls_query != secure {
                response[3] |= 3;
            } else {
                response[7] = ports.len() as u8;
                for port in &ports {
                    response.extend_from_slice(&[
                        0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, 17, 0, 0, 0, 0,
                    ]);
                    response.extend_from_slice(&port.to_be_bytes());
                    response.extend_from_slice(b"\x09localhost\x00");
                }
            }
            let _ = socket.send_to(&response, from);
        }
    });
    Ok(address)
}

#[test]
fn cl_boot_members_find_each_other_by_dns() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let peers = [free_port()?, free_port()?, free_port()?];
    let nameserver = serve_dns(&peers, false)?;
    let mut members = Vec::new();
    for (name, peer) in ["a", "b", "c"].into_iter().zip(peers) {
        let flags = [
            "--discovery-srv=example.com".to_owned(),
            format!("--nameserver={nameserver}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
            format!("--initial-advertise-peer-urls=http://localhost:{peer}"),
        ];
        members.push(start_new_member(dir.path(), name, &flags)?);
    }
    members.iter_mut().try_for_each(Member::wait_healthy)?;
    Ok(())
}

/// Tests a discovery service that requires TLS, client certificates and password authentication.
#[test]
#[ignore = "needs etcd"]
fn cl_boot_discovery_service_works_with_tls_and_auth() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                 --trusted-ca-file=$D/ca.pem";
    let service = Server::start(ServerKind::Etcd, "https", &pki.expand(flags))?;
    let endpoint = format!("https://{}", service.address);
    let etcdctl = |words: &str| -> Result<()> {
        let tls = pki.expand("--cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key");
        let ran = commands::etcdctl(EtcdctlRelease::V35)?
            .args(["--endpoints", &endpoint])
            .args(tls.split_whitespace())
            .args(words.split_whitespace())
            .output()?;
        ensure!(ran.status.success(), "{words}: {}", String::from_utf8_lossy(&ran.stderr));
        Ok(())
    };
    for words in ["user add root:secret", "role add root", "user grant-role root root"] {
        etcdctl(words)?;
    }
    etcdctl("put /_etcd/registry/token/_config/size 3")?;
    etcdctl("auth enable")?;
    let dir = tempfile::tempdir()?;
    let flags = |credentials: &str| -> Vec<String> {
        let text = "--discovery-token=token --discovery-cacert=$D/ca.pem \
                    --discovery-cert=$D/client.pem --discovery-key=$D/client.key";
        let mut flags = vec![format!("--discovery-endpoints={endpoint}")];
        let text = format!("{} {credentials}", pki.expand(text));
        flags.extend(text.split_whitespace().map(str::to_owned));
        flags
    };
    let known =
        ["--discovery-user=root:secret", "--discovery-user=root --discovery-password=secret"];
    let mut members = Vec::new();
    for (name, credentials) in ["a", "b", "c"].into_iter().zip(known.into_iter().cycle()) {
        members.push(start_new_member(dir.path(), name, &flags(credentials))?);
    }
    members.iter_mut().try_for_each(Member::wait_healthy)?;
    let mut unauthorized =
        start_new_member(dir.path(), "d", &flags("--discovery-user=root:wrong"))?;
    assert_eq!(unauthorized.wait_for_exit()?.code(), Some(1));
    let log = unauthorized.log();
    ensure!(log.contains("authentication failed, invalid user ID or password"), "{log}");
    Ok(())
}

/// Runs `coracle` with the arguments in `words`, using `nameserver` for DNS.
fn run_coracle(words: &str, nameserver: &str) -> Result<Output> {
    let (mut command, words) = match words.strip_prefix("ctl ") {
        Some(words) => (commands::coracle_ctl()?, words),
        None => (Command::new(programs::coracle()?), words),
    };
    command.args(words.split_whitespace()).env("CORACLE_NAMESERVER", nameserver);
    Ok(command.stdin(Stdio::null()).output()?)
}

fn decode_output(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

fn port_of(address: &str) -> Result<u16> {
    Ok(address.rsplit(':').next().unwrap_or_default().parse()?)
}

#[test]
fn ctl_01_endpoints_are_found_by_dns() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let plain = serve_dns(&[port_of(&cluster.client_address(0))?], false)?;
    let put = decode_output(&run_coracle("ctl --discovery-srv=example.com put a 1", &plain)?);
    assert_eq!((put.0, put.1.as_str()), (Some(0), "OK\n"), "{}", put.2);
    let words = "ctl -d example.com --insecure-discovery=false --endpoints= put a 1";
    let put = decode_output(&run_coracle(words, &plain)?);
    ensure!(put.0 == Some(2) && put.2.contains("ignoring discovered insecure endpoint"), "{put:?}");

    let pki = Pki::new()?;
    let flags = pki.expand("--cert-file=$D/server.pem --key-file=$D/server.key");
    let server = Server::start(ServerKind::Coracle, "https", &flags)?;
    let secure = serve_dns(&[port_of(&server.address)?], true)?;
    let words = "ctl -d localhost --insecure-discovery=false --cacert=$D/ca.pem put a 1";
    let put = decode_output(&run_coracle(&pki.expand(words), &secure)?);
    assert_eq!((put.0, put.1.as_str()), (Some(0), "OK\n"), "{}", put.2);
    // The certificate must be valid for the domain.
    let words = words.replace("localhost", "example.com --dial-timeout=1s --command-timeout=1s");
    let put = decode_output(&run_coracle(&pki.expand(&words), &secure)?);
    ensure!(put.0 != Some(0), "{put:?}");
    Ok(())
}

#[test]
fn the_gateway_finds_members_by_dns_and_checks_their_certificates() -> Result<()> {
    let pki = Pki::new()?;
    let flags = pki.expand("--cert-file=$D/server.pem --key-file=$D/server.key");
    let server = Server::start(ServerKind::Coracle, "https", &flags)?;
    let nameserver = serve_dns(&[port_of(&server.address)?], true)?;
    let port = free_port()?;
    let start = format!("gateway start --listen-addr=127.0.0.1:{port} --discovery-srv=localhost");
    let rejected = run_coracle(
        &pki.expand(&format!("{start} --trusted-ca-file=$D/other-ca.pem")),
        &nameserver,
    )?;
    let (code, _, log) = decode_output(&rejected);
    ensure!(code == Some(1) && log.contains("signed by unknown authority"), "{code:?} {log}");
    let mut command = Command::new(programs::coracle()?);
    command.args(start.split_whitespace()).env("CORACLE_NAMESERVER", &nameserver);
    let child = command.arg(pki.expand("--trusted-ca-file=$D/ca.pem")).stderr(Stdio::null());
    let _gateway = ChildGuard(child.spawn()?);
    let words = format!("ctl --endpoints=https://127.0.0.1:{port} --cacert=$D/ca.pem put a 1");
    eventually("a put through the gateway", || {
        let put = run_coracle(&pki.expand(&words), &nameserver);
        Ok(put.is_ok_and(|put| decode_output(&put).1 == "OK\n"))
    })
}
