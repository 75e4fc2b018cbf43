//! `coracle demo`: three member processes, and a web console for injecting faults into them.
//!
//! ```text
//! browser ──► front (the web UI, logins) ──► the console of each member
//!               └─ faults of the console and of `coracle fault` ──► local_cluster
//! ```

mod directory;
mod front;
mod logins;
mod member_console;

use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use coracle_server::console::assets::{self, WebAssets};
use coracle_server::system::ports::ReservedPorts;
use coracle_tools::supervision::is_ignored;
use futures_util::future::{join_all, select_all};
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::directory::DemoDir;
use self::front::Demo;
use crate::children::{ChildState, Children, current_exe_path};
use crate::local_cluster::members::{Member, MemberSpec, MemberStage, Scheme, url};
use crate::local_cluster::{ClusterSpec, LocalCluster};

const MEMBER_COUNT: usize = 3;
/// The client ports in etcd's own examples, and the port of the web UI.
const CLIENT_PORTS: [u16; MEMBER_COUNT] = [2379, 22379, 32379];
const WEB_UI_PORT: u16 = 8080;
/// Timeout for starting the members and electing a leader, which usually takes a second.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub const USAGE: &str = "\
Starts a local three-member cluster and a web UI with its console, lessons and a laboratory.
Use the console to crash, pause and disconnect members. Press Ctrl-C to stop the demo.

Usage:
  coracle demo [flags] [-- FLAGS]

Flags:
  --data-dir DIR        Keep data and logs in DIR. By default they are deleted on exit.
  --fresh               Delete the previous demo's data in DIR first.
  --client-ports A,B,C  The members' client ports. By default 2379,22379,32379, or free ones.
  --console-port PORT   The port of the web UI. By default 8080, or a free one.
  -- FLAGS              Extra flags for each member, such as --quota-backend-bytes=10000000.
";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options {
    data_dir: Option<PathBuf>,
    fresh: bool,
    client_ports: Option<[u16; MEMBER_COUNT]>,
    console_port: Option<u16>,
    member_flags: Vec<String>,
}

/// Parses `arguments`; `None` if they request help.
pub fn parse(arguments: &[String]) -> Result<Option<Options>> {
    let (mut options, mut arguments) = (Options::default(), arguments.iter().map(String::as_str));
    while let Some(argument) = arguments.next() {
        match argument.split_once('=').map_or((argument, None), |(flag, it)| (flag, Some(it))) {
            ("-h" | "--help", None) => return Ok(None),
            ("--fresh", None) => options.fresh = true,
            ("--data-dir", value) => {
                let dir = value.or_else(|| arguments.next()).filter(|it| !it.is_empty());
                options.data_dir = Some(dir.context("--data-dir needs a directory")?.into());
            }
            ("--client-ports", value) => {
                let ports = value.or_else(|| arguments.next()).and_then(parse_ports);
                let text = "--client-ports needs three different ports, such as 2379,22379,32379";
                options.client_ports = Some(ports.context(text)?);
            }
            ("--console-port", value) => {
                let ports = value.or_else(|| arguments.next()).and_then(parse_ports);
                let [port] = ports.context("--console-port needs a port, such as 8080")?;
                options.console_port = Some(port);
            }
            ("--", None) => options.member_flags.extend(arguments.by_ref().map(str::to_owned)),
            _ => bail!("unknown argument {argument:?}; put member flags after `--`"),
        }
    }
    Ok(Some(options))
}

/// Parses `N` different ports, separated by commas.
fn parse_ports<const N: usize>(text: &str) -> Option<[u16; N]> {
    let ports = text.split(',').map(|port| port.trim().parse().ok().map(NonZeroU16::get));
    let ports: [u16; N] = ports.collect::<Option<Vec<_>>>()?.try_into().ok()?;
    (0..N).all(|index| !ports[..index].contains(&ports[index])).then_some(ports)
}

/// Reserves the ports that the user chose, and returns the listener for `--console-port`.
fn reserve_chosen_ports(
    options: &Options,
    ports: &mut ReservedPorts,
) -> Result<Option<TcpListener>> {
    let mut listen = |flag: &str, port: u16| {
        let listener = ports.listen_on_chosen(port);
        listener.with_context(|| format!("cannot listen on port {port}; change {flag}"))
    };
    let web_ui = options.console_port.map(|port| listen("--console-port", port)).transpose()?;
    for port in options.client_ports.into_iter().flatten() {
        listen("--client-ports", port)?;
    }
    Ok(web_ui)
}

/// Runs the demo until a signal arrives.
pub fn run(options: &Options) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        // Under `nohup`, SIGHUP stays ignored, and the members inherit that.
        let hangup = (!is_ignored(Signal::HUP)).then(SignalKind::hangup);
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
        let mut signals = kinds.map(signal).collect::<Result<Vec<_>, _>>()?;
        let mut signalled =
            async || _ = select_all(signals.iter_mut().map(|it| Box::pin(it.recv()))).await;

        let (page, mut ports) = (WebAssets::load()?, ReservedPorts::default());
        let has_page = page.has_index_page();
        // Fail before `--fresh` deletes anything.
        let web_ui = reserve_chosen_ports(options, &mut ports)?;
        let dir = DemoDir::open(options.data_dir.as_deref(), options.fresh)?;
        let (layout, console_ports) = plan_cluster(&dir, &mut ports, options)?;
        let cluster = LocalCluster::new(layout, &Children::start_reaper()?)?;
        let demo = Arc::new(Demo::new(page, cluster.clone(), console_ports));
        let (front, address) = demo.serve(web_ui.map_or_else(|| ports.listen(WEB_UI_PORT), Ok)?)?;
        let supervise = async {
            cluster.start_members()?;
            wait_for_leader(&cluster).await?;
            print_welcome(&cluster, &dir, address, has_page.then_some(&demo.console_token));
            loop {
                sleep(POLL_INTERVAL).await;
                cluster.members.iter().for_each(report_exit);
            }
        };
        let outcome = tokio::select! {
            outcome = supervise => outcome,
            () = signalled() => Ok(()),
        };
        // Stop the members gracefully only if their data is kept. A second signal cuts the wait
        // short.
        if options.data_dir.is_some() {
            cluster.network.heal();
            tokio::select! {
                _ = join_all(cluster.members.iter().map(Member::stop)) => {}
                () = signalled() => {}
            }
        }
        cluster.kill().await;
        front.shutdown();
        outcome
    })
}

