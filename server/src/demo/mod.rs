//! `coracle demo`: three members as processes, and a console in which clicks break them.
//!
//! ```text
//! browser ──► front (the page, the token) ──► the console of each member
//!               └─ faults: signals to members, and the state of the relays
//! member ──► relay at the other member's peer URL ──► other member
//! ```
//!
//! The members are plain `coracle serve` and know nothing of faults.

mod folder;
mod front;
mod members;
mod relay;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures_util::future::select_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::folder::Folder;
use self::front::Demo;
use self::members::Members;
use self::relay::Network;
use crate::console::page::{self, Page};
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
        let (identity, relays) = folder.identity(&mut ports)?;
        let members = Members::start(&folder, &identity, &mut ports, &options.member_flags)?;
        let network = Network::start(relays, members.ports().map(|ports| ports.peer))?;
        let demo = Arc::new(Demo::new(page, members, network));
        let (front, address) = demo.serve(ports.listen(PAGE_PORT)?)?;
        let attended = async {
            wait_for_leader(&demo).await?;
            introduce(&demo.members, &folder, has_page.then_some(&address));
            loop {
                sleep(POLL).await;
                demo.members.reap();
            }
        };
        let outcome = tokio::select! {
            outcome = attended => outcome,
            () = signalled() => Ok(()),
        };
        // A second signal does not wait for the members, and neither does data that is deleted.
        if options.data_dir.is_some() {
            demo.network.heal();
            tokio::select! {
                () = demo.members.stop() => {}
                () = signalled() => {}
            }
        }
        demo.members.kill();
        front.stop();
        outcome
    })
}

async fn wait_for_leader(demo: &Demo) -> Result<()> {
    let began = Instant::now();
    // A member that was removed from an earlier demo ends at once, and the others go on.
    while !demo.members.are_ready().await {
        if let Some(failure) = demo.members.failure() {
            bail!("{failure}");
        }
        if began.elapsed() > START_LIMIT {
            say("The members have no leader yet. The console and their logs show why.");
            break;
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Prints the addresses and what to try. The line with the console is the last one.
fn introduce(members: &Members, folder: &Folder, console: Option<&str>) {
    let endpoints = members.ports().map(|ports| format!("127.0.0.1:{}", ports.client));
    let is_usual = members.ports().map(|ports| ports.client) == CLIENT_PORTS;
    let (all, program) = (endpoints.join(","), std::env::args().next().unwrap_or_default());
    let ctl = match is_usual {
        true => format!("{program} ctl"),
        false => format!("{program} ctl --endpoints={all}"),
    };
    say(&format!(
        "{members}\n{folder}\n\n\
         Try this in another terminal; etcdctl and other etcd clients work too:\n  \
           {ctl} put greeting hello\n  \
           {ctl} watch --prefix gr\n  \
           {ctl} endpoint status --cluster --write-out=table\n\n\
         Press Ctrl-C to stop the demo.\n\n\
         endpoints: {all}"
    ));
    match console {
        Some(address) => say(&format!("console: {address}")),
        None => say(page::MISSING),
    }
}

fn say(text: &str) {
    // The reader may have closed its end; the members must still be stopped later.
    _ = writeln!(std::io::stdout(), "{text}");
}
