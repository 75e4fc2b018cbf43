//! `cargo xtask demo`: builds the page and the server, and runs `coracle demo` with them.
//!
//! The laboratory comes first and is served at once, so that the visitor can use it while the
//! other parts are built. All are built with little optimisation. This process then
//! becomes the demo, which serves the page at the same address if it had the usual port.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::run::Beside;
use crate::wasm::Build;
use crate::{build, paths, site, www};

/// The port of the page, unless another program uses it.
const PAGE_PORT: u16 = 8080;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The folder for the members' data and logs [default: target/demo].
    #[arg(long, value_name = "FOLDER")]
    data_dir: Option<PathBuf>,
    /// Delete the data of an earlier demo first.
    #[arg(long)]
    fresh: bool,
    /// Further flags for each member.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Returns only if the demo cannot start.
pub(crate) fn demo(options: &Options) -> Result<()> {
    println!("Coracle: a cluster in a browser tab, and then three members on this machine.");
    println!("\n==> Building the page (some minutes the first time)");
    // Without the page, the members still run.
    let page = page().inspect_err(|error| println!("\nThe page cannot be shown: {error:#}")).ok();

    println!("\n==> Building the server meanwhile (some minutes the first time)");
    // Cargo's output goes to a file, so that the page's address stays in sight.
    let (mut command, binary) = build::command("coracle");
    // The generators turn on a parser in `prost-reflect` that the server does not use.
    command.args(["--exclude", "coracle-generate"]);
    // The library for S3 would take another minute.
    command.arg("--no-default-features");
    let log = paths::target().join("demo-build.log");
    let build = Beside::start(command, &log)?;
    println!("    its progress is in {}", paths::shown(&log));
    build.finish()?;
    let binary = own_copy(&binary)?;
    println!("    it is built for a quick start; `cargo build --release` makes the fast one");

    if let Some(page) = &page {
        println!("\n==> Building the console");
        if let Err(error) = www::add_console(Build::Quick, page) {
            println!("\nThe console cannot be shown: {error:#}");
        }
        println!("\n==> Building the programming exercises");
        if let Err(error) = www::add_exercises(Build::Quick, page) {
            println!("\nThe exercises cannot be shown: {error:#}");
        }
    }

    println!("\n==> Starting three members\n");
    let folder = options.data_dir.clone().unwrap_or_else(|| paths::target().join("demo"));
    let mut demo = Command::new(&binary);
    demo.arg0(paths::shown(&binary)).envs(page.map(|page| ("CORACLE_PAGE_DIR", page)));
    demo.args(["demo", "--data-dir"]).arg(folder).args(options.fresh.then_some("--fresh"));
    let error = demo.arg("--").args(&options.flags).exec();
    Err(error).with_context(|| format!("{} does not start", binary.display()))
}

/// Copies the binary to a path that no build writes; returns that path. The demo starts its binary
/// again when it restarts a member, and a test run replaces the one in `target/debug`.
fn own_copy(binary: &Path) -> Result<PathBuf> {
    let folder = paths::target().join("demo-bin");
    fs::create_dir_all(&folder)?;
    // Another demo may be running the earlier copy, which can then be replaced but not written.
    let unfinished = folder.join(format!("coracle.{}", std::process::id()));
    fs::copy(binary, &unfinished).with_context(|| format!("cannot copy {}", binary.display()))?;
    let copy = folder.join("coracle");
    fs::rename(unfinished, &copy)?;
    Ok(copy)
}

/// Builds and serves the laboratory; returns its folder.
fn page() -> Result<PathBuf> {
    let page = www::build_laboratory(Build::Quick)?;
    let address = site::serve(&page, PAGE_PORT).or_else(|_| site::serve(&page, 0))?;
    println!("\nThe laboratory, with its own cluster in a browser tab: http://{address}/");
    Ok(page)
}
