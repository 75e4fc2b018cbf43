//! `cargo xtask`: all commands for developers of Coracle.
//!
//! | command | description |
//! |---|---|
//! | `cargo xtask demo` | serves the laboratory and runs three members, until Ctrl-C |
//! | `cargo xtask test` | runs the tests, and installs what they need |
//! | `cargo xtask sim` | simulates whole clusters deterministically, with seeded faults |
//! | `cargo xtask fuzz` | fuzzes the HTTP/2 server |
//! | `cargo xtask bench` | benchmarks Coracle against etcd |
//! | `cargo xtask www` | builds the static site in `www/dist` |
//! | `cargo xtask manual` | builds the manual as a website in `target/manual` |
//! | `cargo xtask edge` | runs a store in a Durable Object with `workerd`, until Ctrl-C |
//! | `cargo xtask dist` | builds the release packages in `target/dist` |
//! | `cargo xtask install` | installs `coracle` with its console and lessons |
//! | `cargo xtask codegen` | generates code from the `.proto` files |
//!
//! xtask is compiled before everything else, so it has few dependencies and uses no other crate of
//! the workspace. The load generator and the code generator, which need other crates, are separate
//! programs that xtask builds and runs. Downloads are stored in `.cache` and builds in `target`;
//! git ignores both, and they can be deleted at any time.

mod bench;
mod browser;
mod build;
mod check;
mod containers;
mod demo;
mod dist;
mod edge;
mod exercises;
mod file_server;
mod files;
mod fuzz;
mod install;
mod lessons;
mod library;
mod libtest;
mod license_expression;
mod machines;
mod manual;
mod offline;
mod package;
mod package_docs;
mod paths;
mod pgo;
mod prerequisites;
mod released;
mod run;
mod runner;
mod scripts;
mod setup;
mod sim;
mod stock_debian;
mod styles;
mod subset;
mod vendor;
mod wasm;
mod wheel;
mod www;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Commands for developers of Coracle.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Serve the laboratory and run three members on this machine until Ctrl-C.
    Demo(demo::Options),
    /// Run the Rust tests and a smoke test per host (--all: every check); installs missing tools.
    Test(check::Options),
    /// Run deterministic simulations of whole clusters with seeded fault injection.
    Sim(sim::Options),
    /// Fuzz the HTTP/2 server.
    Fuzz(fuzz::Options),
    /// Benchmark Coracle against etcd, and write docs/results/benchmarks.md.
    Bench(bench::Options),
    /// Build the static site (laboratory, lessons and console) in www/dist.
    Www(www::Options),
    /// Build the manual as a website in target/manual, and check its links.
    Manual(manual::Options),
    /// Run a store in a Durable Object on this machine until Ctrl-C.
    Edge(edge::Options),
    /// Build the release packages in target/dist.
    Dist(dist::Options),
    /// Install `coracle` with its console and lessons.
    Install(install::Options),
    /// Generate code from the .proto files.
    Codegen,
}

fn main() -> ExitCode {
    match execute(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> Result<()> {
    let path = setup::search_path()?;
    // SAFETY: no other thread has started yet.
    unsafe { std::env::set_var("PATH", path) };
    match command {
        Command::Demo(options) => demo::demo(&options),
        Command::Test(options) => check::test(&options),
        Command::Sim(options) => sim::sim(&options),
        Command::Fuzz(options) => fuzz::fuzz(&options),
        Command::Bench(options) => bench::bench(&options),
        Command::Www(options) => www::www(&options),
        Command::Manual(options) => manual::manual(&options),
        Command::Edge(options) => edge::edge(&options),
        Command::Dist(options) => dist::dist(&options),
        Command::Install(options) => install::install(&options),
        Command::Codegen => run::run(&mut build::codegen()?),
    }
}