/// Assigns ports, paths and flags to the members. Also returns the port of each member's console.
fn plan_cluster(
    dir: &DemoDir,
    ports: &mut ReservedPorts,
    options: &Options,
) -> Result<(ClusterSpec, Vec<u16>)> {
    let (identity, peer_relays) = dir.identity(ports)?;
    let (mut members, mut console_ports) = (Vec::new(), Vec::new());
    let client_ports =
        options.client_ports.or_else(|| ports.reserve_all(&CLIENT_PORTS).then_some(CLIENT_PORTS));
    for index in 0..MEMBER_COUNT {
        let console_port = ports.reserve()?;
        let own = [
            format!("--listen-console-urls={}", url(console_port)),
            "--console-write".to_owned(),
            "--auto-compaction-mode=space".to_owned(),
            "--auto-compaction-retention=5m".to_owned(),
            format!("--backup-to={}", dir.backup_dir().display()),
            "--backup-snapshot-interval=20m".to_owned(),
            "--backup-retention=1h".to_owned(),
        ];
        console_ports.push(console_port);
        members.push(MemberSpec {
            data: dir.data_dir(index),
            log: dir.log_path(index),
            scheme: Scheme::Http,
            client_port: client_ports.map_or_else(|| ports.reserve(), |all| Ok(all[index]))?,
            peer_port: ports.reserve()?,
            flags: [&own[..], &options.member_flags].concat(),
        });
    }
    let layout = ClusterSpec {
        members,
        peer_relays,
        cluster_token: identity.token,
        client_relays: Vec::new(),
        recorder: None,
    };
    Ok((layout, console_ports))
}

async fn wait_for_leader(cluster: &LocalCluster) -> Result<()> {
    let began = Instant::now();
    // A member that was removed from an earlier demo exits immediately, and the others continue.
    let is_ready = async |member: &Member| match member.stage() {
        MemberStage::Down => true,
        MemberStage::Serving => member.status().await.is_some_and(|status| status.leader.is_some()),
        MemberStage::Starting | MemberStage::Started => false,
    };
    loop {
        let are_ready = !join_all(cluster.members.iter().map(is_ready)).await.contains(&false);
        cluster.members.iter().try_for_each(Member::check_alive)?;
        if are_ready {
            return Ok(());
        }
        if began.elapsed() > START_TIMEOUT {
            print_line("The members have no leader yet. The console and their logs show why.");
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reports a member whose exit was not caused by an injected fault.
fn report_exit(member: &Member) {
    let Some(status) = member.take_unexpected_exit() else { return };
    let program = current_exe_path().unwrap_or_default();
    print_line(&format!(
        "\n{} has exited ({status}); its log is {}.\n\
         Restart it in the console, or with:\n  {} {}",
        member.name,
        member.log.display(),
        program.display(),
        member.arguments.join(" ")
    ));
}

/// Prints the addresses and some commands to try. The console's URL is on the last line,
/// unless there is no web UI and so no `console_token`.
fn print_welcome(
    cluster: &LocalCluster,
    dir: &DemoDir,
    address: SocketAddr,
    console_token: Option<&str>,
) {
    let ports = Vec::from_iter(cluster.members.iter().map(|member| member.client_port));
    let all = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}"))).join(",");
    let (program, token) = (std::env::args().next().unwrap_or_default(), &cluster.token);
    let ctl = match ports == CLIENT_PORTS {
        true => format!("{program} ctl"),
        false => format!("{program} ctl --endpoints={all}"),
    };
    let describe = |Member { name, client_port, .. }: &Member, child: Option<_>| match child {
        Some(id) => format!("{name}: 127.0.0.1:{client_port}, process {id}\n"),
        None => format!("{name}: has exited\n"),
    };
    let members = String::from_iter(cluster.members.iter().map(|member| {
        describe(
            member,
            member.child().filter(|it| it.state() == ChildState::Running).map(|it| it.id()),
        )
    }));
    print_line(&format!(
        "{members}\n{dir}\n\n\
         Try this in another terminal; etcdctl and other etcd clients work too:\n  \
           {ctl} put greeting hello\n  \
           {ctl} watch --prefix gr\n  \
           {ctl} endpoint status --cluster --write-out=table\n  \
           {program} fault --url {address} --token {token} isolate leader\n\n\
         Press Ctrl-C to stop the demo.\n\n\
         endpoints: {all}"
    ));
    match console_token {
        Some(token) => print_line(&format!("console: http://{address}/?console#token={token}")),
        None => print_line(assets::MISSING_UI_MESSAGE),
    }
}

fn random_token() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn print_line(text: &str) {
    // Ignore a closed pipe: the members must still be stopped later.
    _ = writeln!(std::io::stdout(), "{text}");
}
