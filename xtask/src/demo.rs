//! `cargo xtask demo`: builds the site and the server, and runs `coracle demo` with them.
//!
//! The laboratory is built first and served immediately, so that it can be used while the rest
//! builds. Everything is built with little optimisation. This process then execs the demo, which
//! serves the site at the same address if the default port was available.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::file_server::FileServer;
use crate::run::BackgroundProcess;
use crate::setup::Prerequisite;
use crate::{build, paths, setup, www};

/// The site's port, unless it is already in use.
const SITE_PORT: u16 = 8080;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The directory for the members' data and logs [default: target/demo].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Delete the data of an earlier demo first.
    #[arg(long)]
    fresh: bool,
    /// Additional flags for each member.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Builds and execs the demo. Returns only if it cannot be started.
pub(crate) fn demo(options: &Options) -> Result<()> {
    println!("Coracle: a cluster in a browser tab, and then three members on this machine.");
    println!("\n==> Checking the prerequisites");
    let needs = [&setup::PROCESS_TOOLS[..], &[Prerequisite::Wasm, Prerequisite::Npm]].concat();
    if let Err(error) = setup::require(&needs).and_then(|()| setup::node()) {
        println!("\nThe members will run, but the page may be incomplete: {error:#}");
    }

    println!("\n==> Building the page (some minutes the first time)");
    let compiled = www::compile_laboratory();
    // Start the server's build now, because the next step, writing the site's files, leaves a core
    // idle.
    let server = ServerBuild::start()?;
    // The members run even if the site fails to build.
    let site = compiled.and_then(|compiled| serve_laboratory(&compiled));
    let site = site.inspect_err(|error| println!("\nThe page cannot be shown: {error:#}")).ok();

    println!("\n==> Building the server and the console meanwhile (some minutes the first time)");
    println!("    the server's progress is in {}", paths::display(&server.log));
    if let Some(site) = &site {
        add_console_and_exercises(&site.directory);
        site.print_address();
    }
    let binary = server.finish()?;
    println!("    this is a debug build of the server; `cargo build --release` makes the fast one");
    // This stops the file server, whose port the demo takes.
    let page = site.map(|site| site.directory);

    println!("\n==> Starting three members\n");
    let directory = options.data_dir.clone().unwrap_or_else(|| paths::target().join("demo"));
    let mut demo = Command::new(&binary);
    demo.arg0(paths::display(&binary)).envs(page.map(|page| ("CORACLE_PAGE_DIR", page)));
    demo.args(["demo", "--data-dir"]).arg(directory).args(options.fresh.then_some("--fresh"));
    let error = demo.arg("--").args(&options.flags).exec();
    Err(error).with_context(|| format!("{} does not start", binary.display()))
}

/// The server's build, which runs in the background and writes Cargo's output to `log`.
struct ServerBuild {
    cargo: BackgroundProcess,
    binary: PathBuf,
    log: PathBuf,
}

impl ServerBuild {
    fn start() -> Result<ServerBuild> {
        let (mut command, binary) = build::command("coracle");
        // Exclude the generators, which enable a `prost-reflect` parser that the server does not
        // need.
        command.args(["--exclude", "coracle-generate"]);
        // Disable the default features, because compiling the S3 library would take another minute.
        command.arg("--no-default-features");
        let log = paths::target().join("demo-build.log");
        Ok(ServerBuild { cargo: BackgroundProcess::start(command, &log)?, binary, log })
    }

    /// Waits for the build; returns the path of the demo's copy of the binary.
    fn finish(self) -> Result<PathBuf> {
        self.cargo.wait()?;
        private_copy(&self.binary)
    }
}

/// Copies the binary to a path that no build overwrites; returns that path. The demo executes its
/// binary again when it restarts a member, and a test run replaces the one in `target/debug`.
fn private_copy(binary: &Path) -> Result<PathBuf> {
    let directory = paths::target().join("demo-bin");
    fs::create_dir_all(&directory)?;
    // Copy and then rename: another demo may be running the previous binary, which therefore cannot
    // be opened for writing.
    let temporary = directory.join(format!("coracle.{}", std::process::id()));
    fs::copy(binary, &temporary).with_context(|| format!("cannot copy {}", binary.display()))?;
    let copy = directory.join("coracle");
    fs::rename(temporary, &copy)?;
    Ok(copy)
}

/// The laboratory's site, while the rest builds.
struct Site {
    directory: PathBuf,
    server: FileServer,
}

impl Site {
    fn print_address(&self) {
        let address = self.server.address;
        println!("\nThe laboratory, with its own cluster in a browser tab: http://{address}/");
    }
}

fn serve_laboratory(compiled: &Path) -> Result<Site> {
    let directory = www::publish_laboratory(compiled)?;
    let server =
        FileServer::start(&directory, SITE_PORT).or_else(|_| FileServer::start(&directory, 0))?;
    let site = Site { directory, server };
    site.print_address();
    Ok(site)
}

/// Adds the console and the exercises to the site. The demo also runs without them.
fn add_console_and_exercises(site: &Path) {
    // Cargo's output goes to a file, so that the site's URL stays on screen. After a failure, the
    // steps below compile again and report the error.
    let log = paths::target().join("demo-console.log");
    _ = www::compile_remaining_command()
        .and_then(|it| BackgroundProcess::start(it, &log)?.wait_or_kill(Duration::MAX));
    if let Err(error) = www::add_console(site) {
        println!("\nThe console cannot be shown: {error:#}");
    }
    if let Err(error) = www::add_exercises(site) {
        println!("\nThe exercises cannot be shown: {error:#}");
    }
}
