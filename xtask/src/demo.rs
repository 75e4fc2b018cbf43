//! `cargo xtask demo`: serves the laboratory, and then runs three members on etcd's usual ports.
//!
//! The page comes first, so that the visitor can use it while the server is built. Both are built
//! as for the tests, with little optimisation.
//!
//! The members are processes, each with its own data folder and log file. They run in their own
//! process groups, so that Ctrl-C only reaches this program, which then stops them: it sends
//! SIGTERM, waits, and kills those that remain. When a member ends during the demo, it is reported
//! but not restarted, so that users can kill members and watch the others.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::run::{Beside, wait_within};
use crate::wasm::Build;
use crate::{build, health, paths, site, www};

/// The client port and the peer port of each member, as in etcd's own examples.
const PORTS: [(u16, u16); 3] = [(2379, 2380), (22379, 22380), (32379, 32380)];
/// The port of the laboratory, unless another program uses it.
const LABORATORY_PORT: u16 = 8080;
/// The limit for starting the members and electing a leader, which usually takes seconds.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The limit for transferring leadership, writing all data and closing.
const STOP_LIMIT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The folder for the members' data and logs [default: target/demo].
    #[arg(long, value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
    /// Delete the data of an earlier demo first.
    #[arg(long)]
    fresh: bool,
}

/// Serves the page, starts three members, prints what to try, and stops them on Ctrl-C.
pub(crate) fn demo(options: &Options) -> Result<()> {
    let folder = options.data_dir.clone().unwrap_or_else(|| paths::target().join("demo"));
    println!("Coracle: a cluster in a browser tab, and then three members on this machine.");
    check_ports()?;
    println!("\n==> Building the page (the first time, about 4 minutes on 2 cores)");
    let laboratory = match laboratory() {
        Ok(address) => {
            format!("The laboratory, with its own cluster in a browser tab: http://{address}/")
        }
        Err(error) => format!("The laboratory cannot be shown: {error:#}"),
    };
    println!("\n{laboratory}");
    // From here on, signals are received as messages and do not end this program.
    let signals = watch_signals()?;
    println!("\n==> Building the server meanwhile (the first time, about 3 minutes on 2 cores)");
    let Some(binary) = build_server(&signals)? else { return Ok(()) };
    check_ports()?;

    println!("\n==> Starting three members, with their data and logs in {}", paths::shown(&folder));
    if options.fresh {
        clear(&folder)?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let mut members = Members(Vec::new());
    for number in 0..PORTS.len() {
        members.0.push(Member::start(&binary, &folder, number)?);
    }
    if !members.wait_until_healthy(&signals)? {
        return members.stop();
    }
    print_next_steps(&binary);
    println!("\n{laboratory}");
    members.attend(&signals)?;
    members.stop()
}

/// Builds and serves the laboratory. If that fails, the cluster runs without it.
fn laboratory() -> Result<SocketAddr> {
    let site = www::build(Build::Quick)?;
    site::serve(&site, LABORATORY_PORT).or_else(|_| site::serve(&site, 0))
}

/// Builds the server; returns its path, or `None` if a signal came first. Cargo's output goes to a
/// file, so that the page's address stays in sight.
fn build_server(signals: &Receiver<i32>) -> Result<Option<PathBuf>> {
    let (command, binary) = build::command("coracle");
    let log = paths::target().join("demo-build.log");
    let mut build = Beside::start(command, &log)?;
    println!("    its progress is in {}", paths::shown(&log));
    loop {
        let has_ended = build.has_ended()?;
        // Ctrl-C ends cargo too, which is not a failed build.
        if signals.recv_timeout(Duration::from_millis(100)).is_ok() {
            return Ok(None);
        }
        if has_ended {
            return build.finish().map(|()| Some(binary));
        }
    }
}

/// Returns a channel that receives a message for each signal that asks the program to end.
pub(crate) fn watch_signals() -> Result<Receiver<i32>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("cannot catch signals")?;
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for signal in signals.forever() {
            if sender.send(signal).is_err() {
                return;
            }
        }
    });
    Ok(receiver)
}

fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Checks that the ports are free, because a member's error would be less clear.
fn check_ports() -> Result<()> {
    let taken: Vec<String> = PORTS
        .iter()
        .flat_map(|(client, peer)| [*client, *peer])
        .filter(|port| TcpListener::bind(address(*port)).is_err())
        .map(|port| port.to_string())
        .collect();
    if !taken.is_empty() {
        bail!(
            "these ports of 127.0.0.1 are in use: {}. Stop the program that uses them, for \
             example another demo or an etcd",
            taken.join(", ")
        );
    }
    Ok(())
}

/// Deletes the data of an earlier demo, but no other files in the folder.
fn clear(folder: &Path) -> Result<()> {
    for number in 0..PORTS.len() {
        let data = data_folder(folder, number);
        if data.exists() {
            fs::remove_dir_all(&data)
                .with_context(|| format!("cannot delete {}", data.display()))?;
        }
    }
    Ok(())
}

fn data_folder(folder: &Path, number: usize) -> PathBuf {
    folder.join(format!("member-{}", number + 1))
}

/// A member, which may have ended.
struct Member {
    name: String,
    process: Child,
    client: SocketAddr,
    log: PathBuf,
    /// The command that starts it again.
    command: String,
    ended: Option<ExitStatus>,
}

impl Member {
    fn start(binary: &Path, folder: &Path, number: usize) -> Result<Member> {
        let (client, peer) = PORTS[number];
        let name = format!("member-{}", number + 1);
        let log = folder.join(format!("{name}.log"));
        let arguments = arguments(&name, client, peer, &data_folder(folder, number));
        let output =
            File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let process = Command::new(binary)
            .args(&arguments)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .spawn()
            .with_context(|| format!("{} does not start", binary.display()))?;
        println!(
            "    {name}: clients 127.0.0.1:{client}, peers 127.0.0.1:{peer}, process {}, log {}",
            process.id(),
            paths::shown(&log)
        );
        let command = format!("{} {}", paths::shown(binary), arguments.join(" "));
        Ok(Member { name, process, client: address(client), log, command, ended: None })
    }

    /// Whether the member has ended since the last call.
    fn has_ended(&mut self) -> Result<bool> {
        if self.ended.is_none() {
            self.ended = self.process.try_wait()?;
            return Ok(self.ended.is_some());
        }
        Ok(false)
    }

    /// The last lines of its log, indented.
    fn last_words(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        let last = &lines[lines.len().saturating_sub(12)..];
        last.iter().map(|line| format!("      {line}\n")).collect()
    }
}

