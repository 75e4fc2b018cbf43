//! The servers under test: etcd or Coracle, with one member or three. All are started with the same
//! flags on free ports, and their data is deleted afterwards.

use std::fmt;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_api::sync::Mutex;
use prost::Message;
use rustix::process::{Pid, Signal, kill_process};

use crate::client::{Connection, Rpc, framed};
use crate::load::block_on;
use crate::relay::Relay;

const START_LIMIT: Duration = Duration::from_secs(300);
/// A backend quota that no benchmark reaches; the two servers' defaults may differ.
pub(crate) const QUOTA: u64 = 8 << 30;

/// The version of the etcd under test, for reports. [`Programs::prepare`] sets it.
static ETCD_VERSION: OnceLock<String> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum System {
    Etcd,
    Coracle,
}

/// The systems, in the order in which each round measures them.
pub(crate) const SYSTEMS: [System; 2] = [System::Etcd, System::Coracle];

impl fmt::Display for System {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, ETCD_VERSION.get()) {
            (System::Etcd, Some(version)) => write!(formatter, "etcd {version}"),
            (System::Etcd, None) => formatter.write_str("etcd"),
            (System::Coracle, _) => formatter.write_str("Coracle"),
        }
    }
}

/// Where the programs are and where their data may go.
#[derive(Clone, clap::Args)]
pub(crate) struct Programs {
    /// The binary of a real etcd.
    #[arg(long)]
    etcd: PathBuf,
    /// Our binary.
    #[arg(long)]
    coracle: PathBuf,
    /// Folder for the members' data and logs; emptied at the start.
    #[arg(long)]
    folder: PathBuf,
}

impl Programs {
    /// Asks etcd for its version, and empties the folder of what an earlier run left.
    pub(crate) fn prepare(&self) -> Result<&Path> {
        let version = self.etcd_version()?;
        ETCD_VERSION.get_or_init(|| version);
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder)
                .with_context(|| format!("cannot empty {}", self.folder.display()))?;
        }
        fs::create_dir_all(&self.folder)
            .with_context(|| format!("cannot create {}", self.folder.display()))?;
        Ok(&self.folder)
    }

    fn etcd_version(&self) -> Result<String> {
        let etcd = self.etcd.display();
        let output = Command::new(&self.etcd).arg("--version").output();
        let output = output.with_context(|| format!("{etcd} does not start"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        Ok(version.with_context(|| format!("`{etcd} --version` names no version of etcd"))?.into())
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The same programs with a subfolder, for a cluster that runs beside another of its kind.
    pub(crate) fn inside(&self, name: &str) -> Programs {
        Programs { folder: self.folder.join(name), ..self.clone() }
    }

    /// The program that works on the files of this system: `etcdutl`, from etcd's folder, or
    /// `coracle utl`.
    pub(crate) fn utility(&self, system: System) -> Command {
        match system {
            // etcd 3.4 has these commands in etcdctl.
            System::Etcd if ETCD_VERSION.get().is_some_and(|text| text.starts_with("3.4.")) => {
                Command::new(self.etcd.with_file_name("etcdctl"))
            }
            System::Etcd => Command::new(self.etcd.with_file_name("etcdutl")),
            System::Coracle => {
                let mut command = Command::new(&self.coracle);
                command.arg("utl");
                command
            }
        }
    }

    fn command(&self, system: System, cores: Cores) -> Command {
        let program = match system {
            System::Etcd => &self.etcd,
            System::Coracle => &self.coracle,
        };
        let mut command = match cores {
            Cores::All => Command::new(program),
            Cores::First => {
                let mut command = Command::new("taskset");
                command.args(["--cpu-list", "0"]).arg(program);
                command
            }
        };
        if system == System::Coracle {
            command.arg("serve");
        }
        command
    }
}

/// The cores that a member may use. The member is bound to them before it starts, because it starts
/// as many threads as it has cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cores {
    All,
    First,
}

/// How all members of a cluster are started.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) cores: Cores,
    /// The backend quota in bytes.
    pub(crate) quota: u64,
    /// Whether each member also listens for clients with TLS; `flags` then names the certificate.
    pub(crate) tls: bool,
    pub(crate) flags: Vec<String>,
}

/// The identifiers of running processes, for a thread that observes them while others are started.
#[derive(Clone, Default)]
pub(crate) struct Roster(Arc<Mutex<Vec<u32>>>);

impl Roster {
    pub(crate) fn get(&self) -> Vec<u32> {
        self.0.lock().clone()
    }

    pub(crate) fn set(&self, processes: Vec<u32>) {
        *self.0.lock() = processes;
    }
}

