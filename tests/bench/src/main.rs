//! Puts load on an etcd v3 server, and compares Coracle with etcd.
//!
//! | command | does |
//! |---|---|
//! | `coracle-bench summary` | runs the next three, `capacity`, `large` and `compare` |
//! | `coracle-bench kubernetes` | measures both with objects of 2 to 20 kB, and their fairness |
//! | `coracle-bench patterns` | measures both with the loads of etcd's benchmark, and disk wear |
//! | `coracle-bench distance` | measures waits and failovers of both with members far apart |
//! | `coracle-bench floods` | measures a quiet client of both beside one that floods them |
//! | `coracle-bench work` | measures small requests of both beside huge deletions and many leases |
//! | `coracle-bench growth` | measures Coracle with stores of several gigabytes |
//! | `coracle-bench capacity` | measures compaction and catch-up of large Kubernetes clusters |
//! | `coracle-bench audit` | measures the overhead of the audit log |
//! | `coracle-bench load` | runs one load against the endpoints of any server |
//! | `coracle-bench compare` | starts both servers, runs the same loads on both, writes a report |
//! | `coracle-bench h2load` | measures both servers' CPU per operation under nghttp2's h2load |
//! | `coracle-bench scale` | measures Coracle with more and more keys, leases and watchers |
//! | `coracle-bench large` | measures memory, restarts and lists of both with a million keys |
//!
//! # How it measures
//!
//! The load generator runs on the same machine as the server and must therefore use little CPU: it
//! writes gRPC's frames itself on the `h2` crate ([`client`]), and all clients are tasks of one
//! thread. Requests per second depend on which other programs use the cores. **Server CPU per
//! operation** ([`process`]) depends on them much less, and the ratio of two systems measured in
//! one run least of all.
//!
//! In a *closed loop*, each client sends its next request when the last one is answered. This finds
//! the highest throughput, but its latencies make a server that stalls look good, since waiting
//! clients send nothing. An *open loop* has a timetable: request *i* is due at *i / rate*, and its
//! latency counts from that moment, even if it is sent later (no coordinated omission).
//!
//! The speed of a disk changes from minute to minute. The two systems therefore run each load
//! alternately, round by round ([`compare`]).

mod audit;
mod client;
mod cluster;
mod compare;
mod distance;
mod floods;
mod h2load;
mod kubernetes;
mod large;
mod load;
mod machine;
mod meter;
mod overhead;
mod patterns;
mod process;
mod report;
mod scale;
mod schedule;
mod summary;
mod watch;
mod work;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Measures etcd v3 servers.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run kubernetes, patterns, distance, capacity, large and compare, and write their tables.
    Summary(summary::Options),
    /// Measure Coracle and etcd with objects of Kubernetes' sizes.
    Kubernetes(kubernetes::Options),
    /// Measure both with the loads of etcd's benchmark, and their memory and disk wear.
    Patterns(patterns::Options),
    /// Measure waits and failovers of Coracle and etcd with a round trip between the members.
    Distance(distance::Options),
    /// Measure a quiet client beside one that floods the cluster, and the limits.
    Floods(floods::Options),
    /// Measure small requests beside huge deletions, many expiries and a change of leader.
    Work(work::Options),
    /// Measure one member of Coracle with stores of several gigabytes.
    Growth(kubernetes::growth::Options),
    /// Measure compaction and catch-up of large Kubernetes clusters.
    Capacity(kubernetes::capacity::Options),
    /// Measure what a continuous backup costs, and how long restores take.
    Backup(kubernetes::backup::Options),
    /// Measure the overhead of the audit log.
    Audit(audit::Options),
    /// Run one load against running members.
    Load(load::Options),
    /// Run the same loads on Coracle and etcd and write a report.
    Compare(compare::Options),
    /// Measure the server CPU per operation of Coracle and etcd under h2load.
    H2load(h2load::Options),
    /// Measure one member of Coracle with more and more keys, leases and watchers.
    Scale(scale::Options),
    /// Measure memory, restarts and lists of both with a million keys.
    Large(large::Options),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Summary(options) => summary::main(&options),
        Command::Kubernetes(options) => kubernetes::main(&options),
        Command::Patterns(options) => patterns::main(&options),
        Command::Distance(options) => distance::main(&options),
        Command::Floods(options) => floods::main(&options),
        Command::Work(options) => work::main(&options),
        Command::Growth(options) => kubernetes::growth::main(&options),
        Command::Capacity(options) => kubernetes::capacity::main(&options),
        Command::Backup(options) => kubernetes::backup::main(&options),
        Command::Audit(options) => audit::main(&options),
        Command::Load(options) => load::main(&options),
        Command::Compare(options) => compare::main(&options),
        Command::H2load(options) => h2load::main(&options),
        Command::Scale(options) => scale::main(&options),
        Command::Large(options) => large::main(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
