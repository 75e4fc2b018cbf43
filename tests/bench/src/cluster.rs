//! The servers under test: etcd or Coracle, with one member or three. All are started with the same
//! flags on free ports, and their data is deleted afterwards.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use anyhow::{Context, Result, bail};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse, StatusRequest, StatusResponse};
use coracle_api::sync::Mutex;
use coracle_harness::cluster::{Kind, initial_cluster};
use coracle_harness::member::Member;
use coracle_harness::relay::{Relay, RoundTrip};
use coracle_harness::running::free_address;
use prost::Message;
use rustix::process::Signal;

use crate::client::{Connection, Rpc, framed};
use crate::load::block_on;

const START_LIMIT: Duration = Duration::from_secs(300);
/// A backend quota that no benchmark reaches; the two servers' defaults may differ.
pub(crate) const QUOTA: u64 = 8 << 30;

/// The releases under test, for reports. [`Programs::prepare`] sets them.
static CORACLE_RELEASE: OnceLock<String> = OnceLock::new();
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
    #[arg(long, value_parser = program)]
    etcd: PathBuf,
    /// Our binary.
    #[arg(long, value_parser = program)]
    coracle: PathBuf,
    /// Folder for the members' data and logs; emptied at the start.
    #[arg(long, value_parser = absolute)]
    folder: PathBuf,
}

impl Programs {
    /// Asks both programs for their releases, and empties the folder of what an earlier run left.
    pub(crate) fn prepare(&self) -> Result<&Path> {
        let release = version(&self.coracle, "Git SHA: coracle-")?;
        CORACLE_RELEASE.get_or_init(|| release);
        let version = version(&self.etcd, "etcd Version: ")?;
        ETCD_VERSION.get_or_init(|| version);
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder)
                .with_context(|| format!("cannot empty {}", self.folder.display()))?;
        }
        fs::create_dir_all(&self.folder)
            .with_context(|| format!("cannot create {}", self.folder.display()))?;
        Ok(&self.folder)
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
}

/// The release that the measured binary of Coracle reports.
pub(crate) fn coracle_release() -> Result<&'static str> {
    Ok(CORACLE_RELEASE.get().context("no binary of Coracle was asked for its release")?)
}

/// What follows `label` in the output of `program --version`.
fn version(program: &Path, label: &str) -> Result<String> {
    let name = program.display();
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("{name} does not start"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix(label));
    Ok(version.with_context(|| format!("`{name} --version` prints no {label:?}"))?.into())
}

/// Members run in their own folder, so paths must not depend on the current one.
fn absolute(text: &str) -> io::Result<PathBuf> {
    path::absolute(text)
}

