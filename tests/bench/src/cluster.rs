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
use coracle_harness::cluster::{ServerKind, initial_cluster};
use coracle_harness::member::Member;
use coracle_harness::relay::{Relay, RoundTrip};
use coracle_harness::subprocess::free_address;
use prost::Message;
use rustix::process::Signal;

use crate::client::{Connection, Rpc, framed};
use crate::load::block_on;

const START_TIMEOUT: Duration = Duration::from_mins(5);
/// A backend quota that no benchmark reaches; the two servers' defaults may differ.
pub(crate) const QUOTA_BYTES: u64 = 8 << 30;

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

/// The binaries under test, and the directory for their data.
#[derive(Clone, clap::Args)]
pub(crate) struct Programs {
    /// The binary of a real etcd.
    #[arg(long, value_parser = program)]
    etcd: PathBuf,
    /// Coracle's binary.
    #[arg(long, value_parser = program)]
    coracle: PathBuf,
    /// Directory for the members' data and logs; emptied at the start.
    #[arg(long = "folder", value_name = "FOLDER", value_parser = absolute)]
    dir: PathBuf,
}

impl Programs {
    /// Records the versions of both binaries, and deletes the files that an earlier run left in the
    /// directory.
    pub(crate) fn prepare(&self) -> Result<&Path> {
        let release = query_version(&self.coracle, "Git SHA: coracle-")?;
        CORACLE_RELEASE.get_or_init(|| release);
        let version = query_version(&self.etcd, "etcd Version: ")?;
        ETCD_VERSION.get_or_init(|| version);
        if self.dir.exists() {
            fs::remove_dir_all(&self.dir)
                .with_context(|| format!("cannot empty {}", self.dir.display()))?;
        }
        fs::create_dir_all(&self.dir)
            .with_context(|| format!("cannot create {}", self.dir.display()))?;
        Ok(&self.dir)
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The same programs with a subdirectory, for a cluster that runs alongside another of the same
    /// system.
    pub(crate) fn with_subdir(&self, name: &str) -> Programs {
        Programs { dir: self.dir.join(name), ..self.clone() }
    }

    pub(crate) fn with_coracle(&self, coracle: PathBuf) -> Programs {
        Programs { coracle, ..self.clone() }
    }

    /// This system's client: `etcdctl`, from etcd's directory, or `coracle ctl`.
    pub(crate) fn ctl_command(&self, system: System) -> Command {
        match system {
            System::Etcd => Command::new(self.etcd.with_file_name("etcdctl")),
            System::Coracle => {
                let mut command = Command::new(&self.coracle);
                command.arg("ctl");
                command
            }
        }
    }

    /// This system's offline utility: `etcdutl`, from etcd's directory, or `coracle utl`.
    pub(crate) fn utl_command(&self, system: System) -> Command {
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

/// The text after `label` in the output of `program --version`.
fn query_version(program: &Path, label: &str) -> Result<String> {
    let name = program.display();
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("{name} does not start"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix(label));
    Ok(version.with_context(|| format!("`{name} --version` prints no {label:?}"))?.into())
}

/// Parses a path argument as an absolute path, because each member runs in its own working
/// directory.
fn absolute(text: &str) -> io::Result<PathBuf> {
    path::absolute(text)
}

/// Parses a program argument like [`absolute`], but leaves a bare name unchanged, to be looked up
/// in `PATH`.
fn program(text: &str) -> io::Result<PathBuf> {
    if text.contains('/') { absolute(text) } else { Ok(text.into()) }
}

/// The cores that a member may use. The member is pinned to them before it starts, because it
/// starts as many threads as it has cores.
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

/// The PIDs of the running members, shared with a thread that samples them while more are started.
#[derive(Clone, Default)]
pub(crate) struct SharedPids(Arc<Mutex<Vec<u32>>>);

impl SharedPids {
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
    dir: PathBuf,
    /// The relays at the peer URLs, if there is network delay between the members.
    relays: Vec<Relay>,
    round_trip: Option<Duration>,
    members: Vec<Member>,
    /// The members' addresses for clients without TLS.
    endpoints: Vec<SocketAddr>,
    secure_endpoint: Option<SocketAddr>,
    pids: SharedPids,
}

impl Cluster {
    /// Starts `size` members and waits until each serves a linearizable read.
    pub(crate) fn start(
        programs: &Programs,
        system: System,
        size: usize,
        cores: Cores,
    ) -> Result<Cluster> {
        let setup = Setup { cores, quota: QUOTA_BYTES, tls: false, flags: Vec::new() };
        Cluster::start_with(programs, system, size, setup)
    }

    /// Like [`Cluster::start`], with custom settings.
    pub(crate) fn start_with(
        programs: &Programs,
        system: System,
        size: usize,
        setup: Setup,
    ) -> Result<Cluster> {
        Cluster::launch(programs, system, size, setup, None)
    }

    /// Like [`Cluster::start`], with a round-trip time of `round_trip` between any two members.
    pub(crate) fn start_with_latency(
        programs: &Programs,
        system: System,
        size: usize,
        round_trip: Duration,
    ) -> Result<Cluster> {
        let setup = Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags: Vec::new() };
        Cluster::launch(programs, system, size, setup, Some(round_trip))
    }

    /// Like [`Cluster::start_with`]. If `round_trip` is set, each member is behind a relay that
    /// adds the latency.
    pub(crate) fn launch(
        programs: &Programs,
        system: System,
        size: usize,
        setup: Setup,
        round_trip: Option<Duration>,
    ) -> Result<Cluster> {
        let dir = programs.dir.join(format!("{system:?}-{size}").to_lowercase());
        fs::create_dir_all(&dir)?;
        let mut cluster = Cluster {
            programs: programs.clone(),
            system,
            setup,
            dir,
            relays: Vec::new(),
            round_trip,
            members: Vec::new(),
            endpoints: Vec::new(),
            secure_endpoint: None,
            pids: SharedPids::default(),
        };
        for _ in 0..size {
            let member = cluster.next_member()?;
            cluster.members.push(member);
        }
        (0..size).try_for_each(|index| cluster.start_member(index, "new"))?;
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Starts one more member, after `member_add` has registered its peer URL with the cluster.
    /// Returns its endpoint without waiting until it is ready.
    pub(crate) fn add_member(
        &mut self,
        member_add: impl FnOnce(String) -> Result<()>,
    ) -> Result<SocketAddr> {
        let index = self.members.len();
        let member = self.next_member()?;
        member_add(member.peer_url.clone())?;
        self.members.push(member);
        self.start_member(index, "existing")?;
        Ok(self.endpoints[index])
    }

    /// Configures one more member, and records its endpoints.
    fn next_member(&mut self) -> Result<Member> {
        let (kind, program) = match self.system {
            System::Etcd => (ServerKind::Etcd, &self.programs.etcd),
            System::Coracle => (ServerKind::Coracle, &self.programs.coracle),
        };
        let name = format!("m{}", self.members.len());
        let quota = format!("--quota-backend-bytes={}", self.setup.quota);
        let mut member = Member::new(kind, &self.dir, &name, &[&quota])?;
        member.program = Some(program.clone());
        member.uses_default_settings = true;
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
    fn start_member(&mut self, index: usize, state: &str) -> Result<()> {
        let initial = initial_cluster(&self.members);
        let member = &mut self.members[index];
        member.flags.push(format!("--initial-cluster={initial}"));
        member.flags.push(format!("--initial-cluster-state={state}"));
        member.start()?;
        self.pids.set(self.process_ids());
        Ok(())
    }

    /// Stops all members gracefully, starts them again on their data, and returns how long it took
    /// until each served a linearizable read.
    pub(crate) fn restart(&mut self) -> Result<Duration> {
        self.stop_all(Signal::TERM)?;
        let start = Instant::now();
        self.start_all()?;
        Ok(start.elapsed())
    }

    /// Stops all members with this signal, and keeps their data.
    pub(crate) fn stop_all(&mut self, signal: Signal) -> Result<()> {
        self.check_running()?;
        self.pids.set(Vec::new());
        for member in &mut self.members {
            member.signal(signal)?;
            member.wait_for_exit()?;
        }
        Ok(())
    }

    /// Starts the members after [`Cluster::stop_all`], and waits until each serves a linearizable
    /// read.
    pub(crate) fn start_all(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.start()?;
        }
        self.pids.set(self.process_ids());
        self.wait_until_ready()
    }

    /// Stops etcd, and starts Coracle on its data directories.
    pub(crate) fn migrate_to_coracle(&mut self) -> Result<()> {
        self.stop_all(Signal::TERM)?;
        self.system = System::Coracle;
        for member in &mut self.members {
            member.kind = ServerKind::Coracle;
            member.program = Some(self.programs.coracle.clone());
        }
        self.start_all()
    }

    /// Sends a signal to one member.
    pub(crate) fn signal(&mut self, index: usize, signal: Signal) -> Result<()> {
        self.check_running()?;
        self.members[index].signal(signal)
    }

    pub(crate) fn has_exited(&mut self, index: usize) -> Result<bool> {
        self.members[index].has_exited()
    }

    /// Kills one member unless it has exited, starts it again on its data, and waits until each
    /// member serves a linearizable read.
    pub(crate) fn restart_member(&mut self, index: usize) -> Result<()> {
        self.kill_member(index);
        self.start_killed_member(index)?;
        self.wait_until_ready()
    }

    pub(crate) fn kill_member(&mut self, index: usize) {
        self.members[index].kill();
    }

    /// Kills one member, and deletes its data.
    pub(crate) fn wipe_member(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        member.kill();
        member.flags.push("--initial-cluster-state=existing".into());
        Ok(fs::remove_dir_all(&member.data_dir)?)
    }

    /// Starts a member that was killed, without waiting for it.
    pub(crate) fn start_killed_member(&mut self, index: usize) -> Result<()> {
        self.members[index].start()?;
        self.pids.set(self.process_ids());
        Ok(())
    }

    /// The log of one member, across all restarts.
    pub(crate) fn log(&self, index: usize) -> String {
        self.members[index].log()
    }

    /// Fails if the process of a member has exited.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.ensure_running().with_context(|| {
                format!("{} has exited; see {}", self.system, member.log_path().display())
            })?;
        }
        Ok(())
    }

    /// The disk usage of all members, in bytes.
    pub(crate) fn disk_usage(&self) -> Result<u64> {
        self.members.iter().map(|member| disk_usage(&member.data_dir)).sum()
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

    pub(crate) fn pids(&self) -> SharedPids {
        self.pids.clone()
    }

    /// The first member's address for clients with TLS, if it has one.
    pub(crate) fn secure_endpoint(&self) -> Option<SocketAddr> {
        self.secure_endpoint
    }

    pub(crate) fn endpoints(&self) -> Vec<SocketAddr> {
        self.endpoints.clone()
    }

    /// The endpoints, with the leader's first. Otherwise it would depend on the election result
    /// whether a single client's requests are forwarded, which could differ between the two
    /// systems.
    pub(crate) fn endpoints_leader_first(&self) -> Result<Vec<SocketAddr>> {
        let mut endpoints = self.endpoints();
        endpoints.rotate_left(self.leader()?);
        Ok(endpoints)
    }

    /// The leader's index in [`Cluster::endpoints`].
    pub(crate) fn leader(&self) -> Result<usize> {
        block_on(async {
            for (index, endpoint) in self.endpoints.iter().enumerate() {
                let connection = Connection::open(*endpoint).await?;
                let status: StatusResponse =
                    connection.unary(Rpc::Status, &StatusRequest {}).await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    return Ok(index);
                }
            }
            bail!("no member is the leader")
        })
    }

    pub(crate) fn process_ids(&self) -> Vec<u32> {
        self.members.iter().filter_map(Member::process_id).collect()
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let start = Instant::now();
        let system = self.system;
        for index in 0..self.members.len() {
            loop {
                self.check_running()?;
                let Err(error) = revision(self.endpoints[index]) else { break };
                if start.elapsed() > START_TIMEOUT {
                    let log = self.members[index].log_path().display().to_string();
                    return Err(error.context(format!("{system} does not become ready; see {log}")));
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
            // Ignore the error: the next run deletes any leftover files.
            let _ = fs::remove_dir_all(&member.data_dir);
        }
    }
}

/// The disk usage of a directory tree, in bytes. A file that a running member deletes meanwhile
/// counts as empty.
pub(crate) fn disk_usage(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += metadata.blocks() * 512;
        if metadata.is_dir() {
            bytes += disk_usage(&entry.path())?;
        }
    }
    Ok(bytes)
}

/// The store's revision, by a linearizable read at this member.
pub(crate) fn revision(endpoint: SocketAddr) -> Result<i64> {
    block_on(async {
        let connection = Connection::open(endpoint).await?;
        let request = RangeRequest { key: "none".into(), ..Default::default() };
        let mut rpc_client = connection.unary_client(Rpc::Range)?;
        let call = rpc_client.call_for_message(framed(&request));
        let response = tokio::time::timeout(Duration::from_secs(5), call)
            .await
            .context("no response to a range")??;
        let header =
            RangeResponse::decode(response)?.header.context("a response without header")?;
        Ok(header.revision)
    })
}