/// The flags of a member. They are etcd's, so etcd would start with them too.
fn arguments(name: &str, client: u16, peer: u16, data: &Path) -> Vec<String> {
    let initial: Vec<String> = PORTS
        .iter()
        .enumerate()
        .map(|(number, (_, peer))| format!("member-{}=http://127.0.0.1:{peer}", number + 1))
        .collect();
    vec![
        "serve".to_owned(),
        format!("--name={name}"),
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls=http://127.0.0.1:{client}"),
        format!("--advertise-client-urls=http://127.0.0.1:{client}"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-cluster={}", initial.join(",")),
        "--initial-cluster-token=coracle-demo".to_owned(),
    ]
}

/// The three members. Dropping this value kills those that still run, also after an error.
struct Members(Vec<Member>);

impl Members {
    /// Waits until all members are healthy; returns `false` if a signal came first.
    fn wait_until_healthy(&mut self, signals: &Receiver<i32>) -> Result<bool> {
        let start = Instant::now();
        loop {
            for member in &mut self.0 {
                if member.has_ended()? {
                    bail!(
                        "{} has ended ({}); the end of its log, {}:\n{}",
                        member.name,
                        described(member.ended),
                        member.log.display(),
                        member.last_words()
                    );
                }
            }
            let ill: Vec<&Member> =
                self.0.iter().filter(|member| !health::is_healthy(member.client)).collect();
            if ill.is_empty() {
                println!("    all three are healthy after {:.1} s", start.elapsed().as_secs_f64());
                return Ok(true);
            }
            if start.elapsed() > START_LIMIT {
                let member = ill[0];
                bail!(
                    "{} is not healthy after {} s; the end of its log, {}:\n{}",
                    member.name,
                    START_LIMIT.as_secs(),
                    member.log.display(),
                    member.last_words()
                );
            }
            if signals.recv_timeout(Duration::from_millis(100)).is_ok() {
                return Ok(false);
            }
        }
    }

    /// Waits for a signal, and reports members that end in the meantime.
    fn attend(&mut self, signals: &Receiver<i32>) -> Result<()> {
        loop {
            match signals.recv_timeout(Duration::from_millis(200)) {
                Ok(_) => return Ok(()),
                Err(RecvTimeoutError::Disconnected) => bail!("signals are no longer delivered"),
                Err(RecvTimeoutError::Timeout) => {}
            }
            for member in &mut self.0 {
                if member.has_ended()? {
                    println!("\n{} has ended ({}).", member.name, described(member.ended));
                    println!("Its log: {}. Start it again with:", paths::shown(&member.log));
                    println!("  {}", member.command);
                }
            }
            if self.0.iter().all(|member| member.ended.is_some()) {
                bail!("no member is left");
            }
        }
    }

    /// Sends SIGTERM to all members and waits for their ends.
    fn stop(mut self) -> Result<()> {
        println!("\n==> Stopping the members");
        let mut running = Vec::new();
        for member in &mut self.0 {
            if !member.has_ended()? && member.ended.is_none() {
                terminate(&member.process)?;
                running.push(member);
            }
        }
        let mut late = Vec::new();
        for member in running {
            member.ended = wait_within(&mut member.process, STOP_LIMIT)?;
            match member.ended {
                Some(_) => println!("    {}: {}", member.name, described(member.ended)),
                None => late.push(member.name.clone()),
            }
        }
        if !late.is_empty() {
            let limit = STOP_LIMIT.as_secs();
            bail!("{} had not stopped after {limit} s and was killed", late.join(", "));
        }
        Ok(())
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        for member in self.0.iter_mut().filter(|member| member.ended.is_none()) {
            // An error means that the process has already ended.
            let _ = member.process.kill();
            let _ = member.process.wait();
        }
    }
}

/// Sends SIGTERM with the program `kill`, because the standard library can only send SIGKILL.
fn terminate(process: &Child) -> Result<()> {
    run_kill(process.id()).with_context(|| format!("cannot stop process {}", process.id()))
}

fn run_kill(process: u32) -> Result<()> {
    let status = Command::new("sh").args(["-c", &format!("kill -TERM {process}")]).status()?;
    if !status.success() {
        bail!("kill ended with {status}");
    }
    Ok(())
}

fn described(status: Option<ExitStatus>) -> String {
    status.map_or_else(|| "still running".to_owned(), |status| status.to_string())
}

fn print_next_steps(binary: &Path) {
    let ctl = format!("{} ctl", paths::shown(binary));
    let endpoints: Vec<String> =
        PORTS.iter().map(|(client, _)| format!("127.0.0.1:{client}")).collect();
    let endpoints = endpoints.join(",");
    println!(
        "
The cluster is up. Try this in another terminal; other clients of etcd work too:

  {ctl} put greeting hello
  {ctl} get greeting
  {ctl} watch --prefix gr                # and put again in another terminal
  {ctl} lease grant 60                   # then: put --lease=ID key value
  {ctl} --endpoints={endpoints} endpoint status --write-out=table
  {ctl} member list --write-out=table

  etcdctl --endpoints=127.0.0.1:22379 get greeting    # reads from another member

Kill a member (`kill -9` and its process number above): the other two continue.
This binary is built for a quick start; `cargo build --release` makes the fast one.
The data stays for the next demo; `--fresh` deletes it first. Ctrl-C stops the cluster."
    );
}