/// The running members of one system. Dropping it kills them and deletes their data.
pub(crate) struct Cluster {
    programs: Programs,
    system: System,
    setup: Setup,
    /// The peer addresses of all members, by their numbers.
    peers: Vec<SocketAddr>,
    /// The relays at these addresses, if the members are apart.
    relays: Vec<Relay>,
    members: Vec<Member>,
    roster: Roster,
}

struct Member {
    /// Starts the process, also again after it has ended.
    command: Command,
    process: Child,
    client: SocketAddr,
    /// The address for clients with TLS.
    secure: Option<SocketAddr>,
    data: PathBuf,
    log: PathBuf,
}

impl Cluster {
    /// Starts that many members and waits until each answers a linearizable read.
    pub(crate) fn start(
        programs: &Programs,
        system: System,
        size: usize,
        cores: Cores,
    ) -> Result<Cluster> {
        let setup = Setup { cores, quota: QUOTA, tls: false, flags: Vec::new() };
        Cluster::start_with(programs, system, size, setup)
    }

    /// Like [`Cluster::start`], with further settings.
    pub(crate) fn start_with(
        programs: &Programs,
        system: System,
        size: usize,
        setup: Setup,
    ) -> Result<Cluster> {
        Cluster::launch(programs, system, size, setup, None)
    }

    /// Like [`Cluster::start`], with this round trip between any two members.
    pub(crate) fn start_apart(
        programs: &Programs,
        system: System,
        size: usize,
        round_trip: Duration,
    ) -> Result<Cluster> {
        let setup = Setup { cores: Cores::All, quota: QUOTA, tls: false, flags: Vec::new() };
        Cluster::launch(programs, system, size, setup, Some(round_trip))
    }

    fn launch(
        programs: &Programs,
        system: System,
        size: usize,
        setup: Setup,
        round_trip: Option<Duration>,
    ) -> Result<Cluster> {
        let mut addresses = free_addresses(size * 4)?;
        let behind_relays = addresses.split_off(size * 3);
        let (peers, clients) = addresses.split_at(size);
        let mut relays = Vec::new();
        if let Some(round_trip) = round_trip {
            for (peer, target) in peers.iter().zip(behind_relays) {
                relays.push(Relay::start(TcpListener::bind(peer)?, target, round_trip)?);
            }
        }
        let mut cluster = Cluster {
            programs: programs.clone(),
            system,
            setup,
            peers: peers.to_vec(),
            relays,
            members: Vec::new(),
            roster: Roster::default(),
        };
        for pair in clients.chunks(2) {
            cluster.start_member(pair[0], pair[1], "new")?;
        }
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Starts one more member, after `announce` has told the cluster its peer URL. Returns its
    /// endpoint without waiting for it.
    pub(crate) fn add(
        &mut self,
        announce: impl FnOnce(String) -> Result<()>,
    ) -> Result<SocketAddr> {
        let addresses = free_addresses(3)?;
        announce(format!("http://{}", addresses[0]))?;
        self.peers.push(addresses[0]);
        self.start_member(addresses[1], addresses[2], "existing")?;
        Ok(addresses[1])
    }

    /// Starts the first member of `peers` that has no process yet.
    fn start_member(&mut self, client: SocketAddr, secure: SocketAddr, state: &str) -> Result<()> {
        let number = self.members.len();
        let label = format!("{:?}-{}-{number}", self.system, self.peers.len()).to_lowercase();
        let data = self.programs.folder.join(&label);
        let log = self.programs.folder.join(format!("{label}.log"));
        let output = File::create(&log)?;
        let secure = self.setup.tls.then_some(secure);
        let clients = match secure {
            Some(secure) => format!("http://{client},https://{secure}"),
            None => format!("http://{client}"),
        };
        let peer = self.peers[number];
        let listen = self.relays.get(number).map_or(peer, Relay::target);
        let initial: Vec<String> = self
            .peers
            .iter()
            .enumerate()
            .map(|(at, peer)| format!("m{at}=http://{peer}"))
            .collect();
        let mut command = self.programs.command(self.system, self.setup.cores);
        command
            .arg(format!("--name=m{number}"))
            .arg(format!("--data-dir={}", data.display()))
            .arg(format!("--listen-client-urls={clients}"))
            .arg(format!("--advertise-client-urls={clients}"))
            .arg(format!("--listen-peer-urls=http://{listen}"))
            .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
            .arg(format!("--initial-cluster={}", initial.join(",")))
            .arg(format!("--initial-cluster-state={state}"))
            .arg(format!("--quota-backend-bytes={}", self.setup.quota))
            .args(&self.setup.flags)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        let process = spawn(&mut command, self.system)?;
        self.members.push(Member { command, process, client, secure, data, log });
        self.roster.set(self.processes());
        Ok(())
    }

    /// Stops all members in order, starts them again on their data, and returns how long it took
    /// until each answered a linearizable read.
    pub(crate) fn restart(&mut self) -> Result<Duration> {
        self.end(Signal::TERM)?;
        let start = Instant::now();
        self.resume()?;
        Ok(start.elapsed())
    }

    /// Ends all members with this signal, and keeps their data.
    pub(crate) fn end(&mut self, signal: Signal) -> Result<()> {
        self.check_running()?;
        self.roster.set(Vec::new());
        for member in &mut self.members {
            kill_process(Pid::from_child(&member.process), signal)?;
            member.process.wait()?;
        }
        Ok(())
    }

    /// Starts the members after [`Cluster::end`], and waits until each answers a linearizable read.
    pub(crate) fn resume(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.process = spawn(&mut member.command, self.system)?;
        }
        self.roster.set(self.processes());
        self.wait_until_ready()
    }

