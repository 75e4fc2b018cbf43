//! Tests that members resolve each other's host names as etcd's do, in a network namespace with its
//! own DNS server.

use std::net::{Ipv4Addr, Ipv6Addr, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::ServerKind;
use coracle_tests::commands::{coracle_ctl, run};
use coracle_tests::member::{LONG_ELECTION_TIMEOUT, Member};
use coracle_tests::tls::pki::Pki;
use simple_dns::rdata::{PTR, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, ResourceRecord};

use crate::snapshots::coracle_utl;

const IN_NAMESPACE_VAR: &str = "CORACLE_IN_NAMESPACE";
const POD_RESOLV_CONF: &str = "search demo.svc.test svc.test test\noptions ndots:5";
const HOST: &str = "m.peers.demo.svc.test";
/// The servers under test (etcd and Coracle), each with its first peer port.
const SERVERS: [(ServerKind, u16); 2] = [(ServerKind::Etcd, 4000), (ServerKind::Coracle, 5000)];

type Zone = Vec<(String, RData<'static>)>;

fn a_record(name: &str) -> (String, RData<'static>) {
    (name.to_owned(), RData::A(Ipv4Addr::LOCALHOST.into()))
}

fn aaaa_record(name: &str) -> (String, RData<'static>) {
    (name.to_owned(), RData::AAAA(Ipv6Addr::LOCALHOST.into()))
}

fn shell(script: &str, dir: &Path) -> Result<()> {
    run(Command::new("sh")
        .args(["-ec", &format!("PATH=$PATH:/usr/sbin; {script}")])
        .current_dir(dir))
    .map(drop)
}

/// Re-executes the current test in a new namespace, and there calls `test` with a temporary
/// directory.
fn in_namespace(
    resolver: &str,
    zone: Zone,
    delay: Duration,
    test: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    if env::var_os(IN_NAMESPACE_VAR).is_none() {
        let mut again = Command::new("unshare");
        again
            .arg("-rnm")
            .arg(env::current_exe()?)
            .arg(thread::current().name().context("the test's name")?);
        let output = run(again
            .args(["--exact", "--include-ignored", "--nocapture"])
            .env(IN_NAMESPACE_VAR, "1")
            .env("NO_PROXY", "*"))?;
        ensure!(output.contains("1 passed"), "{output}");
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let resolver = format!("nameserver 127.0.0.1\n{resolver}\n");
    for (file, text) in
        [("resolv.conf", &*resolver), ("hosts", ""), ("nsswitch.conf", "hosts: files dns\n")]
    {
        fs::write(dir.path().join(file), text)?;
    }
    shell("ip link set lo up; for file in *; do mount --bind $file /etc/$file; done", dir.path())?;
    let socket = UdpSocket::bind("127.0.0.1:53")?;
    thread::spawn(move || serve_dns(&socket, &zone, delay));
    test(dir.path())
}

fn serve_dns(socket: &UdpSocket, zone: &Zone, delay: Duration) -> Result<()> {
    loop {
        let mut bytes = [0; 2000];
        let (length, client) = socket.recv_from(&mut bytes)?;
        let mut packet = Packet::parse(&bytes[..length])?.into_reply();
        packet.set_flags(PacketFlag::RECURSION_AVAILABLE);
        let question = packet.questions[0].clone();
        let named = zone.iter().filter(|(name, _)| *name == question.qname.to_string());
        let records = named.map(|(_, data)| {
            ResourceRecord::new(question.qname.clone(), CLASS::IN, 5, data.clone())
        });
        packet.answers.extend(records.filter(|record| record.match_qtype(question.qtype)));
        let (response, socket) = (packet.build_bytes_vec()?, socket.try_clone()?);
        thread::spawn(move || {
            thread::sleep(delay);
            socket.send_to(&response, client)
        });
    }
}

fn start(kind: ServerKind, dir: &Path, port: u16, url: &str, flags: &str) -> Result<Member> {
    let flags: Vec<_> = flags.split_whitespace().chain([LONG_ELECTION_TIMEOUT]).collect();
    let mut member = Member::new(kind, dir, &format!("n{port}"), &flags)?;
    (member.peer_url, member.is_only_member) = (format!("{url}:{port}"), false);
    member.start()?;
    Ok(member)
}

/// Starts a three-member cluster of etcd and one of Coracle. The members advertise `host`, listen
/// on `listen`, and have a certificate for `names`.
fn form_clusters(
    dir: &Path,
    host: &str,
    listen: &str,
    names: &'static [&'static str],
) -> Result<()> {
    let pki = Pki::new()?;
    pki.issue_for_peers(names)?;
    let tls = pki.expand(
        "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key --peer-trusted-ca-file=$D/ca.pem \
         --peer-client-cert-auth",
    );
    let mut members = Vec::new();
    for (kind, first) in SERVERS {
        let all =
            Vec::from_iter((first..first + 3).map(|port| format!("n{port}=https://{host}:{port}")))
                .join(",");
        for port in first..first + 3 {
            let flags =
                format!("{tls} --initial-cluster={all} --listen-peer-urls=https://{listen}:{port}");
            members.push(start(kind, dir, port, &format!("https://{host}"), &flags)?);
        }
    }
    members.iter_mut().try_for_each(Member::wait_healthy)
}

#[test]
#[ignore = "needs etcd and unshare"]
fn cluster_forms_with_ipv6_only_host_names() -> Result<()> {
    in_namespace("", vec![aaaa_record(HOST)], Duration::ZERO, |dir| {
        form_clusters(dir, HOST, "0.0.0.0", &[HOST])
    })
}

#[test]
#[ignore = "needs etcd and unshare"]
fn cluster_forms_with_a_dotted_short_name_and_ipv6_disabled() -> Result<()> {
    in_namespace(
        "search demo.svc.test",
        vec![aaaa_record(HOST), a_record(HOST)],
        Duration::ZERO,
        |dir| {
            fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1")?;
            form_clusters(dir, "m.peers", "[::]", &["m.peers"])
        },
    )
}

#[tokio::test]
#[ignore = "needs etcd and unshare"]
async fn peers_fall_back_to_ipv4_when_ipv6_drops_packets() -> Result<()> {
    in_namespace("", vec![aaaa_record(HOST), a_record(HOST)], Duration::ZERO, |dir| {
        // Simulate a firewall: a listener with a full accept queue drops packets.
        let mut firewall = Vec::new();
        for port in SERVERS.into_iter().flat_map(|(_, first)| first..first + 3) {
            let socket = tokio::net::TcpSocket::new_v6()?;
            socket.bind((Ipv6Addr::LOCALHOST, port).into())?;
            firewall.push((socket.listen(0)?, TcpStream::connect(("::1", port))?));
        }
        form_clusters(dir, HOST, "127.0.0.1", &[HOST])
    })
}

#[test]
#[ignore = "needs etcd and unshare"]
fn cluster_forms_with_two_ptr_records_and_a_wildcard_certificate() -> Result<()> {
    let reverse =
        |name| ("1.0.0.127.in-addr.arpa".to_owned(), RData::PTR(PTR(Name::new_unchecked(name))));
    let zone = vec![a_record(HOST), reverse("m.clients.demo.svc.test"), reverse(HOST)];
    in_namespace(POD_RESOLV_CONF, zone, Duration::ZERO, |dir| {
        form_clusters(dir, "m.peers.demo", "0.0.0.0", &["*.peers.demo", "*.peers.demo.svc.test"])
    })
}

#[test]
#[ignore = "needs etcd and unshare"]
fn cluster_forms_with_a_slow_dns_server() -> Result<()> {
    let reverse = ("1.0.0.127.in-addr.arpa".to_owned(), RData::PTR(PTR(Name::new_unchecked(HOST))));
    in_namespace("", vec![a_record(HOST), reverse], Duration::from_secs(2), |dir| {
        form_clusters(dir, HOST, "0.0.0.0", &[HOST])
    })
}

#[test]
#[ignore = "needs etcd and unshare"]
fn host_aliases_match_in_bootstrap_join_restore_and_srv_records() -> Result<()> {
    let mut zone = vec![a_record(HOST)];
    for (_, port) in SERVERS {
        let record =
            SRV { priority: 0, weight: 0, port: port + 2, target: Name::new_unchecked(HOST) };
        zone.push((format!("_etcd-server._tcp.s{port}.demo.svc.test"), RData::SRV(record)));
    }
    in_namespace(POD_RESOLV_CONF, zone, Duration::ZERO, |dir| {
        for (kind, port) in SERVERS {
            let (one, second) =
                (format!("--initial-cluster=n{port}=http://m.peers:{port}"), port + 1);
            let start = |port, flags: &str| start(kind, dir, port, "http://127.0.0.1", flags);
            let mut members =
                [start(port, &one)?, start(port + 2, &format!("--discovery-srv=s{port}"))?];
            members.iter_mut().try_for_each(Member::wait_healthy)?;
            let ctl = |line: &str| {
                run(coracle_ctl()?
                    .args(["--endpoints", &members[0].client_url])
                    .args(line.split(' '))
                    .current_dir(dir))
            };
            ctl("snapshot save s.db")?;
            ctl(&format!("member add n{second} --peer-urls=http://{HOST}:{second}"))?;
            start(
                second,
                &format!(
                    "{one},n{second}=http://m.peers.demo:{second} --initial-cluster-state=existing"
                ),
            )?
            .wait_healthy()?;
            let restore = format!(
                "snapshot restore s.db --name=n{port} {one} \
                 --initial-advertise-peer-urls=http://{HOST}:{port}"
            );
            run(coracle_utl()?.args(restore.split(' ')).current_dir(dir))?;
            ensure!(dir.join(format!("n{port}.etcd/member")).is_dir());
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs unshare"]
fn ipv6_zone_ids_and_overlapping_listeners_work() -> Result<()> {
    in_namespace("", Vec::new(), Duration::ZERO, |dir| {
        shell("ip address add fe80::1/64 dev lo nodad", dir)?;
        let urls = "--listen-client-urls=http://0.0.0.0:3000,http://0.0.0.0:3001,http://[::1]:3001";
        let _member = start(ServerKind::Coracle, dir, 5000, "http://127.0.0.1", urls)?;
        for endpoint in
            ["[fe80::1%lo]:3000", "http://[fe80::1%25lo]:3000", "[::1]:3001", "127.0.0.1:3001"]
        {
            run(coracle_ctl()?.args(["--endpoints", endpoint, "put", "a", "1"]))?;
        }
        Ok(())
    })
}
