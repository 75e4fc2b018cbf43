//! Backup destinations with fault injection: a directory and a real S3 server, on small disks.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io, thread};

use anyhow::{Context, Result, ensure};
use coracle_tests::programs;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};

use crate::backup::failover::DestinationHang;
use crate::backup::{Backup, run};

pub(super) const CREDENTIALS: [&str; 2] = ["id-of-the-test", "secret-of-the-test"];
/// The S3 endpoint. The test has its own network namespace, so SeaweedFS can use its default ports.
const ENDPOINT: &str = "http://127.0.0.1:8333";

/// Runs `test` in a process with its own network and mount namespaces.
pub(super) fn in_namespace(test: impl FnOnce() -> Result<()>) -> Result<()> {
    const IN_NAMESPACE_ENV_VAR: &str = "CORACLE_IN_NAMESPACE";
    if env::var_os(IN_NAMESPACE_ENV_VAR).is_some() {
        return run(Command::new("ip").args(["link", "set", "lo", "up"])).and_then(|_| test());
    }
    let mut again = Command::new("unshare");
    again
        .arg("-rnm")
        .arg(env::current_exe()?)
        .arg(thread::current().name().context("the test's name")?);
    again
        .args(["--exact", "--include-ignored", "--nocapture"])
        .env(IN_NAMESPACE_ENV_VAR, "1")
        .env("NO_PROXY", "*");
    ensure!(again.status()?.success(), "the test has failed in its namespace");
    Ok(())
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    None,
    Stopped,
    Slow,
    Full,
}

pub(super) struct Destination {
    server: Option<ChildGuard>,
    pub(super) backup: Backup,
}

impl Destination {
    pub(super) fn new(is_s3: bool) -> Result<Destination> {
        let mut backup = Backup::new()?;
        run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=1500m", "tmpfs"])
            .arg(backup.files_dir()))?;
        if is_s3 {
            let [id, secret] = CREDENTIALS;
            backup.address = "s3://backups/of this/cluster".to_owned();
            backup.env_vars = vec![
                format!("AWS_ACCESS_KEY_ID={id}"),
                format!("AWS_SECRET_ACCESS_KEY={secret}"),
                format!("AWS_ENDPOINT_URL={ENDPOINT}"),
            ];
        }
        Ok(Destination { server: is_s3.then(|| start_server(&backup, &[])).transpose()?, backup })
    }

    /// Runs `work` while the destination has `fault`.
    pub(super) fn with_fault(
        &mut self,
        fault: Fault,
        work: impl FnOnce() -> Result<()> + Send,
    ) -> Result<()> {
        let (backup, ballast) = (&self.backup, self.backup.files_dir().join("ballast"));
        match (fault, &mut self.server) {
            (Fault::None, _) => work(),
            (Fault::Stopped, None) => backup
                .set_reachable(false)
                .and_then(|()| work())
                .and_then(|()| backup.set_reachable(true)),
            (Fault::Stopped, Some(server)) => {
                signal(server, Signal::TERM)?;
                server.0.wait()?;
                work()?;
                start_server(backup, &[]).map(|started| *server = started)
            }
            (Fault::Slow, server) => thread::scope(|scope| {
                let work = scope.spawn(work);
                while !work.is_finished() {
                    let hang =
                        server.is_none().then(|| DestinationHang::new(backup)).transpose()?;
                    server.iter().try_for_each(|server| signal(server, Signal::STOP))?;
                    thread::sleep(Duration::from_secs(2));
                    server.iter().try_for_each(|server| signal(server, Signal::CONT))?;
                    drop(hang);
                    thread::sleep(Duration::from_millis(50));
                }
                work.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }),
            (Fault::Full, _) => {
                fill_disk(&ballast).and_then(|()| work())?;
                fs::remove_file(ballast)?;
                // Restarts the server, because SeaweedFS keeps its volumes read-only after a full
                // disk until it is restarted.
                let nothing: fn() -> Result<()> = || Ok(());
                self.with_fault(Fault::Stopped, nothing)
            }
        }
    }
}

fn signal(server: &ChildGuard, signal: Signal) -> Result<()> {
    Ok(kill_process(Pid::from_child(&server.0), signal)?)
}

fn fill_disk(ballast: &Path) -> Result<()> {
    let filled = io::copy(&mut io::repeat(0), &mut File::create(ballast)?);
    ensure!(filled.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull));
    Ok(())
}

pub(super) fn start_server(backup: &Backup, flags: &[&str]) -> Result<ChildGuard> {
    let log = File::create(backup.dir.path().join("seaweedfs.log"))?;
    let mut command = Command::new("env");
    command
        .args(&backup.env_vars)
        .arg(programs::from_environment("CORACLE_SEAWEEDFS", "SeaweedFS")?);
    command.args([
        "server",
        "-s3",
        "-ip=127.0.0.1",
        "-dir=files",
        "-master.dir=.",
        "-volume.max=50",
        "-volume.preStopSeconds=0",
    ]);
    command.args(flags);
    let server =
        ChildGuard(command.current_dir(&backup.dir).stdout(log.try_clone()?).stderr(log).spawn()?);
    let put = |path: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "--fail",
            "--max-time",
            "5",
            "-X",
            "PUT",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "--user",
        ]);
        run(curl.arg(CREDENTIALS.join(":")).arg(format!("{ENDPOINT}/{path}")))
    };
    // After a restart the bucket already exists, so put an object instead.
    eventually("the S3 server", || Ok(put("backups").or_else(|_| put("backups/ready"))))?;
    Ok(server)
}
