//! Tests what a member logs about a peer that is older than the previous release.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use anyhow::{Result, ensure};
use coracle_core::api::coraclepb::Hello;
use coracle_core::protocol;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::member::Member;
use coracle_tests::wait::{DEADLINE, eventually};
use prost::Message;

const REJECTION: &str = "the peer runs release 0.6.0 of Coracle, which is too old for this member: \
                         upgrade to 0.7.0 first, or stop all members and upgrade them together";

/// The Hello frame of a process of release 0.6.0 that names no cluster.
fn hello_frame() -> Vec<u8> {
    let hello = Hello {
        protocol: protocol::OLDEST,
        newest_protocol: protocol::OLDEST,
        release: "0.6.0".to_owned(),
        ..Hello::default()
    };
    // The request ID and the frame's kind are 0.
    let body = [&[0; 9][..], &hello.encode_to_vec()].concat();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

#[test]
fn a_peer_that_keeps_dialling_is_logged_once_with_the_upgrade_step() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    for _ in 0..10 {
        let mut stream = TcpStream::connect(cluster.peer_address(0))?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(&hello_frame())?;
        stream.read_to_end(&mut Vec::new())?;
    }
    eventually("the rejection in the log", || Ok(cluster.log(0).contains(REJECTION)))?;
    cluster.stop(0)?;
    let log = cluster.log(0);
    ensure!(log.matches(REJECTION).count() == 1, "{log}");
    Ok(())
}

#[test]
fn a_member_that_dials_the_peer_logs_the_upgrade_step() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            // Errors are ignored: the member dials again.
            _ = stream.write_all(&hello_frame());
            _ = stream.read_to_end(&mut Vec::new());
        }
    });
    for state in ["new", "existing"] {
        let dir = tempfile::tempdir()?;
        let state_flag = format!("--initial-cluster-state={state}");
        let mut member = Member::new(ServerKind::Coracle, dir.path(), "own", &[&state_flag])?;
        let initial_cluster = format!("own={},old=http://{address}", member.peer_url);
        member.flags.push(format!("--initial-cluster={initial_cluster}"));
        member.start()?;
        eventually("the rejection in the log", || Ok(member.log().contains(REJECTION)))?;
    }
    Ok(())
}