/// Like [`absolute`], but leaves a name that is looked up in `PATH`.
fn program(text: &str) -> io::Result<PathBuf> {
    if text.contains('/') { absolute(text) } else { Ok(text.into()) }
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
    /// Contains the members' data and logs.
    folder: PathBuf,
    /// The relays at the peer URLs, if the members are apart.
    relays: Vec<Relay>,
    round_trip: Option<Duration>,
    members: Vec<Member>,
    /// The members' addresses for clients without TLS.
    endpoints: Vec<SocketAddr>,
    secure_endpoint: Option<SocketAddr>,
    roster: Roster,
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

    /// Like [`Cluster::start_with`]. With a round trip, each member is behind a relay.
    pub(crate) fn launch(
        programs: &Programs,
        system: System,
        size: usize,
        setup: Setup,
        round_trip: Option<Duration>,
    ) -> Result<Cluster> {
        let folder = programs.folder.join(format!("{system:?}-{size}").to_lowercase());
        fs::create_dir_all(&folder)?;
        let mut cluster = Cluster {
            programs: programs.clone(),
            system,
            setup,
            folder,
            relays: Vec::new(),
            round_trip,
            members: Vec::new(),
            endpoints: Vec::new(),
            secure_endpoint: None,
            roster: Roster::default(),
        };
        for _ in 0..size {
            let member = cluster.next_member()?;
            cluster.members.push(member);
        }
        (0..size).try_for_each(|number| cluster.start_member(number, "new"))?;
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Starts one more member, after `announce` has told the cluster its peer URL. Returns its
    /// endpoint without waiting for it.
    pub(crate) fn add(
        &mut self,
        announce: impl FnOnce(String) -> Result<()>,
    ) -> Result<SocketAddr> {
        let number = self.members.len();
        let member = self.next_member()?;
        announce(member.peer_url.clone())?;
        self.members.push(member);
        self.start_member(number, "existing")?;
        Ok(self.endpoints[number])
    }

    /// Describes one more member, and notes its endpoints.
    fn next_member(&mut self) -> Result<Member> {
        let (kind, program) = match self.system {
            System::Etcd => (Kind::Etcd, &self.programs.etcd),
            System::Coracle => (Kind::Coracle, &self.programs.coracle),
        };
        let name = format!("m{}", self.members.len());
        let quota = format!("--quota-backend-bytes={}", self.setup.quota);
        let mut member = Member::new(kind, &self.folder, &name, &[&quota])?;
        member.program = Some(program.clone());
        member.keeps_defaults = true;
        member.flags.extend_from_slice(&self.setup.flags);
        if self.setup.cores == Cores::First {
            member.wrapper = ["taskset", "--cpu-list", "0"].map(String::from).into();
        }
        if let Some(round_trip) = self.round_trip {
            self.relays.push(member.put_behind_relay(RoundTrip(round_trip))?);
        }
        self.endpoints.push(member.client_address().parse()?);
        if self.setup.tls {
            let secure = free_address()?;
            member.client_url += &format!(",https://{secure}");
            self.secure_endpoint.get_or_insert(secure);
        }
        Ok(member)
    }

    /// Starts a member for the first time.
    fn start_member(&mut self, number: usize, state: &str) -> Result<()> {
        let initial = initial_cluster(&self.members);
        let member = &mut self.members[number];
        member.flags.push(format!("--initial-cluster={initial}"));
        member.flags.push(format!("--initial-cluster-state={state}"));
        member.start()?;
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
            member.signal(signal)?;
            member.wait_for_exit()?;
        }
        Ok(())
    }

    /// Starts the members after [`Cluster::end`], and waits until each answers a linearizable read.
    pub(crate) fn resume(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.start()?;
        }
        self.roster.set(self.processes());
        self.wait_until_ready()
    }

    /// Sends a signal to one member.
    pub(crate) fn signal(&mut self, number: usize, signal: Signal) -> Result<()> {
        self.check_running()?;
        self.members[number].signal(signal)
    }

    pub(crate) fn has_ended(&mut self, number: usize) -> Result<bool> {
        self.members[number].has_exited()
    }

    /// Kills one member unless it has ended, starts it again on its data, and waits until each
    /// member answers a linearizable read.
    pub(crate) fn restart_member(&mut self, number: usize) -> Result<()> {
        self.kill_member(number);
        self.resume_member(number)?;
        self.wait_until_ready()
    }

    pub(crate) fn kill_member(&mut self, number: usize) {
        self.members[number].kill();
    }

    /// Kills one member, and deletes its data.
    pub(crate) fn wipe_member(&mut self, number: usize) -> Result<()> {
        let member = &mut self.members[number];
        member.kill();
        member.flags.push("--initial-cluster-state=existing".into());
        Ok(fs::remove_dir_all(&member.data_dir)?)
    }

    /// Starts a member that was killed, without waiting for it.
    pub(crate) fn resume_member(&mut self, number: usize) -> Result<()> {
        self.members[number].start()?;
        self.roster.set(self.processes());
        Ok(())
    }

    /// The output of all starts of one member.
    pub(crate) fn log(&self, number: usize) -> String {
        self.members[number].log()
    }

    /// Fails if the process of a member has ended.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.ensure_running().with_context(|| {
                format!("{} has ended; see {}", self.system, member.log_path().display())
            })?;
        }
        Ok(())
    }

    /// The bytes that the members' files take on the disk.
    pub(crate) fn disk(&self) -> Result<u64> {
        self.members.iter().map(|member| taken(&member.data_dir)).sum()
    }

    /// The data directory of the first member.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.members[0].data_dir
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
        self.secure_endpoint
    }

    pub(crate) fn endpoints(&self) -> Vec<SocketAddr> {
        self.endpoints.clone()
    }

    /// The endpoints, with the leader's first. Otherwise the election would decide whether a single
    /// client's requests are forwarded, and could do so differently for each system.
    pub(crate) fn endpoints_from_leader(&self) -> Result<Vec<SocketAddr>> {
        let mut endpoints = self.endpoints();
        endpoints.rotate_left(self.leader()?);
        Ok(endpoints)
    }

    /// The leader's index in [`Cluster::endpoints`].
    pub(crate) fn leader(&self) -> Result<usize> {
        block_on(async {
            for (number, endpoint) in self.endpoints.iter().enumerate() {
                let connection = Connection::open(*endpoint).await?;
                let status: StatusResponse = connection.ask(Rpc::Status, &StatusRequest {}).await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    return Ok(number);
                }
            }
            bail!("no member is the leader")
        })
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.members.iter().filter_map(Member::process_id).collect()
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let start = Instant::now();
        let system = self.system;
        for number in 0..self.members.len() {
            loop {
                self.check_running()?;
                let Err(error) = revision(self.endpoints[number]) else { break };
                if start.elapsed() > START_LIMIT {
                    let log = self.members[number].log_path().display().to_string();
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
            member.kill();
            // The next run deletes what remains in the folder.
            let _ = fs::remove_dir_all(&member.data_dir);
        }
    }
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
