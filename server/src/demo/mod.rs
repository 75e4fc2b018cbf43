//! `coracle demo`: three members as processes, and a console in which clicks break them.
//!
//! ```text
//! browser ──► front (the page, the token) ──► the console of each member
//!               └─ faults of the console and of `coracle fault` ──► local_cluster
//! ```

mod folder;
mod front;

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures_util::future::{join_all, select_all};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::folder::Folder;
use self::front::Demo;
use crate::console::page::{self, Page};
use crate::local_cluster::members::{Member, Plan, Stage, url};
use crate::local_cluster::{Layout, LocalCluster};
use crate::system::children::{Children, State, own_executable};
use crate::system::ports::Ports;

const MEMBERS: usize = 3;
/// The client ports in etcd's own examples, and the port of the page.
const CLIENT_PORTS: [u16; MEMBERS] = [2379, 22379, 32379];
const PAGE_PORT: u16 = 8080;
/// The limit for starting the members and electing a leader, which usually takes a second.
const START_LIMIT: Duration = Duration::from_secs(60);
/// How often the processes are checked.
const POLL: Duration = Duration::from_millis(50);

pub const USAGE: &str = "\
Starts a local three-member cluster and a web UI with its console, lessons and a laboratory.
Use the console to crash, pause and disconnect members. Press Ctrl-C to stop the demo.

Usage:
  coracle demo [--data-dir DIR [--fresh]] [-- FLAGS]

Flags:
  --data-dir DIR  Keep data and logs in DIR. By default they are deleted on exit.
  --fresh         Delete the previous demo's data in DIR first.
  -- FLAGS        Extra flags for each member, such as --quota-backend-bytes=10000000.
";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options {
    data_dir: Option<PathBuf>,
    fresh: bool,
    member_flags: Vec<String>,
}

/// The options in `arguments`; `None` if they ask for help.
pub fn parse(arguments: &[String]) -> Result<Option<Options>> {
    let (mut options, mut arguments) = (Options::default(), arguments.iter().map(String::as_str));
    while let Some(argument) = arguments.next() {
        match argument.split_once('=').map_or((argument, None), |(flag, it)| (flag, Some(it))) {
            ("-h" | "--help", None) => return Ok(None),
            ("--fresh", None) => options.fresh = true,
            ("--data-dir", value) => {
                let folder = value.or_else(|| arguments.next()).filter(|it| !it.is_empty());
                options.data_dir = Some(folder.context("--data-dir needs a directory")?.into());
            }
            ("--", None) => options.member_flags.extend(arguments.by_ref().map(str::to_owned)),
            _ => bail!("unknown argument {argument:?}; put member flags after `--`"),
        }
    }
    Ok(Some(options))
}

/// Runs the demo until a signal ends it.
pub fn run(options: &Options) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let mut signals = kinds.map(signal).into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut signalled =
            async || _ = select_all(signals.iter_mut().map(|it| Box::pin(it.recv()))).await;

        let (page, mut ports) = (Page::load()?, Ports::default());
        let has_page = page.exists();
        let folder = Folder::open(options.data_dir.as_deref(), options.fresh)?;
        let (layout, console_ports) = lay_out(&folder, &mut ports, &options.member_flags)?;
        let cluster = LocalCluster::new(layout, &Children::watch()?)?;
        let demo = Arc::new(Demo::new(page, cluster.clone(), console_ports));
        let (front, address) = demo.serve(ports.listen(PAGE_PORT)?)?;
        let attended = async {
            cluster.start_members()?;
            wait_for_leader(&cluster).await?;
            introduce(&cluster, &folder, address, has_page);
            loop {
                sleep(POLL).await;
                cluster.members.iter().for_each(report_exit);
            }
        };
        let outcome = tokio::select! {
            outcome = attended => outcome,
            () = signalled() => Ok(()),
        };
        // A second signal does not wait for the members, and neither does data that is deleted.
        if options.data_dir.is_some() {
            cluster.network.heal();
            tokio::select! {
                _ = join_all(cluster.members.iter().map(Member::stop)) => {}
                () = signalled() => {}
            }
        }
        cluster.kill().await;
        front.stop();
        outcome
    })
}

/// Also returns the port of each member's console.
fn lay_out(folder: &Folder, ports: &mut Ports, flags: &[String]) -> Result<(Layout, Vec<u16>)> {
    let (identity, peer_relays) = folder.identity(ports)?;
    let (mut members, mut console_ports) = (Vec::new(), Vec::new());
    let is_usual = ports.reserve_all(&CLIENT_PORTS);
    for (index, usual) in CLIENT_PORTS.into_iter().enumerate() {
        let console_port = ports.reserve()?;
        let own = [
            format!("--listen-console-urls={}", url(console_port)),
            "--console-write".to_owned(),
            "--auto-compaction-mode=space".to_owned(),
            "--auto-compaction-retention=5m".to_owned(),
            format!("--backup-to={}", folder.backup().display()),
            "--backup-snapshot-interval=20m".to_owned(),
            "--backup-retention=1h".to_owned(),
        ];
        console_ports.push(console_port);
        members.push(Plan {
            data: folder.data(index),
            log: folder.log(index),
            client_port: if is_usual { usual } else { ports.reserve()? },
            peer_port: ports.reserve()?,
            flags: [&own, flags].concat(),
        });
    }
    let layout = Layout {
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
        Stage::Down => true,
        Stage::Serving => member.status().await.is_some_and(|status| status.leader.is_some()),
        Stage::Starting | Stage::Started => false,
    };
    loop {
        let are_ready = !join_all(cluster.members.iter().map(is_ready)).await.contains(&false);
        cluster.members.iter().try_for_each(Member::check_alive)?;
        if are_ready {
            return Ok(());
        }
        if began.elapsed() > START_LIMIT {
            say("The members have no leader yet. The console and their logs show why.");
            return Ok(());
        }
        sleep(POLL).await;
    }
}

/// Reports a member that has exited without a fault.
fn report_exit(member: &Member) {
    let Some(status) = member.take_exit() else { return };
    let program = own_executable().unwrap_or_default();
    say(&format!(
        "\n{} has exited ({status}); its log is {}.\n\
         Restart it in the console, or with:\n  {} {}",
        member.name,
        member.log.display(),
        program.display(),
        member.arguments.join(" ")
    ));
}

/// Prints the addresses and what to try. The line with the console is the last one.
fn introduce(cluster: &LocalCluster, folder: &Folder, address: SocketAddr, has_page: bool) {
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
        describe(member, member.child().filter(|it| it.state() == State::Running).map(|it| it.id()))
    }));
    say(&format!(
        "{members}\n{folder}\n\n\
         Try this in another terminal; etcdctl and other etcd clients work too:\n  \
           {ctl} put greeting hello\n  \
           {ctl} watch --prefix gr\n  \
           {ctl} endpoint status --cluster --write-out=table\n  \
           {program} fault --url {address} --token {token} isolate leader\n\n\
         Press Ctrl-C to stop the demo.\n\n\
         endpoints: {all}"
    ));
    match has_page {
        true => say(&format!("console: http://{address}/?console#token={token}")),
        false => say(page::MISSING),
    }
}

fn say(text: &str) {
    // The reader may have closed its end; the members must still be stopped later.
    _ = writeln!(std::io::stdout(), "{text}");
}