    /// Sends a signal to one member.
    pub(crate) fn signal(&mut self, number: usize, signal: Signal) -> Result<()> {
        self.check_running()?;
        Ok(kill_process(Pid::from_child(&self.members[number].process), signal)?)
    }

    pub(crate) fn has_ended(&mut self, number: usize) -> Result<bool> {
        Ok(self.members[number].process.try_wait()?.is_some())
    }

    /// Kills one member unless it has ended, starts it again on its data, and waits until each
    /// member answers a linearizable read.
    pub(crate) fn restart_member(&mut self, number: usize) -> Result<()> {
        let member = &mut self.members[number];
        member.process.kill()?;
        member.process.wait()?;
        member.process = spawn(&mut member.command, self.system)?;
        self.roster.set(self.processes());
        self.wait_until_ready()
    }

    /// Fails if the process of a member has ended.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        for member in &mut self.members {
            if let Some(status) = member.process.try_wait()? {
                bail!("{} has ended ({status}); see {}", self.system, member.log.display());
            }
        }
        Ok(())
    }

    /// The bytes that the members' files take on the disk.
    pub(crate) fn disk(&self) -> Result<u64> {
        self.members.iter().map(|member| taken(&member.data)).sum()
    }

    /// The data directory of the first member.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.members[0].data
    }

    pub(crate) fn system(&self) -> System {
        self.system
    }

    pub(crate) fn programs(&self) -> &Programs {
        &self.programs
    }

    pub(crate) fn roster(&self) -> Roster {
        self.roster.clone()
    }

    /// The first member's address for clients with TLS, if it has one.
    pub(crate) fn secure_endpoint(&self) -> Option<SocketAddr> {
        self.members.first()?.secure
    }

    pub(crate) fn endpoints(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.client).collect()
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let start = Instant::now();
        let system = self.system;
        for number in 0..self.members.len() {
            loop {
                self.check_running()?;
                let member = &self.members[number];
                let Err(error) = revision(member.client) else { break };
                if start.elapsed() > START_LIMIT {
                    let log = member.log.display();
                    return Err(error.context(format!("{system} does not get ready; see {log}")));
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            // `kill` fails when the process has already ended; what remains in the folder is
            // deleted by the next run.
            let _ = member.process.kill();
            let _ = member.process.wait();
            let _ = fs::remove_dir_all(&member.data);
        }
    }
}

fn spawn(command: &mut Command, system: System) -> Result<Child> {
    command.spawn().with_context(|| format!("{system} does not start"))
}

/// The bytes that a folder and all files in it take on the disk. A file that a running member
/// deletes meanwhile counts as empty.
pub(crate) fn taken(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let Ok(about) = entry.metadata() else { continue };
        bytes += about.blocks() * 512;
        if about.is_dir() {
            bytes += taken(&entry.path())?;
        }
    }
    Ok(bytes)
}

/// The store's revision, by a linearizable read at this member.
pub(crate) fn revision(endpoint: SocketAddr) -> Result<i64> {
    block_on(async {
        let connection = Connection::open(endpoint).await?;
        let request = RangeRequest { key: "none".into(), ..Default::default() };
        let mut caller = connection.caller(Rpc::Range)?;
        let call = caller.call_for(framed(&request));
        let answer = tokio::time::timeout(Duration::from_secs(5), call)
            .await
            .context("no answer to a range")??;
        let header = RangeResponse::decode(answer)?.header.context("a response without header")?;
        Ok(header.revision)
    })
}

/// Loopback addresses with free ports. All of them are held at once, so that they differ, and then
/// released.
pub(crate) fn free_addresses(number: usize) -> Result<Vec<SocketAddr>> {
    let listeners: Vec<TcpListener> = (0..number)
        .map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
        .collect::<std::io::Result<_>>()?;
    Ok(listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?)
}
