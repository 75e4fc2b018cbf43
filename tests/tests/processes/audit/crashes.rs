//! Tests that a kill loses no acknowledged call's line without a gap record.

use std::fs::File;
use std::io::{Read, Write};

use coracle_core::api::etcdserverpb::{AuthenticateRequest, SnapshotRequest};
use coracle_core::api::v3electionpb::CampaignRequest;
use coracle_tests::grpc::{AuthClient, ElectionClient, MaintenanceClient};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};

use super::*;

/// A named pipe that stalls its writer on demand.
struct Pipe {
    file: File,
    received: Vec<u8>,
}

impl Pipe {
    fn create(path: &Path) -> Result<Pipe> {
        mkfifoat(CWD, path, Mode::RWXU)?;
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(Pipe { file: rustix::fs::open(path, flags, Mode::empty())?.into(), received: vec![] })
    }

    fn fill(&mut self) {
        for size in [4_096, 1] {
            while self.file.write(&vec![b'\n'; size]).is_ok() {}
        }
    }

    /// Empties the pipe, and returns all lines so far.
    fn drain(&mut self) -> Result<Vec<Value>> {
        // This fails once the pipe is empty.
        _ = self.file.read_to_end(&mut self.received);
        Ok(serde_json::Deserializer::from_slice(&self.received)
            .into_iter()
            .collect::<Result<_, _>>()?)
    }
}

/// Makes the call that the audit log names `method`. Each one takes another path to its response.
async fn call(method: &str, member: &Member, console: &Console) -> Result<()> {
    let channel = Channel::from_shared(member.client_url.clone())?.connect_lazy();
    let address = &member.health_address;
    match method {
        "LeaseGrant" => {
            LeaseClient::new(channel).lease_grant(LeaseGrantRequest { id: 1, ttl: 600 }).await?;
        }
        "DeleteRange" => {
            HttpClient::new(address).post("/v3/kv/deleterange", r#"{"key":"YQ=="}"#).await?;
        }
        "Put" => {
            let (url, stream) = (format!("ws://{address}/v3/kv/put"), TcpStream::connect(address));
            let (mut socket, _) = tokio_tungstenite::client_async(url, stream.await?).await?;
            socket.send(Message::text(r#"{"key":"YQ=="}"#)).await?;
            socket.next().await.context("a response")??;
        }
        "Console" => {
            let edit = Edit { key: data("b"), value: Some(data("1")), mod_revision: 0, lease: 0 };
            console.call(&edit).await?;
        }
        "Lock" => {
            LockClient::new(channel).lock(LockRequest { name: "l".into(), lease: 1 }).await?;
        }
        "Campaign" => {
            let request = CampaignRequest { name: "e".into(), lease: 1, value: "v".into() };
            ElectionClient::new(channel).campaign(request).await?;
        }
        "Authenticate" => {
            let request = AuthenticateRequest { name: "a".into(), password: "wrong".into() };
            ensure!(AuthClient::new(channel).authenticate(request).await.is_err());
        }
        "Snapshot" => {
            let blobs = MaintenanceClient::new(channel).snapshot(SnapshotRequest {}).await?;
            blobs.into_inner().message().await?;
        }
        _ => anyhow::bail!("no call of {method}"),
    }
    Ok(())
}

/// The marker appears only a while after a stall begins, so a call that did not wait for its line
/// would return without it.
#[tokio::test(flavor = "multi_thread")]
async fn every_route_waits_for_its_line_and_a_kill_during_a_stall_leaves_a_gap() -> Result<()> {
    let (directory, address) = (tempfile::tempdir()?, free_address()?);
    let mut pipe = Pipe::create(&directory.path().join("pipe"))?;
    let listen = format!("--listen-console-urls=http://{address}");
    let flags = ["--audit-log=pipe", &listen, "--console-write"];
    let mut member = Member::new(ServerKind::Coracle, directory.path(), "n1", &flags)?;
    let console = Console::new(&address.to_string());
    let marker = member.data_dir.join("member/audit-gap");
    member.start()?;
    member.wait_healthy()?;
    for method in
        "LeaseGrant DeleteRange Put Console Lock Campaign Authenticate Snapshot".split(' ')
    {
        pipe.fill();
        tokio::time::timeout(DEADLINE, call(method, &member, &console)).await??;
        ensure!(marker.exists(), "{method} did not wait");
        eventually(method, || {
            Ok(pipe.drain()?.iter().any(|line| line["method"] == method) && !marker.exists())
        })?;
    }
    ensure!(pipe.drain()?.iter().all(|line| line["event"] != "gap"));

    pipe.fill();
    call("DeleteRange", &member, &console).await?;
    member.kill();
    let before = pipe.drain()?.len();
    member.start()?;
    let after = eventually("the restart", || {
        Ok(Some(pipe.drain()?.split_off(before)).filter(|lines| lines.len() >= 2))
    })?;
    ensure!(after[0]["event"] == "gap" && after[0]["since"].is_string(), "{after:?}");
    ensure!(after[1]["event"] == "start" && after[1]["gap"] == true, "{after:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_line_in_redirected_output_does_not_corrupt_the_next() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("output");
    fs::write(&path, r#"{"ts":"20"#)?;
    let mut member =
        Member::new(ServerKind::Coracle, directory.path(), "n1", &["--audit-log=stdout"])?;
    member.wrapper = ["sh", "-c", "exec \"$@\" >>output", "sh"].map(str::to_owned).into();
    member.start()?;
    member.wait_healthy()?;
    member.stop()?;
    let text = fs::read_to_string(path)?;
    let lines = parse(text.split_once('\n').context("a line")?.1)?;
    ensure!(lines[0]["event"] == "start", "{text}");
    Ok(())
}
